//! The records of XA's log, and the register of a seat.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::xa_log::step_anything(data));

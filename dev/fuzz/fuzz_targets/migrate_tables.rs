//! The readers of the tables of release 0.1.5.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod::fuzzing::read_released_tables(data));

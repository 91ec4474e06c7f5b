//! The requests, records and snapshots of locks.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::lock::decode(data));

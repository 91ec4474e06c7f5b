//! The messages, records and ids of atomic commit.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::commit::decode(data));

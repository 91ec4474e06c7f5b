//! The texts and commands of limiters and ids.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::adapters::decode(data));

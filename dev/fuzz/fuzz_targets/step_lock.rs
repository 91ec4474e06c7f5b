//! A lock client among servers that say anything.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::lock::client::step_anything(data));

//! A node of ZAB among peers that say anything.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::zab::step_anything(data));

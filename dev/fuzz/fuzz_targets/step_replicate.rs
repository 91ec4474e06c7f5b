//! Clusters of N, W, R and of the atomic register whose messages are damaged.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::replicate::step_anything(data));

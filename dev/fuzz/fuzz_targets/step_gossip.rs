//! Any packet for a node of gossip, and a cluster whose packets are damaged.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::gossip::step_anything(data));

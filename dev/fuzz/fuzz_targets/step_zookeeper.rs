//! A node of ZooKeeper, with any bytes from its clients and damaged entries.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::zookeeper::step_anything(data));

//! The frames of ZooKeeper's clients and servers.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::zookeeper::decode(data));

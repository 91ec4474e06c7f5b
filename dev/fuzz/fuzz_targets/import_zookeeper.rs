//! ZooKeeper's snapshots and logs.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::zookeeper_files::import(data));

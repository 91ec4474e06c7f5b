//! Messages of Multi-Paxos, and records of a decree.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::decode::paxos(data));

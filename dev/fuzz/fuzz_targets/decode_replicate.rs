//! The messages, records and tokens of replication without a leader.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::replicate::decode(data));

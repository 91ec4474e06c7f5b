//! The reader of backups.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::backup::read(data));

//! The connections between the clients and servers of `synod`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| synod_fuzz::service::wire(data));

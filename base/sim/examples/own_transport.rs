//! Tests the encoding of a transport of your own while bits are flipped:
//! `cargo run --example own_transport`. With the argument `trusting`, it has no checksum, and the
//! campaign finds the bug.

#![allow(clippy::print_stdout)] // an example talks

use bytes::{Bytes, BytesMut};
use synod_core::replicated_log::MemoryLog;
use synod_core::{Decode, Encode};
use synod_raft::{Config, Message, Raft};
use synod_sim::{Campaign, Kv, LogUnderTest, Simulation, Start, SystemUnderTest, Wire};

/// The codec: the encoded message, followed by a checksum (Fletcher, 1982) that detects every
/// single flipped bit.
struct Own {
    trusting: bool,
}

fn sum(bytes: &[u8]) -> [u8; 2] {
    let add = |(a, b): (u16, u16), byte: &u8| {
        let a = (a + u16::from(*byte)) % 255;
        (a, (a + b) % 255)
    };
    let (a, b) = bytes.iter().fold((0, 0), add);
    [a as u8, b as u8]
}

impl Wire<Message> for Own {
    fn encode(&self, message: &Message) -> Bytes {
        let mut out = BytesMut::new();
        message.encode(&mut out);
        let sum = sum(&out);
        out.extend_from_slice(&sum);
        out.freeze()
    }

    fn decode(&self, mut bytes: Bytes) -> Result<Message, String> {
        let found = bytes.split_off(bytes.len().saturating_sub(2));
        if !self.trusting && found[..] != sum(&bytes) {
            return Err("the sum does not fit".into());
        }
        Message::decode_all(bytes).map_err(|error| error.to_string())
    }
}

// The code from here on is only needed for the test.

struct OnOwnTransport {
    wire: Own,
}

impl SystemUnderTest for OnOwnTransport {
    type Machine = Raft;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Raft {
        let config = Config::builder(start.id).voters(start.voters.iter().copied());
        let config = config.seed(start.seed).build().expect("valid settings");
        Raft::new(config, start.restored, start.now).expect("the disk is readable")
    }

    fn wire(&self) -> Option<&dyn Wire<Message>> {
        Some(&self.wire)
    }
}

impl LogUnderTest for OnOwnTransport {}

fn main() {
    let trusting = std::env::args().any(|arg| arg == "trusting");
    let subject = OnOwnTransport {
        wire: Own { trusting },
    };
    let summary = Campaign::from_env("own transport", 60).run(&Simulation::new(subject, Kv));
    println!("{summary}");
    assert_eq!(summary.failure.is_some(), trusting);
}

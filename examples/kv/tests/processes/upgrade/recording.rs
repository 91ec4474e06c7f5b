//! A recording of the released program, and its file in `tests/released`.
//!
//! | line | meaning |
//! |---|---|
//! | `file PATH BYTES` | a file of a data directory |
//! | `leader MS BYTES`, `follower MS BYTES` | a greeting or frame, sent so many ms after the connection began |
//!
//! `synod_testkit::recording` has the form of BYTES.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{NodeId, frame};
use synod_testkit::recording::{format_words, pack, parse_words, unpack};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The ends of the recorded connection.
pub(super) const FOLLOWER: NodeId = NodeId(1);
pub(super) const LEADER: NodeId = NodeId(3);

/// The keys that the follower has in its log, receives in a snapshot, and receives in appends.
pub(super) const KEYS: [&str; 3] = ["logged", "compacted", "appended"];

/// The value of all [`KEYS`].
pub(super) const VALUE: &str = "written by the release";

/// The directories of all nodes before the connection, and that of the follower after it.
pub(super) const BEFORE: &str = "before";
pub(super) const AFTER: &str = "after";

/// Data directories, and the traffic of one connection.
#[derive(Default)]
pub(super) struct Recording {
    /// The lines of the files.
    files: String,
    pub(super) traffic: Vec<Packet>,
}

/// A greeting or a frame.
pub(super) struct Packet {
    pub(super) from: NodeId,
    pub(super) at: Duration,
    pub(super) bytes: Bytes,
}

impl Recording {
    pub(super) fn load(protocol: &str) -> Self {
        let mut recording = Self::default();
        for line in fs::read_to_string(path(protocol)).unwrap().lines() {
            match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
                ["#", ..] => {}
                ["file", ..] => recording.files += &format!("{line}\n"),
                [from @ ("leader" | "follower"), at, words] => recording.traffic.push(Packet {
                    from: if from == "leader" { LEADER } else { FOLLOWER },
                    at: Duration::from_millis(at.parse().unwrap()),
                    bytes: parse_words(words),
                }),
                _ => panic!("not a line of a recording: {line}"),
            }
        }
        recording
    }

    pub(super) fn save(&self, protocol: &str) {
        let mut text = String::from(
            "# Written by `cargo test -p synod-kv --test processes -- --record RELEASED-PROGRAM`\n",
        );
        text += &self.files;
        for Packet { from, at, bytes } in &self.traffic {
            let from = if *from == LEADER {
                "leader"
            } else {
                "follower"
            };
            text += &format!("{from} {}{}\n", at.as_millis(), format_words(bytes));
        }
        fs::write(path(protocol), text).unwrap();
    }

    /// Adds the data directory of a node to [`BEFORE`] or [`AFTER`].
    pub(super) fn pack(&mut self, stage: &str, data: &Path) {
        let node = data.file_name().unwrap().display();
        self.files += &pack(&format!("{stage}/{node}"), data);
    }

    /// Writes the data directories of [`BEFORE`] or [`AFTER`] into `dir`.
    pub(super) fn unpack(&self, stage: &str, dir: &Path) {
        unpack(&self.files, stage, dir);
    }
}

fn path(protocol: &str) -> String {
    format!(
        "{}/tests/released/{protocol}.txt",
        env!("CARGO_MANIFEST_DIR")
    )
}

pub(super) fn is_greeting(packet: &[u8]) -> bool {
    packet.starts_with(b"synod")
}

/// Reads one greeting or frame; `synod_node::stream` has their layouts.
pub(super) async fn read_packet(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    const GREETING_HEADER: usize = 12;
    let mut packet = vec![0; GREETING_HEADER];
    from.read_exact(&mut packet).await?;
    let length = if is_greeting(&packet) {
        GREETING_HEADER + usize::from(u16::from_le_bytes([packet[6], packet[7]]))
    } else {
        frame::frame_len(&packet, 4 << 20).unwrap().unwrap()
    };
    packet.resize(length, 0);
    from.read_exact(&mut packet[GREETING_HEADER..]).await?;
    Ok(packet.into())
}

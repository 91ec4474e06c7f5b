//! A recording of the released program, and its file in `tests/released`.
//!
//! | line | meaning |
//! |---|---|
//! | `file PATH BYTES` | a file of a data directory |
//! | `leader MS BYTES`, `follower MS BYTES` | a greeting or frame, sent so many ms after the connection began |
//!
//! BYTES are words of hexadecimal digits, and `+N` for N zeros.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use synod_core::{NodeId, frame};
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
    files: BTreeMap<PathBuf, Bytes>,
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
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["#", ..] => {}
                ["file", path, ref words @ ..] => {
                    drop(recording.files.insert(path.into(), parse(words)))
                }
                [from @ ("leader" | "follower"), at, ref words @ ..] => {
                    recording.traffic.push(Packet {
                        from: if from == "leader" { LEADER } else { FOLLOWER },
                        at: Duration::from_millis(at.parse().unwrap()),
                        bytes: parse(words),
                    })
                }
                _ => panic!("not a line of a recording: {line}"),
            }
        }
        recording
    }

    pub(super) fn save(&self, protocol: &str) {
        let mut text = String::from(
            "# Written by `cargo test -p synod-kv --test processes -- --record RELEASED-PROGRAM`\n",
        );
        for (path, bytes) in &self.files {
            text += &format!("file {}{}\n", path.display(), words(bytes));
        }
        for Packet { from, at, bytes } in &self.traffic {
            let from = if *from == LEADER {
                "leader"
            } else {
                "follower"
            };
            text += &format!("{from} {}{}\n", at.as_millis(), words(bytes));
        }
        fs::write(path(protocol), text).unwrap();
    }

    /// Adds the data directory of a node to [`BEFORE`] or [`AFTER`].
    pub(super) fn pack(&mut self, stage: &str, data: &Path) {
        for entry in fs::read_dir(data).unwrap() {
            let path = entry.unwrap().path();
            let bytes = Bytes::from(fs::read(&path).unwrap());
            let name = path.strip_prefix(data.parent().unwrap()).unwrap();
            self.files.insert(Path::new(stage).join(name), bytes);
        }
    }

    /// Writes the data directories of [`BEFORE`] or [`AFTER`] into `dir`.
    pub(super) fn unpack(&self, stage: &str, dir: &Path) {
        for (path, bytes) in &self.files {
            if let Ok(path) = path.strip_prefix(stage) {
                let path = dir.join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, bytes).unwrap();
            }
        }
    }
}

fn path(protocol: &str) -> String {
    format!(
        "{}/tests/released/{protocol}.txt",
        env!("CARGO_MANIFEST_DIR")
    )
}

/// Formats bytes as words, each after a blank.
fn words(bytes: &Bytes) -> String {
    let (mut text, mut blank) = (String::new(), " ");
    for run in bytes.chunk_by(|a, b| (*a == 0) == (*b == 0)) {
        if run[0] == 0 && run.len() >= 4 {
            text += &format!(" +{}", run.len());
            blank = " ";
        } else {
            text += &format!("{blank}{:x}", bytes.slice_ref(run));
            blank = "";
        }
    }
    text
}

fn parse(words: &[&str]) -> Bytes {
    let parts = words.iter().map(|word| {
        let byte = |at| u8::from_str_radix(&word[at..at + 2], 16).unwrap();
        match word.strip_prefix('+') {
            Some(zeros) => vec![0; zeros.parse().unwrap()],
            None => (0..word.len()).step_by(2).map(byte).collect(),
        }
    });
    parts.collect::<Vec<_>>().concat().into()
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

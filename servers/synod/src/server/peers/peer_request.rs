//! The requests that nodes send each other outside of the log, and their answers. Each travels as
//! an inquiry of the transport, on a connection of its own.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_core::{Clock as _, Decode, Encode, LogIndex, NodeId};
use synod_time::lockstep;

use crate::api::unix_ms;
use crate::endpoint::{Rules, relay};
use crate::engine::{Comparisons, Part, Shared, Transfer};
use crate::failure::BUSY;
use crate::membership::{Announcement, Lifecycle};
use crate::runtime::{Runtime, lock};
use crate::tagged_fields::Version;
use crate::wire::{CHUNK_TIMEOUT, Operation, Request};

// The words with which requests begin. No announcement begins with one, so a release that does not
// know a word closes the connection. A change of the digest's definition needs a new word.
const DIGEST: &[u8] = b"digest 2";
const SNAPSHOT_PART: &[u8] = b"repair 1";
/// Release 0.2.0 sends this word with several parts, and reads both alike.
const SNAPSHOT_PARTS: &[u8] = b"repair 2";
const READINGS: &[u8] = b"reading 1";
const LETTERS: &[u8] = b"relay 1";
const OPERATION: &[u8] = b"operation 1";
const OUTPUT: &[u8] = b"output 1";

/// The most bytes in a part of a snapshot. An inquiry without a link has room for one.
pub(crate) const PART: usize = 64_000;

/// The most commands in a request for their readings.
pub(crate) const MAX_COMMANDS: usize = 1024;

/// A request of one node to another.
pub(crate) enum PeerRequest {
    /// The sender's announcement. The answer is that of the receiver.
    ///
    /// The version is that of the other end, as far as it is known.
    Announcement(Box<Announcement>, Version),
    /// Asks for the digest of the state at an entry. The answer is an [`Outcome`].
    Digest { index: LogIndex, version: u32 },
    /// A part of the snapshot that repairs the receiver. Beyond [`PART`] bytes, it counts as several
    /// with consecutive numbers. The answer is an [`Outcome`].
    SnapshotPart {
        transfer: Transfer,
        number: u64,
        part: Part,
    },
    /// Commands, each with the sender's reading of it. The answer has the receiver's reading of
    /// both.
    Readings(Vec<(Bytes, Bytes)>),
    /// Relayed calls and responses, one after the other. The answer is empty.
    Letters(Bytes),
    /// Begins an operation under a random number. The answer is its `Progress`.
    Operation(u64, Operation),
    /// Asks for the further `Progress` of the operation with this number.
    Output(u64),
}

/// The digest or the number of parts that have arrived, or else the reason why not, and the seconds
/// after the first request in which another one may succeed.
type Outcome = Result<u64, (String, u64)>;

impl PeerRequest {
    pub(crate) fn into_bytes(self) -> Bytes {
        let (word, fields) = match self {
            Self::Announcement(announcement, reader) => return stamped(*announcement, reader),
            Self::Digest { index, version } => (DIGEST, (index, version).to_bytes()),
            Self::SnapshotPart {
                transfer,
                number,
                part,
            } => (SNAPSHOT_PART, (transfer, (number, part)).to_bytes()),
            Self::Readings(commands) => (READINGS, commands.to_bytes()),
            Self::Letters(letters) => (LETTERS, letters),
            Self::Operation(number, operation) => {
                (OPERATION, (number, Request::Admin(operation)).to_bytes())
            }
            Self::Output(number) => (OUTPUT, number.to_bytes()),
        };
        [word, &fields].concat().into()
    }

    /// Reads a request, which must be that of the node that the transport has checked.
    fn decode(from: NodeId, bytes: Bytes) -> Option<Self> {
        let after = |word: &[u8]| bytes.starts_with(word).then(|| bytes.slice(word.len()..));
        if let Some(fields) = after(DIGEST) {
            let (index, version) = Decode::decode_all(fields).ok()?;
            Some(Self::Digest { index, version })
        } else if let Some(fields) = after(SNAPSHOT_PART).or_else(|| after(SNAPSHOT_PARTS)) {
            let (transfer, (number, part)) = <(Transfer, _)>::decode_all(fields).ok()?;
            (transfer.from == from).then_some(Self::SnapshotPart {
                transfer,
                number,
                part,
            })
        } else if let Some(mut fields) = after(READINGS) {
            let count = u32::decode(&mut fields).ok()?;
            let pairs = (0..count)
                .take(MAX_COMMANDS)
                .map(|_| Decode::decode(&mut fields).ok());
            pairs.collect::<Option<_>>().map(Self::Readings)
        } else if let Some(letters) = after(LETTERS) {
            Some(Self::Letters(letters))
        } else if let Some(fields) = after(OPERATION) {
            match <(u64, Request)>::decode_all(fields).ok()? {
                (number, Request::Admin(operation)) => Some(Self::Operation(number, operation)),
                (_, Request::Call(_)) => None,
            }
        } else if let Some(fields) = after(OUTPUT) {
            u64::decode_all(fields).ok().map(Self::Output)
        } else {
            let (announcement, sender) = announcement_of(from, bytes)?;
            Some(Self::Announcement(Box::new(announcement), sender))
        }
    }
}

/// The parts of a server that answer its peers. They exist before its log has started.
pub(crate) struct Responder {
    pub(crate) engine: Arc<Shared>,
    pub(crate) rules: Rules,
    pub(crate) lifecycle: Arc<Mutex<Lifecycle>>,
    pub(crate) runtime: Runtime,
}

impl Responder {
    /// Answers a request. Returns `None` if it is unreadable, which closes the connection.
    pub(crate) fn answer(&self, from: NodeId, request: Bytes) -> Option<Bytes> {
        let own_version = self.rules.release.version;
        let outcome = match PeerRequest::decode(from, request)? {
            PeerRequest::Announcement(call, caller) => {
                let answer = lock(&self.lifecycle).answer(&call, self.runtime.now());
                return Some(stamped(answer, caller));
            }
            PeerRequest::Readings(commands) => {
                let read = |command| self.rules.reading(command);
                let readings = commands
                    .iter()
                    .map(|(command, theirs)| (read(command), read(theirs)));
                return Some(Vec::from_iter(readings).to_bytes());
            }
            PeerRequest::Letters(letters) => {
                // A node of another site may have the same name of the cluster, and a certificate.
                let view = lock(&self.lifecycle).contacts.own().view.clone();
                view.members().find(|it| *it == from)?;
                return relay::receive(&self.engine, from, letters).map(|()| Bytes::new());
            }
            PeerRequest::Operation(number, operation) => {
                let (now, mut answer) = (self.runtime.now(), None);
                self.engine.change(|state| {
                    answer = Some(state.relay.operations.begin((from, number), operation, now));
                });
                return answer.map(|it| it.to_bytes());
            }
            PeerRequest::Output(number) => {
                let now = self.runtime.now();
                let progress = (self.engine.lock().relay.operations).fetch((from, number), now);
                return Some(progress.to_bytes());
            }
            PeerRequest::Digest { version, .. } if version != own_version => Err((
                format!("it has version {own_version} of the application"),
                0,
            )),
            PeerRequest::Digest { index, .. } => digest(&self.engine.lock().comparisons, index),
            PeerRequest::SnapshotPart {
                transfer,
                number,
                part,
            } => accept(&self.engine.lock().comparisons, &transfer, number, part),
        };
        Some((outcome.clone().ok(), outcome.err().unwrap_or_default()).to_bytes())
    }
}

/// Seals an announcement with the present time.
fn stamped(mut announcement: Announcement, reader: Version) -> Bytes {
    announcement.unix_ms = unix_ms(lockstep::system_time());
    announcement.seal(reader)
}

/// Reads an announcement, which must be that of `from`.
pub(crate) fn announcement_of(from: NodeId, sealed: Bytes) -> Option<(Announcement, Version)> {
    Announcement::open(sealed).filter(|(announcement, _)| announcement.own.node == from)
}

fn digest(own: &Comparisons, index: LogIndex) -> Outcome {
    // Until a snapshot has the repaired state, a restart would bring the faulty one back.
    if own.intake.strong_count() > 0 {
        Err(("it is being repaired".into(), 0))
    } else if own.taken == index {
        let digest = own.digest.clone();
        let digest = digest.ok_or_else(|| ("its digest takes too long".into(), 3600))?;
        digest.map_err(|why| (why, 0))
    } else if own.asked >= index {
        Err((BUSY.into(), 0))
    } else {
        // A node that starts or stops cannot wait for a digest that never comes.
        let seconds = if own.is_witness { 0 } else { 3 };
        Err(("it is far behind, or a witness".into(), seconds))
    }
}

fn accept(own: &Comparisons, transfer: &Transfer, number: u64, part: Part) -> Outcome {
    let over = || ("the receiver has given up".into(), 0);
    let intake = own.intake.upgrade().ok_or_else(over)?;
    let mut intake = lock(&intake);
    if intake.transfer != *transfer || number > intake.received {
        return Err(over());
    }
    let parts = match part {
        Some(all) if all.len() > PART => {
            all.chunks(PART).map(|it| Some(all.slice_ref(it))).collect()
        }
        part => vec![part],
    };
    let repeated = usize::try_from(intake.received - number).unwrap_or(usize::MAX);
    for part in parts.into_iter().skip(repeated) {
        let bytes = part.as_ref().map_or(0, Bytes::len);
        match intake.queue.try_send(part) {
            Ok(()) => {}
            Err(error) if error.is_disconnected() => return Err(over()),
            Err(_) if intake.received > number => break,
            Err(_) => {
                return Err(("the receiver hangs".into(), CHUNK_TIMEOUT.as_secs()));
            }
        }
        intake.received += 1;
        intake.received_bytes += bytes as u64;
    }
    Ok(intake.received)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn responder(version: u32) -> Responder {
        let runtime = Runtime::current().unwrap();
        let mut rules = Rules::default();
        rules.release.version = version;
        let builder = crate::Server::standalone("test", "unused");
        let setup =
            crate::server::settings::validation::check(&builder.settings, rules.release.clone());
        let lifecycle = Lifecycle::new(setup.unwrap(), Default::default(), 0, runtime.now());
        let lifecycle = Arc::new(Mutex::new(lifecycle.unwrap()));
        Responder {
            engine: Arc::default(),
            rules,
            lifecycle,
            runtime,
        }
    }

    #[test]
    fn parts_arrive_once_however_they_are_joined_and_repeated() {
        let transfer = Transfer {
            from: NodeId(1),
            to: NodeId(2),
            nonce: 3,
        };
        let (queue, mut parts) = futures::channel::mpsc::channel(2);
        let intake = Arc::new(Mutex::new(crate::engine::Intake {
            transfer: transfer.clone(),
            received: 0,
            received_bytes: 0,
            queue,
        }));
        let mut own = Comparisons::default();
        own.intake = Arc::downgrade(&intake);
        let state = Bytes::from_iter((0..4 * PART + 7).map(|it| (it % 251) as u8));
        let send = |first: usize, end: usize| {
            let bytes = state.slice(first * PART..state.len().min(end * PART));
            accept(&own, &transfer, first as u64, Some(bytes)).ok()
        };
        assert_eq!(send(0, 2), Some(2));
        assert_eq!(send(0, 1), Some(2), "a shorter repetition");
        assert_eq!(send(1, 5), Some(3), "as many as have room");
        assert_eq!(send(3, 5), None);
        let mut arrived = Vec::from_iter(std::iter::from_fn(|| parts.try_recv().ok()).flatten());
        assert_eq!(send(3, 5), Some(5));
        arrived.extend(std::iter::from_fn(|| parts.try_recv().ok()).flatten());
        assert!(arrived.concat() == state);
    }

    #[tokio::test]
    async fn requests_and_replies_keep_their_bytes() {
        let responder = responder(2);
        let engine = &responder.engine;
        engine.lock().comparisons.taken = LogIndex(5);
        engine.lock().comparisons.digest = Some(Ok(7));
        let donor = NodeId(u64::from_le_bytes([1; 8]));
        let ask = |request: &[u8]| responder.answer(donor, Bytes::copy_from_slice(request));
        let digest = b"digest 2\x05\0\0\0\0\0\0\0\x02\0\0\0";
        let reply = [&b"\x01\x07"[..], &[0; 19]].concat();
        assert_eq!(ask(digest), Some(reply.into()));
        let part = [&b"repair 1"[..], &[1; 32], b"\x01\x01\0\0\0x"].concat();
        let reply = [&b"\0\x19\0\0\0the receiver has given up"[..], &[0; 8]].concat();
        assert_eq!(ask(&part), Some(reply.into()));
        assert_eq!(responder.answer(NodeId(9), part.clone().into()), None);
        let readings = b"reading 1\x01\0\0\0\x01\0\0\0a\x01\0\0\0b";
        let operation = b"operation 1\x07\0\0\0\0\0\0\0\x01";
        let output = b"output 1\x07\0\0\0\0\0\0\0";
        let reply = b"\x02\x1f\0\0\0it starts, or waits to be added";
        assert_eq!(ask(operation).unwrap(), reply[..]);
        for request in [&digest[..], &part, readings, operation, output] {
            let decoded = PeerRequest::decode(donor, Bytes::copy_from_slice(request));
            assert_eq!(decoded.unwrap().into_bytes(), request);
        }
        for request in [&digest[..], &part, readings, operation, output] {
            assert!((0..request.len()).all(|end| ask(&request[..end]).is_none()));
        }
    }
}

//! The replica, which keeps the version with the latest tag of each key.

use bytes::Bytes;
use synod_core::NodeId;

use super::{Abd, Note};
use crate::register::message::{Answer, Body, OperationId, Request, Version, weight};
use crate::register::planted::planted;
use crate::register::record::{Change, Record, detach};

/// The limit for requests that wait for the disk. A quorum does not wait for a replica whose disk
/// hangs, so without a limit that replica would collect requests until its memory is full.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

impl Abd {
    /// Serves a request of a member, or of this node.
    pub(super) fn on_request(
        &mut self,
        from: NodeId,
        id: OperationId,
        key: &[u8],
        request: Request,
    ) {
        if self.backlog_bytes >= MAX_BACKLOG_BYTES {
            return *self.dropped += 1;
        }
        let limit = self.config.limit_bytes;
        let mut weight = weight(key, 0);
        let answer = match request {
            Request::Read => Answer::Holds(self.stored.registers.get(key).cloned()),
            Request::Query(len) if !self.stored.has_room(key, len as usize, limit) => Answer::Full,
            Request::Query(_) => self.tag_of(key),
            Request::Store(version) => {
                weight += version.value.len();
                self.store(key, version);
                self.tag_of(key)
            }
        };
        if planted!(self.config, AnswerBeforeDisk) {
            return self.answer(from, id, answer);
        }
        // The answer to a read waits as well: the reader takes it as proof of a durable copy.
        self.backlog_bytes += weight;
        self.outbox.note_after(Note::Answer {
            to: from,
            id,
            answer,
            weight,
        });
    }

    /// Delivers an answer whose version is durable.
    pub(super) fn answer(&mut self, to: NodeId, id: OperationId, answer: Answer) {
        if to == self.config.id {
            self.on_answer(to, id, answer);
        } else {
            self.send_now(to, Body::Answer(id, answer));
        }
    }

    fn store(&mut self, key: &[u8], version: Version) {
        let held = self.stored.registers.get(key);
        if held.is_some_and(|held| held.tag >= version.tag) {
            return;
        }
        // The limit itself refuses writes in their first phase. A version that some replicas have
        // stored needs room at the others, too, or no read of its key could write it back.
        let limit = self.config.limit_bytes.saturating_mul(2);
        if !self.stored.has_room(key, version.value.len(), limit) {
            return *self.dropped += 1;
        }
        let (key, version) = detach(key, version);
        self.stored.insert(key.clone(), version.clone());
        self.outbox.write(Record(Change::Register(key, version)));
    }

    fn tag_of(&self, key: &[u8]) -> Answer {
        Answer::Holds(self.stored.registers.get(key).map(|held| Version {
            tag: held.tag,
            value: Bytes::new(),
        }))
    }
}

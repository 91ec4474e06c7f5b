//! The requests that a node answers without the log.

use alloc::string::String;
use alloc::vec::Vec;

use synod_core::Instant;

use super::{Connection, Context};
use crate::server::report::CloseReason;
use crate::server::watches::{Kind, Watches};
use crate::tree::Tree;
use crate::wire::{
    self, ErrorCode, EventType, Read, Reply, Request, Response, WatchedEvent, Xid, Zxid,
};

/// What ZooKeeper sends as the zxid of a frame that belongs to no transaction.
const NO_ZXID: Zxid = Zxid(-1);

/// The assumed length of a name in a list of children.
const NAME_BYTES: usize = 128;

/// The assumed length of a reply for which the tree has no cheap estimate.
const LIST_BYTES: usize = 32 << 10;

/// The greatest ratio of the length of an event to the length of its path in a setWatches.
const EVENTS_PER_PATH_BYTE: usize = 8;

impl Connection {
    /// Executes a local request, and queues its reply.
    pub(super) fn answer_locally(
        &mut self,
        xid: Xid,
        received: Instant,
        request: Request,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        let is_ping = matches!(request, Request::Ping);
        let xid = if is_ping { Xid::PING } else { xid };
        let is_sasl = matches!(request, Request::Sasl(_));
        let zxid = if is_sasl || matches!(request, Request::Auth { .. }) {
            Zxid(0)
        } else if matches!(request, Request::Unknown(_)) {
            NO_ZXID
        } else {
            cx.state.zxid()
        };
        let result = self.execute(request, watches, cx)?;
        let reply = Reply { xid, zxid, result };
        if is_sasl && reply.result.is_err() {
            reply.encode_with_null_token(&mut self.output);
            self.traffic.count_reply(cx.now.since(received));
        } else {
            self.reply(&reply, received, cx.now);
        }
        Ok(())
    }

    /// Returns the outcome for the client. The outer error closes the connection without a reply.
    pub(super) fn execute(
        &mut self,
        request: Request,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<Result<Response, ErrorCode>, CloseReason> {
        let is_login = matches!(request, Request::Auth { .. } | Request::Sasl(_));
        if !is_login && !cx.config.admits(&self.sender.caller) {
            self.become_closing(CloseReason::AuthRequired);
            return Ok(Err(ErrorCode::AuthRequired));
        }
        let tree = cx.state.tree();
        let caller = &self.sender.caller;
        Ok(match request {
            Request::Ping => Ok(Response::Ping),
            Request::Read(read) => {
                let result = tree.read(&read, caller);
                if let Some((kind, path)) = watch_of(&read, &result) {
                    self.watch(kind, path, watches, cx)?;
                }
                result
            }
            Request::MultiRead(reads) => Ok(tree.multi_read(&reads, caller)),
            Request::GetEphemerals { prefix } => {
                let paths = tree.ephemerals_of(self.sender.session, &prefix);
                Ok(Response::GetEphemerals(paths))
            }
            Request::WhoAmI => Ok(Response::WhoAmI(caller.identities())),
            Request::Auth {
                scheme,
                credentials,
                ..
            } => self.answer_auth(&scheme, &credentials, cx.config),
            Request::AddWatch { path, mode } => {
                self.watch(Kind::of_mode(mode), &path, watches, cx)?;
                Ok(Response::AddWatch(0))
            }
            Request::CheckWatches { path, kind } => {
                let mut kinds = Kind::of_type(kind).iter();
                let exists = kinds.any(|&kind| watches.contains(self.id(), kind, &path));
                exists
                    .then_some(Response::CheckWatches)
                    .ok_or(ErrorCode::NoWatcher)
            }
            Request::RemoveWatches { path, kind } => {
                let mut existed = false;
                for &kind in Kind::of_type(kind) {
                    existed |= watches.remove(self.id(), kind, &path);
                }
                existed
                    .then_some(Response::RemoveWatches)
                    .ok_or(ErrorCode::NoWatcher)
            }
            Request::SetWatches(one_shot) => {
                self.restore_watches(one_shot, watches, cx)?;
                Ok(Response::SetWatches)
            }
            Request::SetWatches2 {
                watches: one_shot,
                persistent,
                recursive,
            } => {
                self.restore_watches(one_shot, watches, cx)?;
                for path in &persistent {
                    self.watch(Kind::Persistent, path, watches, cx)?;
                }
                for path in &recursive {
                    self.watch(Kind::Recursive, path, watches, cx)?;
                }
                Ok(Response::SetWatches)
            }
            Request::Sasl(token) => {
                let result = self.answer_sasl(&token.unwrap_or_default(), cx.config);
                // ZooKeeper has another code for a failure if it requires SASL.
                let schemes = cx.config.required_schemes.as_deref().unwrap_or_default();
                match result {
                    Err(_) if schemes.iter().any(|name| name == "sasl") => {
                        Err(ErrorCode::AuthRequired)
                    }
                    result => result,
                }
            }
            Request::Unknown(opcode) => {
                self.become_closing(CloseReason::UnknownOpcode(opcode));
                Err(ErrorCode::Unimplemented)
            }
            // `submit` logs the remaining requests, unless the session is read-only.
            Request::Close => {
                self.become_closing(CloseReason::SessionClosed);
                Ok(Response::Close)
            }
            Request::Write(_)
            | Request::Multi(_)
            | Request::Sync { .. }
            | Request::Reconfig { .. } => Err(ErrorCode::NotReadOnly),
        })
    }

    fn watch(
        &self,
        kind: Kind,
        path: &str,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        let limit = cx.config.max_watches;
        if watches.add(self.id(), kind, path) > limit {
            return Err(CloseReason::TooManyWatches { limit });
        }
        Ok(())
    }

    /// Sets the one-shot watches of an earlier connection again. A watch whose event the client has
    /// missed fires at once instead.
    fn restore_watches(
        &mut self,
        earlier: wire::Watches,
        watches: &mut Watches,
        cx: Context<'_>,
    ) -> Result<(), CloseReason> {
        let seen = earlier.relative_zxid;
        let tree = cx.state.tree();
        let mut restore = |paths: Vec<String>, kind, missed: &dyn Fn(&str) -> Option<EventType>| {
            paths.into_iter().try_for_each(|path| match missed(&path) {
                None => self.watch(kind, &path, watches, cx),
                Some(kind) => {
                    event(kind, path, NO_ZXID).encode(&mut self.output);
                    self.traffic.sent += 1;
                    Ok(())
                }
            })
        };
        restore(earlier.data, Kind::Data, &|path| match tree.stat(path) {
            None => Some(EventType::Deleted),
            Some(stat) => (stat.mzxid > seen).then_some(EventType::DataChanged),
        })?;
        restore(earlier.exist, Kind::Data, &|path| {
            tree.stat(path).map(|_| EventType::Created)
        })?;
        restore(
            earlier.children,
            Kind::Children,
            &|path| match tree.stat(path) {
                None => Some(EventType::Deleted),
                Some(stat) => (stat.pzxid > seen).then_some(EventType::ChildrenChanged),
            },
        )
    }

    /// Estimates the output of a local request that waits for a write, or for memory.
    ///
    /// A read between two writes cannot wait until the client has room. So the connection counts
    /// its reply in advance, and takes no later write while the budget is used up.
    pub(in crate::server) fn estimate_reply(
        &self,
        request: &Request,
        frame_bytes: usize,
        tree: &Tree,
    ) -> usize {
        let estimate = |read: &Read| match read {
            Read::Exists { .. } | Read::GetAllChildrenNumber { .. } => 0,
            Read::GetData { path, .. } => {
                let length = tree.stat(path).map_or(0, |stat| stat.data_length);
                self.longest_write_bytes.max(length as usize)
            }
            Read::GetChildren { path, .. } | Read::GetChildren2 { path, .. } => {
                let count = tree.stat(path).map_or(0, |stat| stat.num_children);
                NAME_BYTES.saturating_mul(count as usize)
            }
            Read::GetAcl { .. } => LIST_BYTES,
        };
        match request {
            Request::Read(read) => estimate(read),
            Request::MultiRead(reads) => reads.iter().map(estimate).fold(0, usize::saturating_add),
            Request::GetEphemerals { .. } | Request::WhoAmI => LIST_BYTES,
            Request::SetWatches(_) | Request::SetWatches2 { .. } => {
                EVENTS_PER_PATH_BYTE.saturating_mul(frame_bytes)
            }
            _ => 0,
        }
    }
}

/// Returns the frame of an event.
pub(in crate::server) const fn event(kind: EventType, path: String, zxid: Zxid) -> Reply {
    Reply {
        xid: Xid::EVENT,
        zxid,
        result: Ok(Response::Event(WatchedEvent { kind, path })),
    }
}

/// Returns the watch that a read leaves. Only `exists` leaves one on a missing node.
fn watch_of<'a>(read: &'a Read, result: &Result<Response, ErrorCode>) -> Option<(Kind, &'a str)> {
    let is_missing = matches!(result, Err(ErrorCode::NoNode));
    match read {
        Read::Exists { path, watch } => {
            (*watch && (result.is_ok() || is_missing)).then_some((Kind::Data, path))
        }
        Read::GetData { path, watch } => (*watch && result.is_ok()).then_some((Kind::Data, path)),
        Read::GetChildren { path, watch } | Read::GetChildren2 { path, watch } => {
            (*watch && result.is_ok()).then_some((Kind::Children, path))
        }
        Read::GetAcl { .. } | Read::GetAllChildrenNumber { .. } => None,
    }
}

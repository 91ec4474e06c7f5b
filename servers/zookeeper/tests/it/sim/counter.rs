//! A node that only one session writes, from whose version its client can tell which of its writes
//! have taken effect.
//!
//! Each write stores a new number. A hole leaves a late number with an early version, and a write
//! that takes effect twice, or after the session has moved, leaves a version that is too high.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_zookeeper::wire::{CreateFlags, ErrorCode, Read, Request, Response, Write};

use super::context::{Context, ensure};
use super::rules::ORDER;
use crate::client::{create, get_data, set_data};

#[derive(Debug)]
pub(crate) struct Counter {
    path: String,
    exists: bool,
    written: u64,
    /// The versions and data that the node may have after the answered requests. A lost connection
    /// leaves several, until the next answer.
    possible: BTreeSet<(i32, Bytes)>,
}

impl Counter {
    pub(crate) fn new(path: String) -> Self {
        Self {
            path,
            exists: false,
            written: 0,
            possible: BTreeSet::from([(0, Bytes::new())]),
        }
    }

    pub(crate) fn write(&mut self) -> Request {
        if !self.exists {
            return create(&self.path, "", CreateFlags::EPHEMERAL);
        }
        self.written += 1;
        set_data(&self.path, self.written.to_string())
    }

    pub(crate) fn read(&mut self) -> Request {
        if !self.exists {
            return self.write();
        }
        get_data(&self.path, false)
    }

    pub(crate) fn on_reply(
        &mut self,
        cx: &mut Context<'_>,
        request: &Request,
        result: &Result<Response, ErrorCode>,
    ) {
        let path = match request {
            Request::Write(Write::Create(create)) => &create.path,
            Request::Write(Write::SetData { path, .. })
            | Request::Read(Read::GetData { path, .. }) => path,
            _ => return,
        };
        if *path != self.path {
            return;
        }
        let state = match result {
            Ok(Response::Create(_)) | Err(ErrorCode::NodeExists) => {
                self.exists = true;
                return;
            }
            Ok(Response::GetData { data, stat }) => {
                let state = (stat.version, data.clone().unwrap());
                self.possible.contains(&state).then_some(state)
            }
            Ok(Response::SetData(stat)) => {
                let follows = self.possible.iter().any(|(it, _)| it + 1 == stat.version);
                follows.then(|| (stat.version, self.data_of(request).unwrap()))
            }
            _ => None,
        };
        if self.possible.len() > 1 {
            cx.mark("unanswered writes resolved");
        }
        ensure(cx, ORDER, state.is_some(), &(result, &self));
        self.possible = state.into_iter().collect();
    }

    /// Takes note of the unanswered requests of a lost connection. Any prefix of them may take
    /// effect, but only before the session has another connection.
    pub(crate) fn on_loss<'a>(&mut self, requests: impl Iterator<Item = &'a Request>) {
        let versions: Vec<i32> = self.possible.iter().map(|&(version, _)| version).collect();
        let writes: Vec<Bytes> = requests.filter_map(|it| self.data_of(it)).collect();
        for (count, data) in (1..).zip(writes) {
            let states = versions.iter().map(|it| (it + count, data.clone()));
            self.possible.extend(states);
        }
    }

    /// Returns the data that `request` writes to this node, if any.
    fn data_of(&self, request: &Request) -> Option<Bytes> {
        match request {
            Request::Write(Write::SetData { path, data, .. }) if *path == self.path => data.clone(),
            _ => None,
        }
    }
}

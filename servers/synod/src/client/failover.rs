//! Notices that a silent leader has been replaced, before the calls to it time out.
//!
//! A hung process and a vanished host close no connection. To send the calls to another node after
//! a short time would double the load of a leader that is merely slow. So the client waits, and
//! meanwhile asks the other nodes whether they lead.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::NodeId;

use super::dialler::Dialler;
use crate::wire::{Operation, Request, Response, Watchdog};

/// The period in which a leader is silent if it sends nothing. It exceeds the pause between the
/// keep-alives of a slow query.
const PERIOD: Duration = Duration::from_millis(125);

/// The consecutive silent periods in which the client asks. Later, its calls have timed out and
/// wait at another node.
const ASKING: RangeInclusive<u32> = 1..=16;

/// The pause between two questions to one node.
const PAUSE: Duration = Duration::from_millis(40);

/// How long the connections for these questions stay open after a silence. A leader under load is
/// silent again and again, and new connections would cost handshakes each time.
const LINGER: Duration = Duration::from_secs(5);

/// The watch of one connection over the leadership of its node.
pub(super) struct Failover<'a> {
    dialler: &'a Arc<Dialler>,
    node: NodeId,
    watchdog: Watchdog<'a>,
    progress: Option<u64>,
    silent_periods: u32,
    /// One future for each other node, which ends when that node leads. They are polled only during
    /// a silence.
    others: FuturesUnordered<BoxFuture<'a, NodeId>>,
    /// The version of the routes to these nodes.
    version: Option<u64>,
    /// The timer that closes their connections, between two silences.
    linger: Option<BoxFuture<'a, ()>>,
}

impl<'a> Failover<'a> {
    pub(super) fn new(dialler: &'a Arc<Dialler>, node: NodeId) -> Self {
        Self {
            dialler,
            node,
            watchdog: Watchdog::with_period(&dialler.runtime, PERIOD),
            progress: None,
            silent_periods: 0,
            others: FuturesUnordered::new(),
            version: None,
            linger: None,
        }
    }

    /// Fails if `progress`, a count of bytes, stands still while another node leads. It is `None`
    /// unless a call waits for this node as the leader.
    pub(super) fn check(&mut self, cx: &mut Context<'_>, progress: Option<u64>) -> io::Result<()> {
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.silent_periods = 0;
        }
        self.silent_periods += u32::from(self.watchdog.is_below(cx, progress, 1));
        if !ASKING.contains(&self.silent_periods) {
            self.close_unused(cx);
            return Ok(());
        }

        self.linger = None;
        self.follow_routes();
        let Poll::Ready(Some(leader)) = self.others.poll_next_unpin(cx) else {
            return Ok(());
        };
        let why = format!("it is silent, and node {} leads now", leader.0);
        Err(io::Error::new(io::ErrorKind::TimedOut, why))
    }

    fn close_unused(&mut self, cx: &mut Context<'_>) {
        if self.others.is_empty() {
            return;
        }
        let start = || self.dialler.runtime.sleep(LINGER).boxed();
        let linger = self.linger.get_or_insert_with(start);
        if linger.poll_unpin(cx).is_ready() {
            self.others.clear();
            self.version = None;
        }
    }

    fn follow_routes(&mut self) {
        let directory = self.dialler.directory();
        if self.version.replace(directory.version) != Some(directory.version) {
            let others = directory.routes.iter().filter(|(it, _)| **it != self.node);
            let ask = |(_, at): (_, &String)| until_it_leads(self.dialler, at.clone(), self.node);
            self.others = others.map(|it| ask(it).boxed()).collect();
        }
    }
}

/// Returns the node at `address` once it leads. A load balancer may lead to the `former` leader.
async fn until_it_leads(dialler: &Arc<Dialler>, address: String, former: NodeId) -> NodeId {
    let question = Request::Admin(Operation::Status);
    loop {
        if let Some(mut framed) = dialler.connect_aside(&address).await {
            while let Ok(Response::Status(status)) = framed.exchange(&question).await {
                if status.is_leader() && status.node != former {
                    return status.node;
                }
                dialler.runtime.sleep(PAUSE).await;
            }
        }
        dialler.runtime.sleep(PERIOD).await;
    }
}

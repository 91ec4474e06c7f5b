//! The future that drives all connections: it dials peers, accepts connections and runs the links.

use alloc::sync::Arc;
use core::future::{pending, poll_fn};
use core::pin::pin;
use core::task::{Context, Poll};
use core::time::Duration;

use futures::FutureExt as _;
use futures::future::{AbortHandle, Abortable, BoxFuture};
use futures::stream::{self, FuturesUnordered, Stream, StreamExt};
use synod_core::NodeId;
use synod_time::timeout;

use super::connection::Connection;
use super::dialler::Dialler;
use super::handshake::{answer, dial};
use super::pending_handshakes::host;
use super::renewal::renewed;
use super::shared::Shared;
use super::table::Entry;
use super::{HandshakeError, Incoming, Network, TransportEvent};
use crate::sync::lock;

/// The most connections that are accepted in one poll, after which others run.
const ACCEPTS: usize = 16;

/// The pause after the network could not accept a connection, mostly for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type Tasks = FuturesUnordered<BoxFuture<'static, ()>>;

/// Returns the future that drives the connections until the transport is closed. It is boxed, so that it
/// is compiled with this crate, and not again with each application.
#[inline(never)]
pub(crate) fn supervise(shared: Arc<Shared>) -> BoxFuture<'static, ()> {
    // The end must also be announced if the future is dropped before its first poll.
    let end = EndGuard(Arc::clone(&shared));
    Box::pin(drive(shared, end))
}

async fn drive(shared: Arc<Shared>, end: EndGuard) {
    // The set asks for another poll whenever it has polled all its tasks. Without an idle one, that
    // would follow each broadcast of a node that has dialled all its peers.
    let mut tasks = Tasks::from_iter([pending().boxed()]);
    let network = lock(&shared.network).clone();
    if let Some(network) = network {
        let incoming = pin!(accepting(&shared, network));
        // Each message wakes this future. `select_all` polls the listener only if that has news.
        let mut incoming = stream::select_all([incoming]);
        poll_fn(|cx| {
            shared.supervisor.register(cx.waker());
            let mut table = lock(&shared.table);
            for (peer, entry) in table.take_new() {
                tasks.push(Box::pin(keep_linked(Arc::clone(&shared), peer, entry)));
            }
            for look_up in table.take_look_ups() {
                let shared = Arc::clone(&shared);
                tasks.push(Box::pin(look_up.map(move |_| shared.report_outages())));
            }
            drop(table);
            for round in 1..=ACCEPTS {
                let Poll::Ready(Some(it)) = incoming.poll_next_unpin(cx) else {
                    break;
                };
                tasks.push(accept(&shared, it));
                if round == ACCEPTS {
                    cx.waker().wake_by_ref();
                }
            }
            while let Poll::Ready(Some(())) = tasks.poll_next_unpin(cx) {}
            if lock(&shared.table).closing() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
    shared.release_network();
    let remaining = poll_fn(|cx| poll_links(&shared, &mut tasks, cx));
    _ = timeout(&*shared.clock, shared.config.timing.linger, remaining).await;
    // The links are dropped first, so that their ends are announced before the end of the
    // transport.
    drop(tasks);
    drop(end);
}

/// Runs the remaining tasks until all links have ended.
fn poll_links(shared: &Shared, tasks: &mut Tasks, cx: &mut Context<'_>) -> Poll<()> {
    shared.supervisor.register(cx.waker());
    while let Poll::Ready(Some(())) = tasks.poll_next_unpin(cx) {}
    match lock(&shared.table).links().next() {
        Some(_) => Poll::Pending,
        None => Poll::Ready(()),
    }
}

/// A guard that announces the end of the transport, also if the future is dropped early.
struct EndGuard(Arc<Shared>);

impl Drop for EndGuard {
    fn drop(&mut self) {
        let closed = lock(&self.0.table).closing();
        self.0.close();
        self.0.release_network();
        self.0.inbound.end(if closed {
            "it was closed"
        } else {
            "the future that drives its connections was dropped"
        });
    }
}

/// Returns a stream of the connections that peers open.
fn accepting(shared: &Arc<Shared>, network: Arc<dyn Network>) -> impl Stream<Item = Incoming> {
    stream::unfold((Arc::clone(shared), network), |(shared, network)| async {
        loop {
            match network.accept().await {
                Ok(incoming) => return Some((incoming, (shared, network))),
                Err(error) => {
                    let error = error.to_string();
                    let event = TransportEvent::AcceptFailed { error };
                    shared.config.report(&event);
                    shared.sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    })
}

/// Dials `peer` whenever it has no link, as long as it is in the address book.
async fn keep_linked(shared: Arc<Shared>, peer: NodeId, entry: Entry) {
    while let Some(target) = shared.target(peer, entry).await {
        if !Dialler::new(&shared, &target).wait().await {
            continue;
        }
        match dial(&shared, &target).await {
            Ok((guard, stream)) => {
                let stream = renewed(&guard, stream, Some(&target));
                Connection::new(guard, stream).run().await;
            }
            Err(unlinked) => {
                lock(&shared.table).failed(&target);
                let remote = target.address;
                shared.report_unlinked(Some(peer), remote, unlinked).await;
            }
        }
    }
}

/// Answers a connection and runs its link. If too many handshakes are pending, one of them is
/// aborted.
fn accept(shared: &Arc<Shared>, incoming: Incoming) -> BoxFuture<'static, ()> {
    let shared = Arc::clone(shared);
    let (most, max_peers) = (
        shared.config.limits.pending_handshakes,
        shared.config.limits.peers,
    );
    let (handle, registration) = AbortHandle::new_pair();
    let Incoming { stream, remote } = incoming;
    let is_peer = lock(&shared.table).has_host(host(&remote));
    let handshakes = &shared.handshakes;
    let (id, stream) = handshakes.enter((stream, &remote), handle, most, is_peer);
    Box::pin(async move {
        let incoming = Incoming {
            stream,
            remote: remote.clone(),
        };
        let handshake = async {
            match answer(&shared, incoming).await {
                Ok(linked) => Some(linked),
                Err(_) if shared.handshakes.is_probe(id) => {
                    shared.stats.failed.add(1);
                    None
                }
                Err(unlinked) => {
                    shared.report_unlinked(None, remote.clone(), unlinked).await;
                    None
                }
            }
        };
        let outcome = Abortable::new(handshake, registration).await;
        let is_linked = matches!(outcome, Ok(Some(_)));
        shared.handshakes.leave(id, is_linked, max_peers);
        match outcome {
            Ok(Some((guard, stream))) => {
                remember_address(&shared, guard.link.peer);
                let stream = renewed(&guard, stream, None);
                Connection::new(guard, stream).run().await;
            }
            Ok(None) => {}
            Err(_) => {
                let crowded = HandshakeError::Crowded(most);
                shared.report_unlinked(None, remote, crowded.into()).await;
            }
        }
    })
}

/// Looks up the name of a peer that has dialled this node. The peer may have moved, and this node
/// may have to dial it while no name server answers.
fn remember_address(shared: &Shared, peer: NodeId) {
    let name = lock(&shared.table).address(peer).map(str::to_owned);
    if let Some(Ok(look_up)) = name.map(|name| shared.look_up(&name)) {
        shared.finish_look_up(look_up);
    }
}

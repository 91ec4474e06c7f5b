//! The state that the transport's handles and its connections share.

use alloc::sync::Arc;
use core::future::poll_fn;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::task::Poll;
use core::time::Duration;
use std::io;
use std::sync::Mutex;

use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use synod_core::machine::{ClusterKey, LinkId};
use synod_core::{Clock, Instant, NodeId};
use synod_time::lockstep;

use super::event::Counters;
use super::hello::NEWEST;
use super::inbound::Intake;
use super::names::{LookUp, Names};
use super::outbound::{Outbound, OutboundLimits};
use super::pending_handshakes::PendingHandshakes;
use super::successor::Successor;
use super::table::{Entry, LinkState, Need, Table, Target};
use super::{Hello, LinkEnd, Network, Refusal, Security, StreamConfig, TransportEvent};
use crate::sync::lock;

/// The time-out for a name. A resolver waits 5 s for each name server that is down.
const RESOLVE: Duration = Duration::from_secs(30);

/// The shared state of a transport.
pub(crate) struct Shared {
    pub(crate) config: StreamConfig,
    /// A random number that identifies this start of the transport.
    pub(crate) boot: u64,
    pub(crate) started: Instant,
    /// The key of the cluster, once the node belongs to one.
    pub(crate) cluster: Mutex<Option<ClusterKey>>,
    pub(crate) clock: Arc<dyn Clock>,
    /// `None` after the transport is closed, because the network holds the port on which the node
    /// listens.
    pub(crate) network: Mutex<Option<Arc<dyn Network>>>,
    pub(super) names: Names,
    pub(crate) security: Arc<dyn Security>,
    pub(crate) table: Mutex<Table>,
    pub(crate) handshakes: PendingHandshakes,
    pub(crate) inbound: Arc<dyn Intake>,
    pub(crate) stats: Counters,
    pub(crate) supervisor: AtomicWaker,
    /// Whether a driver has attached itself.
    pub(crate) is_attached: AtomicBool,
}

impl Shared {
    pub(crate) fn new(
        config: StreamConfig,
        clock: Arc<dyn Clock>,
        network: Arc<dyn Network>,
        security: Arc<dyn Security>,
        inbound: Arc<dyn Intake>,
    ) -> Self {
        let mut table = Table::new(config.limits.peers, config.accept_unknown);
        for (peer, address) in &config.peers {
            table
                .set(*peer, address.clone())
                .expect("a checked config has room for its own peers");
        }
        Self {
            cluster: Mutex::default(),
            names: Names::default(),
            started: clock.now(),
            // The keys of the standard hasher are random numbers of the operating system.
            boot: lockstep::random(),
            table: Mutex::new(table),
            handshakes: PendingHandshakes::default(),
            stats: Counters::default(),
            supervisor: AtomicWaker::new(),
            is_attached: AtomicBool::new(false),
            config,
            clock,
            network: Mutex::new(Some(network)),
            security,
            inbound,
        }
    }

    /// Returns whether this node, and not `peer`, confirms the connections between the two.
    pub(crate) fn confirms(&self, peer: NodeId) -> bool {
        self.config.node > peer
    }

    /// Returns the maximum age of a connection, if there is one.
    pub(crate) fn max_connection_age(&self) -> Option<Duration> {
        let chosen = self.config.timing.connection_age;
        let age = chosen.or_else(|| self.security.max_connection_age());
        age.filter(|age| *age < Duration::MAX)
    }

    pub(crate) async fn sleep(&self, time: Duration) {
        self.clock.sleep_until(self.clock.now() + time).await;
    }

    /// Returns a timer that ends after `time`.
    pub(crate) fn timer(&self, time: Duration) -> BoxFuture<'static, ()> {
        let clock: Arc<dyn Clock> = Arc::clone(&self.clock);
        let at = clock.now() + time;
        Box::pin(async move { clock.sleep_until(at).await })
    }

    /// Waits until the dialler of this entry must dial. Returns `None` when the dialler is no
    /// longer needed.
    pub(crate) async fn target(&self, peer: NodeId, entry: Entry) -> Option<Target> {
        poll_fn(|cx| match lock(&self.table).need(peer, entry, cx.waker()) {
            Need::Nothing => Poll::Pending,
            Need::Dial(target) => Poll::Ready(Some(target)),
            Need::End => Poll::Ready(None),
        })
        .await
    }

    /// Returns whether the link to `peer` has ended, and a driver must learn if `peer` is gone.
    pub(crate) fn has_lost(&self, peer: NodeId) -> bool {
        lock(&self.table).is_lost(peer) && self.is_attached.load(Relaxed)
    }

    /// Tells the driver that `peer` is gone, unless it has a new link or this node is cut off.
    pub(crate) fn report_gone(&self, peer: NodeId) {
        // The table stays locked, so that this cannot follow the announcement of a new link.
        let mut table = lock(&self.table);
        if table.is_lost(peer) && !table.is_cut_off() {
            table.mark_gone(peer);
            self.inbound.still_down(peer);
        }
    }

    /// Returns the network, unless the transport is closed.
    pub(super) fn network(&self) -> io::Result<Arc<dyn Network>> {
        lock(&self.network).clone().ok_or_else(not_used)
    }

    /// Returns the look-up of `name` that is under way, or a new one.
    pub(super) fn look_up(&self, name: &str) -> io::Result<LookUp> {
        let within = RESOLVE.max(self.config.timing.handshake);
        let clock = Arc::clone(&self.clock);
        Ok(self.names.look_up(name, self.network()?, clock, within))
    }

    /// Lets a look-up run to its end in the background.
    pub(super) fn finish_look_up(&self, look_up: LookUp) {
        lock(&self.table).add_look_up(look_up);
        self.supervisor.wake();
    }

    /// Reports the names whose look-ups have begun to fail.
    pub(super) fn report_outages(&self) {
        for error in self.names.take_outages() {
            self.config.report(&TransportEvent::LookUpFailed { error });
        }
    }

    /// Stops listening, so that the address is free for another transport.
    pub(crate) fn release_network(&self) {
        lock(&self.network).take();
    }

    /// Makes a connection the current link to the sender of `hello`. `number` is the number of the
    /// peer's confirmation, if the peer confirms the connections between the two nodes.
    pub(crate) fn install(
        self: &Arc<Self>,
        hello: &Hello,
        number: Option<u64>,
    ) -> Result<LinkGuard, Refusal> {
        let peer = hello.from;
        let mut table = lock(&self.table);
        table.admits(peer)?;
        if let Some(link) = table.link(peer) {
            let stays = if link.boot == hello.boot {
                // A later confirmation may arrive earlier.
                number.is_some() && link.number >= number
            } else {
                // The other process may have made its link during this handshake.
                !lock(&link.liveness).is_silent()
            };
            if stays {
                return Err(Refusal::Superseded);
            }
        }

        let limits = &self.config.limits;
        let link = Arc::new(LinkState {
            id: table.next_link(),
            peer,
            protocol: hello.newest.min(NEWEST),
            boot: hello.boot,
            number,
            since: self.clock.now(),
            successor: Successor::new(self.clock.now()),
            inquiry: futures::lock::Mutex::default(),
            liveness: Mutex::default(),
            is_unanswered: AtomicBool::new(false),
            out: Outbound::new(OutboundLimits {
                group: self.config.group,
                message: limits.frame.min(hello.max_frame as usize),
                bytes: limits.outbound_bytes,
                frames: limits.outbound_frames,
            }),
        });
        if let Some(old) = table.install(Arc::clone(&link)) {
            old.out.end(LinkEnd::Replaced);
        }
        // With the table locked, so that links are announced in the order of their installation.
        self.inbound.up(peer, link.id);
        drop(table);
        self.stats.links.add(1);
        Ok(LinkGuard {
            shared: Arc::clone(self),
            link,
            why: LinkEnd::Closing,
        })
    }

    /// Closes the transport to new messages. Queued messages are still sent.
    pub(crate) fn close(&self) {
        let mut table = lock(&self.table);
        table.close();
        table.links().for_each(|link| link.out.finish());
        drop(table);
        self.supervisor.wake();
    }

    /// Returns the receiver, the sender and the link for messages that arrive on `link`.
    pub(crate) const fn route(&self, link: &LinkState) -> (NodeId, NodeId, LinkId) {
        (self.config.node, link.peer, link.id)
    }
}

/// A guard of a link. Dropping it ends the link and announces that.
pub(crate) struct LinkGuard {
    pub(crate) shared: Arc<Shared>,
    pub(crate) link: Arc<LinkState>,
    pub(crate) why: LinkEnd,
}

impl LinkGuard {
    pub(crate) fn report_up(&self, remote: String, dialled: bool) {
        self.shared.config.report(&TransportEvent::Up {
            peer: self.link.peer,
            link: self.link.id,
            remote,
            dialled,
        });
    }
}

impl Drop for LinkGuard {
    fn drop(&mut self) {
        let (shared, link) = (&self.shared, &self.link);
        link.out.end(self.why.clone());
        let lasted = shared.clock.now().since(link.since) >= shared.config.timing.lasting_link();
        let mut table = lock(&shared.table);
        shared.inbound.down(link.peer, link.id);
        table.uninstall(link, lasted);
        drop(table);
        shared.supervisor.wake();
        shared.config.report(&TransportEvent::Down {
            peer: link.peer,
            link: link.id,
            why: self.why.clone(),
        });
    }
}

/// Returns the error of an attempt that has become pointless.
pub(super) fn not_used() -> io::Error {
    io::Error::new(
        io::ErrorKind::Interrupted,
        "the address is not used any more",
    )
}

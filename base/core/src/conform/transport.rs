//! The conformance suite for transports.

use alloc::format;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use bytes::Bytes;

use super::factories::Network;
use super::net_rig::{Peer, within};
use super::race::{Race, race};
use super::{Report, Violation, rule, violation};
use crate::io::Transport;
use crate::machine::{LinkId, NodeId};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);

/// The number of messages that must fit into the queue of a link.
const WINDOW: u64 = 16;

/// Checks a transport against every rule.
///
/// # Errors
///
/// [`Violation`] for the first rule that does not hold, with the steps of its check. The
/// checks are fixed and have no seed.
pub async fn transport<N: Network>(mut network: N) -> Result<Report, Violation> {
    let mut steps = "start three nodes";
    let checked = check(&mut network, &mut steps).await;
    checked.map_err(|found| violation(found.rule, format!("{}\nsteps: {steps}", found.what)))
}

/// Runs the checks, and keeps a description of the current one in `steps`.
async fn check<N: Network>(network: &mut N, steps: &mut &'static str) -> Result<Report, Violation> {
    let mut nodes = Nodes {
        a: Peer::start(network, A).await?,
        b: Peer::start(network, B).await?,
        c: Peer::start(network, C).await?,
        next: 0,
    };
    nodes.link_up(network).await?;

    *steps = "node 1 sends 16 messages to each peer, and node 2 as many back; 50 times";
    nodes.windows(network).await?;

    *steps = "node 1 sends node 2 pairs of messages, from 16 bytes to 1 MiB";
    nodes.sizes(network).await?;

    *steps = "node 1 sends to itself, to an unknown node, on an unknown link, and to node 2";
    nodes.misaddressed(network).await?;

    *steps = "node 1 sends, while node 2 drops each receive after 1 ms";
    nodes.cancelled(network).await?;

    *steps = "break the link of nodes 1 and 2; send on the old link, then on the new one";
    let broken = nodes.broken(network).await?;

    *steps = "node 1 sends 10 MB to node 2, which does not receive yet, and then to both peers";
    nodes.flooded(network).await?;

    *steps = "node 2 sends and restarts; node 1 sends on the old link, then on the new one";
    let nodes = nodes.restarted(network).await?;

    *steps = "drop node 2; node 1 sends to it, and then to node 3";
    nodes.gone(network).await?;

    let checked = [
        rule::UP,
        rule::IN_ORDER,
        rule::ONCE,
        rule::WHOLE,
        rule::ARRIVES,
        rule::NO_GAPS,
        rule::NAMED,
        rule::CANCEL,
        rule::OLD_LINK,
        rule::NEVER_WAITS,
        rule::DOWN,
    ];
    let mut report = Report {
        checked: checked.to_vec(),
        skipped: Vec::new(),
    };
    if broken {
        report.checked.push(rule::BROKEN);
    } else {
        report.skipped.push(rule::BROKEN);
    }
    Ok(report)
}

struct Nodes<T> {
    a: Peer<T>,
    b: Peer<T>,
    c: Peer<T>,
    /// The number of the next message. No number is reused.
    next: u64,
}

impl<T: Transport<Bytes>> Nodes<T> {
    async fn link_up<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        for (peer, others) in [
            (&mut self.a, [B, C]),
            (&mut self.b, [A, C]),
            (&mut self.c, [A, B]),
        ] {
            for other in others {
                peer.wait_up(network, other, None).await?;
            }
        }
        Ok(())
    }

    fn numbers(&mut self, count: u64) -> core::ops::Range<u64> {
        let first = self.next;
        self.next += count;
        first..self.next
    }

    /// Sends a few messages at a time, in both directions and to two peers at once.
    async fn windows<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        for round in 0..50 {
            let (there, back, aside) = (
                self.numbers(WINDOW),
                self.numbers(WINDOW),
                self.numbers(WINDOW),
            );
            let (to_b, to_c) = (up(&self.a, B)?, up(&self.a, C)?);
            let len = round * 3;
            self.a.send(network, B, to_b, there.clone(), len).await?;
            self.a.send(network, C, to_c, aside.clone(), len).await?;
            let to_a = up(&self.b, A)?;
            self.b.send(network, A, to_a, back.clone(), len).await?;
            self.b.expect(network, A, there).await?;
            self.c.expect(network, A, aside).await?;
            self.a.expect(network, B, back).await?;
        }
        Ok(())
    }

    /// Sends messages from almost no bytes to large ones.
    async fn sizes<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        for len in [0, 1, 1000, 65_536, (1 << 20) - 16] {
            let numbers = self.numbers(2);
            let link = up(&self.a, B)?;
            self.a.send(network, B, link, numbers.clone(), len).await?;
            self.b.expect(network, A, numbers).await?;
        }
        Ok(())
    }

    /// Checks that only messages for an unknown node or link are dropped.
    async fn misaddressed<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        let link = up(&self.a, B)?;
        let misaddressed = [(A, link), (NodeId(99), link), (B, LinkId(u64::MAX))];
        for (to, link) in misaddressed {
            let number = self.next;
            self.next += 1;
            let numbers = number..number + 1;
            self.a.send(network, to, link, numbers, 0).await?;
        }
        let unknown_link = self.next - 1;
        let marker = self.numbers(1);
        self.a.send(network, B, link, marker.clone(), 0).await?;
        while !self.b.numbers(A).contains(&marker.start) {
            self.b.pump(network, rule::ARRIVES, "a marker").await?;
        }
        if self.b.numbers(A).contains(&unknown_link) {
            let what = "a message on a link that never was arrives";
            return Err(violation(rule::OLD_LINK, what));
        }
        self.b.expect(network, A, marker).await
    }

    /// Drops receives before they return.
    async fn cancelled<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        let link = up(&self.a, B)?;
        for _ in 0..20 {
            let numbers = self.numbers(WINDOW);
            for number in numbers.clone() {
                let one = number..number + 1;
                self.a.send(network, B, link, one, 100).await?;
                self.b.receive_briefly(network).await?;
            }
            let what = "messages that arrive while receives are dropped";
            let all = async {
                while (self.b.numbers(A).len() as u64) < WINDOW {
                    self.b.receive_briefly(network).await?;
                }
                Ok(())
            };
            within(network, rule::CANCEL, what, all).await??;
            self.b.expect(network, A, numbers).await?;
        }
        Ok(())
    }

    /// Breaks a connection, which must be restored. Returns whether the factory can do this.
    async fn broken<N: Network>(&mut self, network: &mut N) -> Result<bool, Violation> {
        let (old, back) = (up(&self.a, B)?, up(&self.b, A)?);
        if !network.break_link(A, B).await {
            return Ok(false);
        }
        let broken = |violation: Violation| Violation {
            rule: match violation.rule {
                rule::UP => rule::BROKEN,
                other => other,
            },
            ..violation
        };
        let link = self.a.wait_up(network, B, Some(old)).await;
        let link = link.map_err(broken)?;
        let up = self.b.wait_up(network, A, Some(back)).await;
        up.map_err(broken)?;
        self.old_link(network, old, link).await?;
        Ok(true)
    }

    /// Checks that messages for `old` are dropped and those for `link` arrive.
    async fn old_link<N: Network>(
        &mut self,
        network: &N,
        old: LinkId,
        link: LinkId,
    ) -> Result<(), Violation> {
        let outdated = self.numbers(WINDOW);
        self.a.send(network, B, old, outdated.clone(), 10).await?;
        let numbers = self.numbers(WINDOW);
        self.a.send(network, B, link, numbers.clone(), 10).await?;
        while !self.b.numbers(A).contains(&(numbers.end - 1)) {
            let what = "messages on a new link";
            self.b.pump(network, rule::ARRIVES, what).await?;
        }
        if self
            .b
            .numbers(A)
            .iter()
            .any(|number| outdated.contains(number))
        {
            let what = format!("a message that names {old} arrives when {link} is current");
            return Err(violation(rule::OLD_LINK, what));
        }
        self.b.expect(network, A, numbers).await
    }

    /// Sends more than fits to a peer that does not receive, and checks that another peer still
    /// gets its messages.
    async fn flooded<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        let (to_b, to_c) = (up(&self.a, B)?, up(&self.a, C)?);
        // Draw these numbers first, so that they leave no gap in the flood if the network has room
        // for all of it.
        let numbers = self.numbers(WINDOW);
        for _ in 0..200 {
            let numbers = self.numbers(50);
            self.a.send(network, B, to_b, numbers, 1000).await?;
        }
        self.a.send(network, C, to_c, numbers.clone(), 10).await?;
        self.c.expect(network, A, numbers).await?;
        let what = "a message that follows a flood";
        within(network, rule::ARRIVES, what, self.marked(network)).await??;
        self.b.check_gaps(A)
    }

    /// Sends a marker to a peer whose link may have ended, and may end again. There is one marker
    /// for each incarnation, however long it takes, because more could overflow the queue again.
    async fn marked<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        let (first, mut marked) = (self.next, None);
        while !self.b.has_any(A, first) {
            let link = self.a.link_to(B);
            if let Some(up) = link.filter(|_| link != marked) {
                let marker = self.numbers(1);
                self.a.send(network, B, up, marker, 0).await?;
                marked = link;
            }
            self.b.receive_briefly(network).await?;
            self.a.receive_briefly(network).await?;
        }
        Ok(())
    }

    /// Restarts a peer. No message from or to its previous start may arrive.
    async fn restarted<N: Network<Transport = T>>(
        mut self,
        network: &mut N,
    ) -> Result<Self, Violation> {
        for _ in 0..5 {
            let (old, back) = (up(&self.a, B)?, up(&self.b, A)?);
            let past = self.numbers(WINDOW);
            self.b.send(network, A, back, past.clone(), 500).await?;
            drop(self.b);
            self.b = Peer::start(network, B).await?;
            self.b.wait_up(network, A, None).await?;
            self.b.wait_up(network, C, None).await?;
            let link = self.a.wait_up(network, B, Some(old)).await?;
            self.old_link(network, old, link).await?;
            let numbers = self.numbers(WINDOW);
            let back = up(&self.b, A)?;
            self.b.send(network, A, back, numbers.clone(), 10).await?;
            while !self.a.numbers(B).contains(&(numbers.end - 1)) {
                let what = "messages after a restart";
                self.a.pump(network, rule::ARRIVES, what).await?;
            }
            if self.a.numbers(B).iter().any(|number| past.contains(number)) {
                let what = "a message from before the restart arrives on the new link";
                return Err(violation(rule::OLD_LINK, what));
            }
            self.a.expect(network, B, numbers).await?;
        }
        Ok(self)
    }

    /// Stops a peer for good.
    async fn gone<N: Network>(mut self, network: &N) -> Result<(), Violation> {
        let link = up(&self.a, B)?;
        drop(self.b);
        for _ in 0..50 {
            let numbers = self.next..self.next + 50;
            self.a.send(network, B, link, numbers, 1000).await?;
            self.next += 50;
        }
        // One of these nodes has accepted the connection and the other has opened it. Each must
        // notice the loss by itself.
        for peer in [&mut self.a, &mut self.c] {
            let what = format!("{} is to learn that {B} has gone", peer.id);
            while peer.link_to(B).is_some() {
                peer.pump(network, rule::DOWN, &what).await?;
            }
        }
        // The other nodes still exchange messages.
        let numbers = self.next..self.next + WINDOW;
        let to_c = up(&self.a, C)?;
        self.a.send(network, C, to_c, numbers.clone(), 10).await?;
        self.c.expect(network, A, numbers).await
    }
}

impl<T: Transport<Bytes>> Peer<T> {
    /// Starts to receive, and gives up after a short time.
    async fn receive_briefly<N: Network>(&mut self, network: &N) -> Result<(), Violation> {
        let mut into = Vec::new();
        let received = self.transport.recv(&mut into);
        let ended = race(received, network.sleep(Duration::from_millis(1))).await;
        if let Race::First(Err(error)) = ended {
            return Err(violation(rule::CANCEL, format!("a receive fails: {error}")));
        }
        self.take(mem::take(&mut into))
    }
}

fn up<T: Transport<Bytes>>(peer: &Peer<T>, other: NodeId) -> Result<LinkId, Violation> {
    peer.link_to(other).ok_or_else(|| {
        let what = format!("the link from {} to {other} is down, but both run", peer.id);
        violation(rule::UP, what)
    })
}

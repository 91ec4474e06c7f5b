//! A node of `foca`, with its settings for a LAN and the smallest identity that can rejoin.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::SocketAddrV4;
use std::num::NonZeroU32;
use std::time::Duration;

use foca::{
    Config, Error, Foca, Identity, NoCustomBroadcast, Notification, PostcardCodec, Runtime, Timer,
};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};
use synod_core::Instant;

use crate::node::{Host, Input, Node, SEED, Setup, address_of, index_of};

struct FocaNode {
    foca: Foca<Id, PostcardCodec, SmallRng, NoCustomBroadcast>,
    timers: Timers,
}

type Timers = BinaryHeap<Reverse<(Instant, Timer<Id>)>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    address: SocketAddrV4,
    generation: u16,
}

struct Outputs<'a> {
    now: Instant,
    timers: &'a mut Timers,
    host: &'a mut dyn Host,
}

pub(crate) fn create(setup: Setup) -> Box<dyn Node> {
    let size = NonZeroU32::new(setup.cluster_size as u32).expect("a cluster has nodes");
    let rng = SmallRng::seed_from_u64(setup.random);
    Box::new(FocaNode {
        foca: Foca::new(
            Id::first(setup.index),
            Config::new_lan(size),
            rng,
            PostcardCodec,
        ),
        timers: Timers::new(),
    })
}

impl Node for FocaNode {
    fn handle(&mut self, now: Instant, input: &Input, host: &mut dyn Host) {
        let timers = &mut self.timers;
        let outputs = Outputs { now, timers, host };
        let result = match input {
            Input::Start if *self.foca.identity() == Id::first(SEED) => Ok(()),
            Input::Start => self.foca.announce(Id::first(SEED), outputs),
            Input::Packet { bytes, .. } => self.foca.handle_data(bytes, outputs),
            Input::Tick => {
                let Reverse((_, timer)) = outputs.timers.pop().expect("a tick has a deadline");
                self.foca.handle_timer(timer, outputs)
            }
        };
        match result {
            // A node that has changed its identity gets packets from or for the earlier one.
            Ok(()) | Err(Error::DataFromOurselves | Error::IndirectForOurselves) => {}
            Err(error) => panic!("the bench uses foca wrongly: {error}"),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((at, _))| *at)
    }
}

impl Id {
    fn first(index: usize) -> Self {
        Self {
            address: address_of(index),
            generation: 0,
        }
    }
}

impl Identity for Id {
    type Addr = SocketAddrV4;

    fn renew(&self) -> Option<Self> {
        Some(Self {
            address: self.address,
            generation: self.generation.checked_add(1)?,
        })
    }

    fn addr(&self) -> SocketAddrV4 {
        self.address
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.generation > other.generation
    }
}

impl Runtime<Id> for Outputs<'_> {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        match notification {
            Notification::MemberUp(id) => self.host.report(index_of(id.address), true),
            Notification::MemberDown(id) => self.host.report(index_of(id.address), false),
            _ => {}
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.host.send(index_of(to.address), data);
    }

    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.timers.push(Reverse((self.now + after, timer)));
    }
}

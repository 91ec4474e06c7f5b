//! The interface through which the cluster drives a node of either library.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use bytes::Bytes;
use synod_core::Instant;

/// The node that all others are given as their seed.
pub(crate) const SEED: usize = 0;

const FIRST_ADDRESS: u32 = Ipv4Addr::new(10, 0, 0, 1).to_bits();

/// A member of a cluster. Equal inputs give equal outputs.
pub(crate) trait Node {
    fn handle(&mut self, now: Instant, input: &Input, host: &mut dyn Host);

    fn deadline(&self) -> Option<Instant>;
}

/// Creates a node. Its first input is [`Input::Start`].
pub(crate) type Create = fn(Setup) -> Box<dyn Node>;

#[derive(Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) index: usize,
    pub(crate) cluster_size: usize,
    pub(crate) random: u64,
    pub(crate) now: Instant,
}

pub(crate) enum Input {
    Start,
    Packet { from: usize, bytes: Bytes },
    Tick,
}

/// The receiver of a node's outputs.
pub(crate) trait Host {
    fn send(&mut self, to: usize, bytes: &[u8]);

    fn report(&mut self, member: usize, is_up: bool);
}

pub(crate) fn address_of(index: usize) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::from_bits(FIRST_ADDRESS + index as u32), 7946)
}

pub(crate) fn index_of(address: impl Into<SocketAddr>) -> usize {
    match address.into() {
        SocketAddr::V4(address) => (address.ip().to_bits() - FIRST_ADDRESS) as usize,
        SocketAddr::V6(address) => panic!("no node has the address {address}"),
    }
}

//! The addresses at which a node looks for parts of the cluster that it does not list.

use alloc::vec::Vec;
use core::net::SocketAddr;

use synod_core::machine::Rng;

use super::table::Table;
use crate::codec::destination;

const SEEDS: usize = 64;
const LOST: usize = 256;

/// The most seeds, and the most lost addresses, that a node without members tries at once.
const BURST: usize = 8;

/// The seeds, and the addresses of members that went down.
///
/// An address does not expire, so a partition of any length heals. Only later addresses evict it.
#[derive(Clone, Default, Debug)]
pub(super) struct Contacts {
    seeds: Vec<SocketAddr>,
    lost: Vec<SocketAddr>,
}

impl Contacts {
    /// Replaces the seeds. Of a long list, each node keeps a random part.
    pub(super) fn set_seeds(&mut self, seeds: &[SocketAddr], rng: &mut Rng) {
        self.seeds = seeds.iter().copied().filter_map(destination).collect();
        rng.shuffle(&mut self.seeds);
        self.seeds.truncate(SEEDS);
    }

    pub(super) fn lose(&mut self, address: SocketAddr) {
        self.lost.retain(|lost| *lost != address);
        self.lost.insert(0, address);
        self.lost.truncate(LOST);
    }

    /// Returns the addresses to try now.
    pub(super) fn pick(&self, own: SocketAddr, table: &Table, rng: &mut Rng) -> Vec<SocketAddr> {
        let mut picked = Vec::new();
        for mut addresses in [self.seeds.clone(), self.lost.clone()] {
            addresses.retain(|address| *address != own && table.at(*address).is_none());
            if table.is_empty() {
                rng.shuffle(&mut addresses);
                picked.extend(addresses.iter().take(BURST));
            } else {
                // In a large cluster most nodes skip their turn, so that one absent address gets
                // about eight packets in a round and not one from every member.
                let choices = addresses.len().max(table.len() / 8);
                picked.extend(addresses.get(rng.below(choices as u64) as usize));
            }
        }
        picked
    }
}

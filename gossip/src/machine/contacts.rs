//! The addresses at which a node looks for parts of the cluster that it does not list.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use synod_core::machine::Rng;

use super::table::Table;
use crate::codec::is_destination;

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
    lost: VecDeque<SocketAddr>,
}

impl Contacts {
    /// Replaces the seeds. Of a long list, each node keeps a random part.
    pub(super) fn set_seeds(&mut self, mut seeds: Vec<SocketAddr>, own: SocketAddr, rng: &mut Rng) {
        seeds.retain(|seed| *seed != own && is_destination(*seed));
        rng.shuffle(&mut seeds);
        seeds.truncate(SEEDS);
        self.seeds = seeds;
    }

    pub(super) fn lose(&mut self, address: SocketAddr) {
        if self.lost.len() == LOST {
            self.lost.pop_front();
        }
        self.lost.push_back(address);
    }

    pub(super) fn regain(&mut self, address: SocketAddr) {
        self.lost.retain(|lost| *lost != address);
    }

    /// Returns the addresses to try now.
    pub(super) fn pick(&self, table: &Table, rng: &mut Rng) -> Vec<SocketAddr> {
        let mut seeds = self.seeds.clone();
        seeds.retain(|seed| table.at(*seed).is_none());
        let mut picked = Vec::new();
        for mut addresses in [seeds, self.lost.clone().into()] {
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

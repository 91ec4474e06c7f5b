//! Machines, and the network between them.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::machine::LinkId;

use super::disk::Drive;
use super::kernel::Pid;
use super::process::Process;
use super::schedule::{Naming, Script};
use crate::membership::{Bug, Setup};
use crate::release::Release;

/// The list `peers`. A node has the name that [`name`] gives to its number.
pub(super) type List = BTreeMap<u64, String>;

#[derive(Default)]
pub(super) struct Site {
    pub(super) hosts: Vec<Host>,
    /// The pairs of hosts between which no packet passes, in either order.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// The links whose bytes a firewall drops.
    pub(super) silent: BTreeSet<LinkId>,
    pub(super) look_ups_fail: bool,
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) number: u64,
    pub(super) list: List,
    /// Whether the node is told to join, or to wait for an operator.
    pub(super) never_founds: bool,
    pub(super) drive: Drive,
    pub(super) process: Option<Process>,
    pub(super) is_paused: bool,
    /// The faults that recur until they are mended.
    pub(super) loops: bool,
    pub(super) stalls: bool,
    /// The reason why the last process has ended by itself.
    pub(super) last_words: Option<String>,
    /// The process whose volume was cloned for this host, until the operator retires one of them.
    pub(super) original: Option<Pid>,
    /// Whether a peer has had a link to this clone.
    pub(super) was_followed: bool,
    /// Whether the host and its volume are gone for good.
    pub(super) is_retired: bool,
}

impl Site {
    pub(super) fn in_service(&self) -> impl Iterator<Item = &Host> + Clone {
        self.hosts.iter().filter(|host| !host.is_retired)
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = &Process> + Clone {
        self.hosts.iter().filter_map(|host| host.process.as_ref())
    }

    pub(super) fn on(&self, host: usize) -> Option<&Process> {
        self.hosts[host].process.as_ref()
    }

    pub(super) fn process(&self, pid: Pid) -> Option<&Process> {
        self.on(pid.host).filter(|it| it.pid == pid)
    }

    pub(super) fn listener(&self, address: &str) -> Option<&Process> {
        self.processes()
            .find(|it| self.hosts[it.pid.host].address() == address)
    }

    /// Returns the leader with the latest term.
    pub(super) fn leader(&self) -> Option<&Process> {
        let leaders = self
            .processes()
            .filter(|it| it.leads && !self.hosts[it.pid.host].is_paused);
        leaders.max_by_key(|it| it.status().map(|status| status.term))
    }

    /// Returns whether the survivor of a recovery still changes the members.
    pub(super) fn is_regrowing(&self) -> bool {
        self.in_service().any(|it| it.drive.image.regrow.is_some())
    }

    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.contains(&(one, other)) || self.cuts.contains(&(other, one))
    }

    /// Returns whether a process would answer a ping from a host.
    pub(super) fn answers(&self, pid: Pid, from: usize) -> bool {
        self.process(pid).is_some()
            && !self.hosts[pid.host].is_paused
            && !self.is_cut(from, pid.host)
    }

    /// Returns a line for each host, as the evidence of a failure.
    pub(super) fn describe(&self) -> String {
        let lines = self.in_service().map(|host| {
            let Some(process) = &host.process else {
                return format!("\n  {} is down: {:?}", host.label(), host.last_words);
            };
            let log = process.status().map(|it| {
                let members = format!("voters {:?}, learners {:?}", it.voters, it.learners);
                format!(
                    "{} in term {}, at {} of {}, {members}",
                    it.role, it.term, it.applied, it.last
                )
            });
            let peers = process.peers.iter().map(|(peer, it)| {
                let state = if process.links.contains_key(peer) {
                    "has"
                } else {
                    "lacks"
                };
                format!("; {state} {peer}@{}", it.address)
            });
            let log = log.as_deref().unwrap_or("waits");
            format!(
                "\n  {} is {}: {log}{}",
                host.label(),
                process.id(),
                String::from_iter(peers)
            )
        });
        lines.collect()
    }
}

impl Host {
    pub(super) fn address(&self) -> &String {
        &self.list[&self.number]
    }

    pub(super) fn label(&self) -> String {
        format!("{}@{}", name(self.number), self.address())
    }

    pub(super) fn setup(&self, script: &Script) -> Setup {
        let list = self.list.clone().into_iter();
        let peers = BTreeMap::from_iter(list.map(|(number, address)| (name(number), address)));
        let is_guarded = self.never_founds && script.bug != Some(Bug::IgnoresJoin);
        // No operator founds a second time, so the two settings must have the same effect.
        let waits_for_init = is_guarded && script.seed.is_multiple_of(2);
        Setup {
            name: name(self.number),
            founders: peers.keys().cloned().collect(),
            peers,
            lists_all_nodes: false,
            weights: BTreeMap::new(),
            joins: is_guarded && !waits_for_init,
            waits_for_init,
            is_on_tcp: false,
            is_group: false,
            replaces_lost: script.naming == Naming::ReplaceLost,
            protocol: "simulated",
            release: Release::default(),
        }
    }
}

pub(super) fn name(number: u64) -> String {
    format!("kv-{number}")
}

//! Plans that are directed at certain faults.

use synod_core::NodeId;
use synod_core::machine::{Rng, mix};

use super::{DurationRange, Fault, Plan};

impl Plan {
    /// Makes `fault` half of all faults. Also reduces crashes, lost messages and clients, so that
    /// the cluster often has a leader for the fault to hit and the run is short.
    ///
    /// The subject's [`Budget`](super::Budget) must allow `fault`.
    pub fn focus_on(&mut self, fault: Fault) {
        if fault == Fault::Learner {
            self.add_spare_nodes();
        }
        let faults = &mut self.faults;
        faults.kinds.resize(2 * faults.kinds.len(), fault);
        faults.every = DurationRange::millis(20, 400);
        faults.election_crash_per_million /= 8;
        faults.promise_crash_per_million /= 8;
        for time in [&mut faults.outage, &mut faults.downtime] {
            time.high = time.high.min(1_000_000_000).max(time.low);
        }
        if self.network.ordered {
            // Each loss breaks a link.
            self.network.lost_per_million /= 20;
        }
        self.work.clients = self.work.clients.min(4);
        self.think = DurationRange::millis(5, 50);
        self.relieve();
    }

    /// Lets the voters of a replicated log change often, and lets up to three nodes lose their disks
    /// before, during and after the changes. An operator replaces these nodes; the run fails unless
    /// that succeeds.
    ///
    /// The founders, and all voters that may still decide, keep a majority of their disks.
    pub fn lose_disks_while_voters_change(&mut self) {
        let mut rng = Rng::new(mix(self.seed, 0x6c6f_7374));
        self.voters_change = true;
        self.lost_disks = 3;
        // In the other seeds, the losses that the cluster can spare are left for the changes.
        if rng.chance(400_000) {
            self.faults
                .kinds
                .extend(rng.pick(&[Fault::LostDisk, Fault::Rot]));
        }
        self.focus_on(Fault::Learner);
    }

    fn add_spare_nodes(&mut self) {
        let last = self.nodes.last().map_or(0, |id| id.0);
        let missing = (self.voters + 2).saturating_sub(self.nodes.len());
        self.nodes.extend((last + 1..).map(NodeId).take(missing));
    }
}

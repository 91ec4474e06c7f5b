//! The proposer's timers: repeated requests, new attempts and time-outs.

use synod_core::machine::Backoff;

use super::{Ballot, Duration, Finished, Key, Node, Proposer, Purpose, Refusal, Round, Stage, mix};

impl Proposer {
    pub(crate) fn tick(&mut self, node: &mut Node) {
        for key in self.slots.take_due(node.now) {
            for job in self.slots.take_expired(&key, node.now) {
                self.refuse(node, key.clone(), job, Refusal::TimedOut);
            }
            self.tick_round(node, key);
        }
    }

    fn tick_round(&mut self, node: &mut Node, key: Key) {
        let Some(round) = self.slots.take_round(&key) else {
            return;
        };
        if round.job.until.is_some_and(|until| until <= node.now) {
            return self.expire(node, key, round);
        }
        self.slots.wake_by(round.job.until);
        if round.due > node.now {
            return self.slots.keep(key, round);
        }
        match &round.stage {
            Stage::Backoff => self.begin(node, key, round.job, round.conflicts),
            Stage::Asking { .. } => self.slots.keep(key, round),
            Stage::Prepare(_) | Stage::Accept(_) if round.is_refused() => {
                self.conflict(node, key, round);
            }
            Stage::Prepare(_) | Stage::Accept(_) => {
                let due = node.now + node.config.timing.retry;
                self.slots.keep(key.clone(), Round { due, ..round });
                self.send_round(node, &key);
            }
        }
    }

    /// Handles the time-out of a job. If one of its proposals may still be chosen, the outcome is
    /// unknown. Otherwise the job can have no effect any more. In both cases its ballot is not used
    /// again.
    fn expire(&mut self, node: &mut Node, key: Key, mut round: Round) {
        round.doubt();
        #[cfg(feature = "planted")]
        if super::planted!(node, CacheKeptAfterUnknown)
            && let (Stage::Accept(proposal), Some(configuration)) =
                (&round.stage, node.configuration())
            && let Some(base) = proposal.base.clone()
        {
            let cache = super::Cache {
                next: round.ballot,
                state: base,
                ballot: round.ballot,
                asked: 0,
                promised: configuration.phases().phase1().all(),
            };
            self.caches.put(key.clone(), cache);
        }
        match (round.job.is_in_doubt(), &round.job.purpose) {
            (true, Purpose::Client { .. } | Purpose::Configure { .. }) => {
                self.give_up(node, key, round.job);
            }
            (true, Purpose::Rewrite | Purpose::Bury) | (false, _) => {
                self.refuse(node, key, round.job, Refusal::TimedOut);
            }
        }
    }

    /// Returns the delay after a conflict. It is random for each ballot, from a range that grows
    /// with the number of conflicts, so that one of several competing proposers succeeds.
    pub(super) fn backoff(node: &Node, ballot: Ballot, conflicts: u32) -> Duration {
        let timing = &node.config.timing;
        let draw = mix(node.config.seed, mix(ballot.round, u64::from(conflicts)));
        let backoff = Backoff::new(timing.backoff_min, timing.backoff_max);
        backoff.delay_from(timing.backoff_min, conflicts, draw)
    }

    /// Handles a change of the configuration. Answers in the old one do not count, and the caches'
    /// next ballots are promised by the wrong quorum.
    pub(crate) fn reconfigure(&mut self, node: &mut Node) {
        self.caches.clear();
        // Steps from the old configuration are refused when they are planned. The jobs of a rescan
        // end with it.
        for key in self.slots.restart(node.now) {
            if let Some(round) = self.slots.take_round(&key) {
                self.close(node, key, &round.job);
            }
        }
        self.finished
            .retain(|it| !matches!(it, Finished::Rewritten(_) | Finished::NotRewritten(_)));
        self.tick(node);
    }
}

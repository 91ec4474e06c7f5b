//! The settings of a node: a builder, and the checked result.

use alloc::vec::Vec;
use core::time::Duration;

use synod_core::NodeId;
use synod_core::replicated_log::LogLimits;
use synod_core::replication::{IdentitySource, ReplicaSettings};
use synod_quorum::PaxosQuorums;

use super::{ConfigError, Membership};

/// The checked settings of one node.
///
/// ```
/// use std::time::Duration;
/// use synod_core::NodeId;
/// use synod_paxos::log::Config;
///
/// let config = Config::builder(NodeId(1))
///     .voters([NodeId(1), NodeId(2), NodeId(3)])
///     .seed(42)
///     .election_round(Duration::from_millis(200))
///     .build()?;
/// # Ok::<(), synod_paxos::log::ConfigError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Config {
    /// The settings that all replicated logs have.
    pub(crate) replica: ReplicaSettings<Membership>,
    pub(crate) timing: Timing,
    pub(crate) forward: bool,
    pub(crate) fast: bool,
    pub(crate) quorum_reads: bool,
    pub(crate) lease: Option<LeaseTerms>,
    pub(crate) thrifty: bool,
    pub(crate) priority: u32,
    #[cfg(feature = "planted")]
    pub(crate) planted: Option<super::planted::Bug>,
}

/// The length of a leader lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LeaseTerms {
    /// How long a leader asks for, and the most that a voter grants.
    pub(crate) duration: Duration,
    /// The most that the clocks of two nodes drift apart in that time.
    pub(crate) max_drift: Duration,
}

/// The intervals and time-outs of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Timing {
    pub(crate) round: Duration,
    pub(crate) heartbeat: Duration,
    pub(crate) commit_delay: Duration,
}

impl Config {
    /// Returns a builder with the defaults, which are for a local network. Every limit is set.
    #[must_use]
    pub fn builder(id: NodeId) -> ConfigBuilder {
        ConfigBuilder {
            voters: Voters::Majority(Vec::new()),
            learners: Vec::new(),
            config: Self {
                replica: ReplicaSettings::new(id, Membership::unknown()),
                timing: Timing {
                    round: Duration::from_millis(100),
                    heartbeat: Duration::from_millis(50),
                    commit_delay: Duration::from_micros(500),
                },
                forward: true,
                fast: false,
                quorum_reads: false,
                lease: None,
                thrifty: false,
                priority: 0,
                #[cfg(feature = "planted")]
                planted: None,
            },
        }
    }

    /// Returns the node that these settings are for.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.replica.id
    }

    /// Returns the limits of the log.
    #[must_use]
    pub const fn limits(&self) -> &LogLimits {
        &self.replica.limits
    }
}

#[derive(Clone, Debug)]
enum Voters {
    Majority(Vec<NodeId>),
    Phases(PaxosQuorums),
}

/// A builder of a [`Config`].
#[derive(Clone, Debug)]
pub struct ConfigBuilder {
    voters: Voters,
    learners: Vec<NodeId>,
    config: Config,
}

impl ConfigBuilder {
    /// Sets the voters that found the cluster. A majority of them decides, once all of them have met. A node that joins a
    /// running cluster names no voters: it learns them from the log.
    #[must_use]
    pub fn voters(mut self, voters: impl IntoIterator<Item = NodeId>) -> Self {
        self.voters = Voters::Majority(voters.into_iter().collect());
        self
    }

    /// Sets the voters that found the cluster, with their quorum systems. Every quorum of phase 1 must intersect
    /// every quorum of phase 2, which `PaxosQuorums` ensures.
    #[must_use]
    pub fn quorums(mut self, phases: PaxosQuorums) -> Self {
        self.voters = Voters::Phases(phases);
        self
    }

    /// Enables fast rounds (Lamport, *Fast Paxos*, 2006). The leader opens slots, and a command that is proposed on
    /// any voter is chosen two message delays later, if no other command takes the same slot. Set it on all nodes of
    /// a cluster. Default: classic rounds.
    ///
    /// Fast rounds need a fast quorum besides majorities: three quarters of the voters, rounded up.
    /// [`quorums`](Self::quorums) must contain their own. When fewer than a fast quorum answer, or too many commands
    /// collide, the leader returns to classic rounds for a while. So three voters have fast rounds only while all are
    /// up; four or five also while one is down.
    #[must_use]
    pub const fn fast_rounds(mut self) -> Self {
        self.config.fast = true;
        self
    }

    /// Sets the nodes that receive the log from the start and do not vote.
    #[must_use]
    pub fn learners(mut self, learners: impl IntoIterator<Item = NodeId>) -> Self {
        self.learners = learners.into_iter().collect();
        self
    }

    /// Returns whether `voters`, `quorums` or `learners` are set. For `synod`.
    #[doc(hidden)]
    #[must_use]
    pub fn has_members(&self) -> bool {
        !matches!(&self.voters, Voters::Majority(own) if own.is_empty())
            || !self.learners.is_empty()
    }

    /// Varies the time-outs, together with the node's id. Identities do not depend on it, unless
    /// [`identities`](Self::identities) says so. Default: 0.
    #[must_use]
    pub const fn seed(mut self, seed: u64) -> Self {
        self.config.replica.seed = seed;
        self
    }

    /// Sets the source of the identities of this node's storage and of its starts. Default: the operating system.
    #[must_use]
    pub const fn identities(mut self, source: IdentitySource) -> Self {
        self.config.replica.identities = source;
        self
    }

    /// Lets a quorum found the cluster while other voters have never started. One lost disk can then lose acknowledged
    /// writes, until those voters have met all others. Default: a new cluster waits for all voters.
    #[must_use]
    pub const fn allow_partial_founding(mut self, allow: bool) -> Self {
        self.config.replica.allows_partial_founding = allow;
        self
    }

    /// Sets the length of an election round. A leader stays through a stall of three rounds. A
    /// failed one is replaced within four rounds, or at once if it refuses new links and opens none
    /// itself. Where a round trip takes more than a third of a round, a node waits three rounds
    /// longer. Each round is up to a quarter longer than this value. Default: 100 ms.
    #[must_use]
    pub const fn election_round(mut self, round: Duration) -> Self {
        self.config.timing.round = round;
        self
    }

    /// Sets how often an idle leader sends heartbeats. Default: 50 ms.
    #[must_use]
    pub const fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.config.timing.heartbeat = interval;
        self.config.replica.load_retry = interval;
        self
    }

    /// Sets how long the leader waits for new entries, which carry the news of a commit to the followers, before it
    /// sends that news in a message of its own. In a classic round, a follower that has forwarded the command is told at
    /// once. Default: 500 µs.
    #[must_use]
    pub const fn commit_delay(mut self, delay: Duration) -> Self {
        self.config.timing.commit_delay = delay;
        self
    }

    /// Sets how long a node waits for the outcome of a request: for the leader's answer to a forwarded request, for
    /// the index of a read to be committed, and for a leader that decides about older proposals. Then the node
    /// refuses reads with [`Refusal::TimedOut`](synod_core::Refusal::TimedOut), and reports proposals as unknown.
    /// Default: 2 s.
    #[must_use]
    pub const fn request_timeout(mut self, timeout: Duration) -> Self {
        self.config.replica.request_timeout = timeout;
        self
    }

    /// Sets whether a follower forwards proposals to the leader (default), or refuses them and names the leader.
    #[must_use]
    pub const fn forward_proposals(mut self, forward: bool) -> Self {
        self.config.forward = forward;
        self
    }

    /// Sets whether a linearizable read on a node that does not lead asks the voters instead of the leader (Paxos
    /// quorum reads; Charapko et al., 2019). Such reads take load off the leader and work without one, but may have
    /// to wait for writes under way. Nodes of a cluster may have different values. Default: no.
    #[must_use]
    pub const fn quorum_reads(mut self, quorum_reads: bool) -> Self {
        self.config.quorum_reads = quorum_reads;
        self
    }

    /// Lets the leader answer reads at [`ReadLevel::Lease`](synod_core::ReadLevel::Lease) by itself, while it holds a
    /// lease of `duration`. `max_drift` is the most that the clocks of two nodes may drift apart in that time; the
    /// leader stops so much earlier. A leader without a lease treats these reads as linearizable ones. Default: none;
    /// such reads are refused as not supported.
    ///
    /// Reads are linearizable as long as clocks keep to `max_drift`. A clock that stops while other clocks run breaks
    /// that, as in a paused virtual machine. On Linux, synod's clocks count a suspension.
    ///
    /// Set the same values on all nodes. Each node asks for and grants no more than its own. A failed leader is
    /// replaced within `duration` and four election rounds, and a node that restarts takes part in no election for
    /// `duration`. So before you shorten or remove the lease, keep each node down for the old `duration`.
    #[must_use]
    pub const fn leader_lease(mut self, duration: Duration, max_drift: Duration) -> Self {
        self.config.lease = Some(LeaseTerms {
            duration,
            max_drift,
        });
        self
    }

    /// Sets whether a leader sends entries to one quorum of phase 2 first. The other members receive them when they
    /// are chosen: with the next heartbeat, earlier if many gather, and at once if a client waits there for a
    /// forwarded request. Default: no.
    ///
    /// This saves messages and bytes. The other members, and reads on them, lag by up to a `heartbeat_interval`. If a
    /// member of the quorum fails, entries wait for up to an `election_round` and a heartbeat until another member
    /// replaces it.
    #[must_use]
    pub const fn thrifty(mut self, thrifty: bool) -> Self {
        self.config.thrifty = thrifty;
        self
    }

    /// Sets the priority of this node as a leader. Without a leader, a voter lets voters of higher priority that it
    /// hears take over first, for one election round. A leader hands over to the voter of the highest priority above
    /// its own that follows it and holds all chosen entries, after it has led for some rounds. Default: 0 on all
    /// nodes.
    #[must_use]
    pub const fn priority(mut self, priority: u32) -> Self {
        self.config.priority = priority;
        self
    }

    /// Sets the limits on memory, messages and requests.
    #[must_use]
    pub const fn limits(mut self, limits: LogLimits) -> Self {
        self.config.replica.limits = limits;
        self
    }

    /// Plants a classic bug, so that a checker can prove that it would find it.
    #[cfg(feature = "planted")]
    #[must_use]
    pub const fn danger_plant(mut self, bug: super::planted::Bug) -> Self {
        self.config.planted = Some(bug);
        self
    }

    /// Checks the settings.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] for the first rule that is broken.
    pub fn build(self) -> Result<Config, ConfigError> {
        let Self {
            voters,
            learners,
            mut config,
        } = self;
        config.check()?;
        let replica = &mut config.replica;
        let id = replica.id;
        replica.seed = replica.identities.timing_seed(replica.seed, id);
        let phases = match voters {
            Voters::Phases(phases) => Some(phases),
            Voters::Majority(voters) if voters.is_empty() && learners.is_empty() => None,
            Voters::Majority(voters) if config.fast => Some(Membership::fast(voters)?),
            Voters::Majority(voters) => Some(Membership::majority(voters)?),
        };
        if config.fast
            && phases
                .as_ref()
                .is_some_and(|phases| phases.fast().is_none())
        {
            return Err(ConfigError::NoFastQuorums);
        }
        if let Some(phases) = phases {
            replica.founding = Membership::founding(phases, learners)?;
            if !replica.founding.contains(id) {
                return Err(ConfigError::NotAMember { node: id });
            }
        }
        Ok(config)
    }

    /// Checks the settings for a model checker: time stands still, and each tick ends an election round, sends a
    /// heartbeat, and announces commits.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] as [`build`](Self::build).
    pub fn for_exploration(self) -> Result<Config, ConfigError> {
        let mut config = self.build()?;
        config.replica.identities = IdentitySource::Silent;
        config.replica.load_retry = Duration::ZERO;
        config.timing.round = Duration::ZERO;
        config.timing.heartbeat = Duration::ZERO;
        config.timing.commit_delay = Duration::ZERO;
        Ok(config)
    }
}

impl Config {
    /// Returns how late a heartbeat may be because of entries that were sent earlier.
    pub(crate) fn heartbeat_delay(&self) -> Duration {
        self.timing.round / 4
    }

    /// The longest lease: after a leader has failed, the cluster may have no leader for so long.
    const MAX_LEASE: Duration = Duration::from_secs(3600);

    fn check(&self) -> Result<(), ConfigError> {
        let Timing {
            round, heartbeat, ..
        } = self.timing;
        if round < heartbeat || heartbeat.is_zero() {
            return Err(ConfigError::HeartbeatTooSlow { round, heartbeat });
        }
        if let Some(LeaseTerms {
            duration: lease,
            max_drift,
        }) = self.lease
        {
            let least = max_drift.saturating_add(heartbeat);
            if max_drift.is_zero() || lease <= least || lease > Self::MAX_LEASE {
                return Err(ConfigError::Lease {
                    lease,
                    max_drift,
                    heartbeat,
                    longest: Self::MAX_LEASE,
                });
            }
        }
        Ok(self.replica.limits.check()?)
    }
}

//! The meaning of each message, by epoch, ballot and role.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::{Ticket, TicketRange};
use synod_core::replicated_log::{Entries, SnapshotId};
// `Identified` provides `abstains`, `identity_mut` and `on_stranger`. `ServingNode` provides
// `refuse_read`. `StandingNode` provides `note_acknowledged`.
use synod_core::replication::{
    ForwardOutcome, ForwardRefusal, Identified as _, LocalLog as _, Round, ServingNode as _,
    StandingNode as _,
};
use synod_core::{LogIndex, NodeId};

use super::{MultiPaxos, Role};
use crate::Ballot;
use crate::log::catch_up::on_snapshot_chunk;
use crate::log::elect::Answer;
use crate::log::forward::on_proposed;
use crate::log::message::{Accept, Content, SlotRange, SnapshotChunk};
use crate::log::peer::LARGE;
use crate::log::planted::planted;
use crate::log::voter::{count_votes, on_offer};
use crate::log::{Epoch, SlotSet, Votes, fetch, quorum_read};

impl MultiPaxos {
    /// Handles a message that counts in this epoch.
    #[inline(never)]
    pub(super) fn on_message(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        epoch: Epoch,
        content: Content,
    ) {
        let node = &mut self.node;
        match content {
            Content::HeartbeatRequest { round } => {
                if node.is_voter() {
                    self.election.on_ask(node, from, round);
                }
            }
            Content::HeartbeatReply {
                round,
                stands,
                follows,
                content,
                priority,
            } => {
                if node.is_voter() {
                    let answer = Answer {
                        from,
                        ballot: stands,
                        follows,
                        content,
                        priority,
                    };
                    self.election.on_answer(node, round, answer);
                } else {
                    self.removal.on_beat(node, from);
                }
            }
            Content::TakeOver => {
                // A leader that is not a member of the next epoch hands over, too. That epoch has no leader yet.
                let leads = node.replica.leader.is_none_or(|leader| leader == from);
                if leads && ballot.proposer == from && ballot == node.promised {
                    self.take_over("its leader asked it to");
                } else {
                    node.replica.drop_message();
                }
            }
            Content::Prepare { after } => self.on_prepare(from, ballot, after),
            Content::Promise(range) => self.on_promise(from, ballot, &range),
            Content::Nack => self.on_nack(from, ballot),
            Content::Accept(accept) => self.on_accept(from, ballot, accept),
            Content::Accepted { held, round } => self.on_accepted(from, ballot, &held, round),
            Content::Fetch {
                after,
                through,
                votes,
                staged,
            } => self.on_fetch((from, ballot), (after, through), votes, staged),
            Content::Fetched(range) => self.on_range(from, (ballot, epoch), &range),
            Content::Snapshot(chunk) => self.on_chunk(from, *chunk),
            Content::Propose {
                life,
                first,
                commands,
            } => self.on_propose((from, ballot), life, first, commands),
            Content::ProposeReply {
                life,
                first,
                count,
                outcome,
            } if life == node.life => {
                let tickets = TicketRange { first, count };
                on_proposed(node, ballot, tickets, outcome);
            }
            Content::ReadIndex { life, ticket } => self.on_read(from, life, ticket),
            Content::ReadIndexReply {
                life,
                ticket,
                index,
            } if life == node.life => node.replica.on_read_at(ticket, index),
            Content::Offer(entries) => self.on_offer(from, ballot, &entries),
            Content::FastVotes(votes) => self.on_voted(from, ballot, &votes),
            Content::QuorumRead { life, round } => quorum_read::on_request(node, from, life, round),
            Content::QuorumReadReply {
                life,
                round,
                last,
                chosen,
            } if life == node.life => {
                self.quorum_reads.on_answer(node, from, round, last, chosen);
            }
            Content::LeaseRequest { round, nanos } => {
                let follows = self.election.follows;
                self.leases
                    .on_request(node, (from, ballot), follows, round, nanos);
            }
            Content::LeaseGranted { round, nanos } => match &mut self.role {
                Role::Leader(leader) if ballot == leader.ballot => {
                    leader.lease.on_granted(node, from, round, nanos);
                }
                Role::Leader(_) | Role::Follower(_) | Role::Candidate(_) => {
                    node.replica.drop_message()
                }
            },
            Content::Fill { through } => match &mut self.role {
                Role::Leader(leader) if node.membership().contains(from) => {
                    leader.fill(node, through);
                }
                Role::Leader(_) | Role::Follower(_) | Role::Candidate(_) => {
                    node.replica.drop_message()
                }
            },
            // These answer an earlier start of this machine.
            Content::ProposeReply { .. }
            | Content::ReadIndexReply { .. }
            | Content::QuorumReadReply { .. } => node.replica.drop_message(),
            Content::WrongStorage { known } => {
                if !node.on_stranger(from, known) {
                    node.replica.drop_message();
                }
            }
        }
    }

    /// Forgets the acknowledgements of a peer that has another storage, or an older copy.
    ///
    /// The leader would otherwise go on counting votes that the peer no longer has.
    #[inline]
    pub(super) fn restart_replaced_peer(&mut self) {
        if let Some(peer) = self.node.identity_mut().take_replaced()
            && let Role::Leader(leader) = &mut self.role
        {
            leader.restart_peer(&self.node, peer);
        }
    }

    /// Promises a ballot, and answers with a first range of votes (phase 1b).
    fn on_prepare(&mut self, from: NodeId, ballot: Ballot, after: LogIndex) {
        #[cfg(feature = "planted")]
        self.take_back(ballot);
        let node = &mut self.node;
        let between_voters = node.is_voter() && node.membership().is_voter(from);
        if ballot.proposer != from || !between_voters || node.abstains() {
            return node.replica.drop_message();
        }
        if ballot < node.promised {
            return node.refuse(from);
        }
        if self.leases.exclude(node, from) {
            // Another node holds a lease. The candidate asks again in each election round.
            self.election.on_excluded_prepare();
            return node.replica.drop_message();
        }
        if ballot == node.promised && !node.promise_durable {
            // The candidate has repeated its request while the first answer waits for the disk. One answer is enough:
            // with one for each election round, answers would gather while the disk hangs. If the first one is lost
            // with its link, a later request finds the promise durable.
            return;
        }
        let is_repeated = ballot == node.promised;
        if !is_repeated {
            self.follow(ballot, "has promised a higher ballot");
        }
        let node = &mut self.node;
        // A copy from before this candidacy must not use the same ballot again.
        node.note_acknowledged(from, LogIndex::START);
        let here = after >= node.replica.log.compacted();
        let mut range = here
            .then(|| fetch::range(node, (after, None), true).ok())
            .flatten();
        if let Some(SlotRange { runs, .. }) = &range
            && runs.iter().map(Entries::weight).sum::<usize>() > LARGE
        {
            // This node's next questions wait for its votes.
            self.election.delay(from);
            if is_repeated {
                // The votes are probably on their way, and a copy would delay all acknowledgements.
                range = None;
            }
        }
        let range = range.unwrap_or_else(|| {
            // The candidate learns that there is more, and asks for the votes that it lacks, or for
            // the snapshot.
            fetch::answer(node, after, after, Vec::new())
        });
        let range = if planted!(node, VoteWithoutBallot) {
            fetch::restamp(range, ballot)
        } else {
            range
        };
        // This answer waits until the promise is durable: a node that forgot the promise would accept in a lower
        // ballot.
        node.send(from, Content::Promise(range));
    }

    /// Counts a promise.
    fn on_promise(&mut self, from: NodeId, ballot: Ballot, range: &SlotRange) {
        match &mut self.role {
            Role::Candidate(candidate) if ballot == candidate.ballot => {
                candidate.on_promise(&mut self.node, from, range);
                self.lead_if_done();
            }
            Role::Candidate(_) | Role::Leader(_) | Role::Follower(_) => {
                self.node.replica.drop_message()
            }
        }
    }

    /// Counts the answer of a node that has promised a higher ballot.
    fn on_nack(&mut self, from: NodeId, ballot: Ballot) {
        // No ballot is left above the last round.
        if ballot <= self.node.promised || ballot.round >= Ballot::LAST_ROUND {
            return self.node.replica.drop_message();
        }
        self.election.outbid(ballot);
        let membership = self.node.membership();
        if membership.contains(from) && !membership.is_voter(from) {
            self.election.on_learner_nack();
        }
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.on_nack(from)
        {
            self.become_follower(None, "others have promised a higher ballot");
        }
    }

    /// Accepts entries of a leader (phase 2b).
    #[inline(always)]
    pub(super) fn on_accept(&mut self, from: NodeId, ballot: Ballot, accept: Accept) {
        #[cfg(feature = "planted")]
        self.take_back(ballot);
        if ballot.proposer != from || from == self.node.id() {
            return self.node.replica.drop_message();
        }
        if ballot < self.node.promised {
            return self.node.refuse(from);
        }
        if ballot > self.node.promised {
            // A node that accepts in a ballot also promises it.
            #[cfg(feature = "planted")]
            let before = self.node.promised;
            self.follow(ballot, "heard of the leader of a higher ballot");
            #[cfg(feature = "planted")]
            if planted!(self.node, AcceptKeepsPromise) {
                self.node.unasked = Some(before);
            }
        }
        if self.node.replica.leader != Some(from) {
            self.become_follower(Some(from), "heard of the leader");
        }
        match &mut self.role {
            Role::Follower(follower) => follower.on_accept(&mut self.node, from, accept),
            Role::Candidate(_) | Role::Leader(_) => self.node.replica.drop_message(),
        }
    }

    /// Counts the votes of a follower.
    #[inline]
    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        held: &SlotSet,
        round: Round,
    ) {
        match &mut self.role {
            Role::Leader(leader) if ballot == leader.ballot => {
                // If the peer returns without these votes, this record shows it to be an older
                // copy.
                self.node.note_acknowledged(from, held.through());
                if leader.on_accepted(&mut self.node, from, held, round) {
                    self.election.delay(from);
                }
            }
            Role::Leader(_) | Role::Follower(_) | Role::Candidate(_) => {
                self.node.replica.drop_message()
            }
        }
    }

    /// Handles values that a member offers in slots of the promised ballot.
    fn on_offer(&mut self, from: NodeId, ballot: Ballot, entries: &Entries) {
        let node = &mut self.node;
        if ballot != node.promised || !node.membership().contains(from) {
            return node.replica.drop_message();
        }
        match &mut self.role {
            Role::Leader(leader) => leader.on_offer(node, from, entries),
            Role::Follower(_) => on_offer(node, from, entries),
            Role::Candidate(_) => node.replica.drop_message(),
        }
    }

    /// Counts votes of a peer in the fast ballot of the promised leadership.
    fn on_voted(&mut self, from: NodeId, ballot: Ballot, votes: &[Votes]) {
        let node = &mut self.node;
        if ballot != node.promised || !node.membership().is_voter(from) {
            return node.replica.drop_message();
        }
        self.count_votes(from, votes);
    }

    /// Counts durable votes in the fast ballot, of a peer or of this node.
    pub(super) fn count_votes(&mut self, voter: NodeId, votes: &[Votes]) {
        let news = count_votes(&mut self.node, voter, votes);
        if let Role::Leader(leader) = &mut self.role {
            leader.on_votes(&mut self.node, &news);
        }
        self.node.replica.pipeline.mark_work();
    }

    /// Takes back a promise that this node has made only by accepting: a planted bug.
    #[cfg(feature = "planted")]
    fn take_back(&mut self, ballot: Ballot) {
        let node = &mut self.node;
        let before = node.unasked.filter(|before| *before <= ballot);
        if let Some(before) = before.filter(|_| ballot < node.promised) {
            node.unasked = None;
            node.promised = before;
            node.replica.leader = None;
            node.begin_ballot();
        }
    }

    /// Answers a request for entries.
    fn on_fetch(
        &mut self,
        (from, ballot): (NodeId, Ballot),
        range: (LogIndex, Option<LogIndex>),
        votes: bool,
        staged: Option<(SnapshotId, u64)>,
    ) {
        let node = &mut self.node;
        if votes && ballot != node.promised {
            if ballot < node.promised {
                node.refuse(from);
            }
            return;
        }
        self.server.serve(node, from, range, votes, staged);
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.awaits(from)
        {
            // The peer may be entering this epoch. The repeated request arrives after the entries that it needs for
            // that.
            candidate.ask(node, from);
        }
    }

    /// Handles entries that this node has asked for.
    fn on_range(&mut self, from: NodeId, (ballot, epoch): (Ballot, Epoch), range: &SlotRange) {
        if let Role::Candidate(candidate) = &mut self.role {
            if ballot == candidate.ballot && epoch == self.node.epoch() {
                candidate.on_range(&mut self.node, from, range);
                self.lead_if_done();
            } else {
                self.node.replica.drop_message();
            }
            return;
        }
        // Entries that were chosen in a higher ballot than the promised one show that this ballot has begun.
        let chosen = range.runs.iter().filter(|run| run.first() <= range.chosen);
        if let Some(highest) = chosen
            .map(|run| Ballot::from(run.stamp()).as_classic())
            .max()
            && highest > self.node.promised
            && matches!(self.role, Role::Follower(_))
        {
            self.follow(highest, "has learned of a higher ballot");
        }
        match &mut self.role {
            Role::Follower(follower) => follower.on_range(&mut self.node, from, range),
            Role::Candidate(_) | Role::Leader(_) => self.node.replica.drop_message(),
        }
    }

    /// Handles a chunk of a snapshot.
    fn on_chunk(&mut self, from: NodeId, chunk: SnapshotChunk) {
        match &mut self.role {
            Role::Follower(follower) => follower.on_chunk(&mut self.node, from, chunk),
            Role::Candidate(candidate) => {
                let (index, before) = (chunk.meta.index(), self.node.replica.staged);
                on_snapshot_chunk(&mut self.node, from, chunk);
                // After a chunk that was dropped, the candidate does not ask again in this election round: while
                // another acceptor sends its snapshot, the same chunk would arrive again.
                let enters = self.node.epoch() != self.epoch;
                if !enters && (self.node.replica.staged != before || index <= self.node.chosen()) {
                    candidate.ask(&mut self.node, from);
                }
                self.lead_if_done();
            }
            Role::Leader(_) => self.node.replica.drop_message(),
        }
    }

    /// Handles commands that a follower has forwarded.
    fn on_propose(
        &mut self,
        (from, ballot): (NodeId, Ballot),
        life: u64,
        first: Ticket,
        commands: Vec<Bytes>,
    ) {
        let node = &mut self.node;
        let own = node.promised.proposer == node.id();
        let outcome = match &mut self.role {
            Role::Leader(leader) if ballot == leader.ballot => {
                return leader.on_propose(node, from, life, first, commands);
            }
            // This may be a copy of a message whose commands this node has proposed in an earlier ballot. To propose
            // them again would make second entries of them.
            Role::Leader(_) | Role::Follower(_) | Role::Candidate(_)
                if own || ballot < node.promised =>
            {
                ForwardOutcome::Unknown
            }
            Role::Leader(_) | Role::Follower(_) | Role::Candidate(_) => {
                ForwardOutcome::Refused(ForwardRefusal::NotLeader)
            }
        };
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        node.send(
            from,
            Content::ProposeReply {
                life,
                first,
                count,
                outcome,
            },
        );
    }

    /// Handles a read that a follower has forwarded.
    fn on_read(&mut self, from: NodeId, life: u64, ticket: Ticket) {
        match &mut self.role {
            Role::Leader(leader) => leader.on_read(&mut self.node, from, life, ticket),
            Role::Follower(_) | Role::Candidate(_) => {
                self.node
                    .refuse_read(from, life, ticket, ForwardRefusal::NotLeader);
            }
        }
    }
}

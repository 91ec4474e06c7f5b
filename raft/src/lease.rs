//! Leader leases (dissertation §6.4.1), as a follower grants them. The leader's side is `leader/lease.rs`.
//!
//! A follower that has granted a lease neither votes nor campaigns until the lease ends, counted from the *arrival* of
//! the request. The leader counts from the *sending*, less `max_drift`, so its time ends first. It holds the lease while
//! a replication quorum has granted it. That quorum intersects every election quorum, so no other node is elected.
//!
//! A grant is explicit, and not implied by a heartbeat. Without a grant, a follower votes before its time-out if its link
//! to the leader ends, if a peer has a later term, or after a restart.

use core::time::Duration;

use synod_core::Instant;

use crate::{Extension, Term};

/// The length of a lease, and how far two clocks may drift apart during it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LeaseTerms {
    pub(crate) duration: Duration,
    pub(crate) max_drift: Duration,
}

/// The leases that this node has granted. They outlast changes of its role and term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Grants {
    /// The term and the leader's time of the latest request or release. Messages may be late and repeated.
    latest: (Term, Instant),
    /// The end of the grants since the last release.
    until: Option<Instant>,
    /// The end of the grants from before this start. They were not written to disk, so no release can name them.
    forgotten_until: Instant,
}

impl Grants {
    pub(crate) const fn new(forgotten_until: Instant) -> Self {
        Self {
            latest: (Term::START, Instant::START),
            until: None,
            forgotten_until,
        }
    }

    /// Returns the time from which this node may vote and campaign.
    pub(crate) fn end(&self) -> Instant {
        self.forgotten_until
            .max(self.until.unwrap_or(Instant::START))
    }

    /// Grants a lease, unless its request is outdated. Returns whether it was granted.
    pub(crate) fn grant(&mut self, request: (Term, Instant), until: Instant) -> bool {
        let is_new = request > self.latest;
        if is_new {
            self.latest = request;
            self.until = self.until.max(Some(until));
        }
        is_new
    }

    /// Ends the grants, unless one was requested after `through`. The leases of earlier terms end as well: they had
    /// expired or were released when the releasing leader was elected.
    pub(crate) fn release(&mut self, through: (Term, Instant)) {
        if through >= self.latest {
            self.latest = through;
            self.until = None;
        }
    }

    /// Returns the latest release, if no grant has followed it.
    pub(crate) fn last_release(&self) -> Option<Extension> {
        let (term, through) = self.latest;
        (self.until.is_none() && term > Term::START).then_some(Extension::Release { term, through })
    }
}

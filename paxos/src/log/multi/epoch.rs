//! The audience of a message, by epoch (`stop.rs`).

use crate::log::message::Body;

/// The nodes for which a message has a meaning, by epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Audience {
    /// A request that only members of its epoch may answer. Others answer that the epoch has ended.
    MembersAsked,
    /// An answer or request that counts within its epoch alone.
    Members,
    /// Chosen entries, and requests of clients: they count in every epoch.
    Everyone,
}

impl Audience {
    /// Returns the audience of a message.
    pub(super) const fn of(body: &Body) -> Self {
        match body {
            // Voters of an epoch that has ended cannot tell what was chosen after it, so a quorum read asks members
            // of its own epoch.
            Body::Ask { .. }
            | Body::Prepare { .. }
            | Body::Accept(_)
            | Body::QuorumRead { .. }
            | Body::Fetch { votes: true, .. } => Self::MembersAsked,
            Body::Beat { .. }
            | Body::TakeOver
            | Body::Promise(_)
            | Body::Nack
            | Body::QuorumReadAt { .. }
            | Body::Lease { .. }
            | Body::Granted { .. }
            | Body::Offer(_)
            | Body::Voted(_)
            | Body::Accepted { .. } => Self::Members,
            // From another epoch, a node takes over only the chosen entries of a range.
            Body::Page(_)
            | Body::Piece(_)
            | Body::Fetch { votes: false, .. }
            | Body::Propose { .. }
            | Body::Proposed { .. }
            | Body::Read { .. }
            | Body::ReadAt { .. }
            | Body::Fill { .. }
            | Body::Stranger { .. } => Self::Everyone,
        }
    }
}

//! The audience of a message, by epoch (`stop.rs`).

use crate::log::message::Content;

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
    pub(super) const fn of(content: &Content) -> Self {
        match content {
            // Voters of an epoch that has ended cannot tell what was chosen after it, so a quorum read asks members
            // of its own epoch.
            Content::HeartbeatRequest { .. }
            | Content::Prepare { .. }
            | Content::Accept(_)
            | Content::QuorumRead { .. }
            | Content::Fetch { votes: true, .. } => Self::MembersAsked,
            Content::HeartbeatReply { .. }
            | Content::TakeOver
            | Content::Promise(_)
            | Content::Nack
            | Content::QuorumReadReply { .. }
            | Content::LeaseRequest { .. }
            | Content::LeaseGranted { .. }
            | Content::Offer(_)
            | Content::FastVotes(_)
            | Content::Accepted { .. } => Self::Members,
            // From another epoch, a node takes over only the chosen entries of a range.
            Content::Fetched(_)
            | Content::Snapshot(_)
            | Content::Fetch { votes: false, .. }
            | Content::Propose { .. }
            | Content::ProposeReply { .. }
            | Content::ReadIndex { .. }
            | Content::ReadIndexReply { .. }
            | Content::Fill { .. }
            | Content::WrongStorage { .. } => Self::Everyone,
        }
    }
}

//! The fixed limits. They are chosen so that an ack and two records always fit into one packet.

/// The longest packet. With the headers of UDP and IPv6 it has 1,280 bytes, which every IPv6 path
/// carries without fragments.
pub(crate) const PACKET_BYTES: usize = 1232;
pub(crate) const CLUSTER_BYTES: usize = 63;
pub(crate) const NAME_BYTES: usize = 128;
/// All tags of a member, with one separator after each key and each value.
pub(crate) const TAG_BYTES: usize = 384;
pub(crate) const BROADCAST_BYTES: usize = 512;

//! The rule by which a server notices that its directory runs among other addresses.
//!
//! Either the whole cluster has moved, or the directory is a copy for staging or for a drill. A
//! moved cluster needs only its new list. A copy must not call the cluster that it came from. So
//! the node forgets the stored addresses in both cases, and need not tell the two apart.

use std::net::SocketAddr;

/// What a node reports when it forgets the stored addresses.
pub const NOTICE: &str = "has only new addresses in its list, so it forgets the stored ones, as a \
    copy must; a member that has moved needs one present address of a peer";

/// Returns whether the `listed` addresses have changed since the `last` start, and have none of the
/// `known` ones. If the last list is not recorded, any listed address counts as a change.
#[must_use]
pub fn is_relocated(listed: &[String], last: Option<&[String]>, known: &[&String]) -> bool {
    // A node of any cluster may list itself as `0.0.0.0`, so that address shows nothing.
    let mut telling = listed.iter().filter(|it| !is_unspecified(it));
    let has_changed = match last {
        Some(last) => last != listed,
        None => telling.clone().next().is_some(),
    };
    has_changed && !telling.any(|it| known.contains(&it))
}

/// Returns whether an address has the host `0.0.0.0` or `[::]`.
#[must_use]
pub fn is_unspecified(address: &str) -> bool {
    let address = address.parse::<SocketAddr>();
    address.is_ok_and(|address| address.ip().is_unspecified())
}

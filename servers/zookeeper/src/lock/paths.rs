//! The paths of the nodes. Clients of all releases must agree on them.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use synod_lock::Token;
use synod_lock::protocol::{ClientId, Notice};

/// The parent of the locks.
pub(super) const LOCKS: &str = "/synod-lock/locks";

/// The characters of a name that a path has as `%XX`. With the dot, `..` is a name like any other.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Returns the path of a lock.
pub(super) fn lock(name: &str) -> String {
    format!("{LOCKS}/{}", utf8_percent_encode(name, ESCAPED))
}

/// Returns the name of the lock in a child of [`LOCKS`].
pub(super) fn parse_lock(child: &str) -> Option<Arc<str>> {
    Some(percent_decode_str(child).decode_utf8().ok()?.into())
}

/// Returns the path below which a client watches for its notices.
pub(super) fn inbox(client: ClientId) -> String {
    format!("/synod-lock/{client}")
}

/// Returns the path that spells a notice: the owner, and in a hand-over a dot and the token.
pub(super) fn notice(Notice { owner, granted }: Notice) -> String {
    let inbox = inbox(owner.client);
    match granted {
        Some(token) => format!("{inbox}/{owner}.{token}"),
        None => format!("{inbox}/{owner}"),
    }
}

/// Returns the notice that a path spells.
pub(super) fn parse_notice(path: &str) -> Option<Notice> {
    let (_inbox, name) = path.rsplit_once('/')?;
    let (owner, token) = name.split_once('.').unwrap_or((name, ""));
    Some(Notice {
        owner: owner.parse().ok()?,
        granted: token.parse().ok().map(Token),
    })
}

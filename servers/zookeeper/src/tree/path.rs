//! The rules for paths.

use crate::wire::ErrorCode;

/// The node that holds the members of the ensemble.
pub(crate) const CONFIG: &str = "/zookeeper/config";

/// The node below which the paths with a quota are repeated.
pub(super) const QUOTA: &str = "/zookeeper/quota";

/// The name of the node with the limits of a quota.
pub(super) const LIMITS: &str = "zookeeper_limits";

/// The name of the node with the usage of a quota.
pub(super) const STATS: &str = "zookeeper_stats";

/// The nodes that always exist, parents first.
pub(super) const BUILT_IN: [&str; 4] = ["/", "/zookeeper", CONFIG, QUOTA];

/// Returns the names on the way from the root to `path`, or `None` if the path is relative. As in
/// ZooKeeper, the empty path is another name of the root.
pub(super) fn names(path: &str) -> Option<impl Iterator<Item = &[u8]>> {
    let path = if path == "/" { "" } else { path };
    let mut names = path.as_bytes().split(|byte| *byte == b'/');
    names.next()?.is_empty().then_some(names)
}

/// Returns the path of the parent, which need not be valid. ZooKeeper looks for the parent before
/// it checks the whole path, so most invalid paths get `NoNode`.
pub(super) fn parent(path: &str) -> Result<&str, ErrorCode> {
    match path.rsplit_once('/') {
        Some(("", _)) if !path.contains('\0') => Ok("/"),
        Some((parent, _)) if !path.contains('\0') => Ok(parent),
        _ => Err(ErrorCode::BadArguments),
    }
}

/// Returns the text after the last slash.
pub(super) fn name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Returns whether the path is below `/zookeeper`, where neither quotas nor the digest apply.
pub(super) fn is_internal(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

/// Returns the path to which a quota applies, if `path` is the node `name` of that quota.
pub(super) fn quota_subject<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let subject = path.strip_prefix(QUOTA)?.strip_suffix(name)?;
    subject.strip_suffix('/').filter(|it| it.starts_with('/'))
}

pub(super) fn validate(path: &str) -> Result<(), ErrorCode> {
    match path.strip_prefix('/') {
        Some(names) if names.is_empty() || names.split('/').all(is_valid_name) => Ok(()),
        _ => Err(ErrorCode::BadArguments),
    }
}

pub(super) fn is_valid_name(name: &str) -> bool {
    // ZooKeeper checks UTF-16 and refuses surrogates, and with them all characters beyond U+FFFF.
    let is_allowed = |character| {
        character != '/'
            && matches!(character, ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{f900}'..='\u{ffef}')
    };
    !matches!(name, "" | "." | "..") && name.chars().all(is_allowed)
}

//! The kinds of errors. An error gets its kind where it is made, as a [`Failure`], so its text can
//! change freely. The module `wire::envelope` sends the kind to clients.

use std::borrow::Cow;
use std::error::Error;
use std::{fmt, io};

use synod_core::client::{ClientAnswer, Reason};
use synod_core::io::StorageError;
use synod_core::machine::labels::{FIRST_RANDOM, Labels};
use synod_core::replication::{STATE_MACHINE_RULE, STORAGE_ADVICE, STORAGE_RULE};
use synod_core::{NodeId, Refusal, StateMachineError};
use synod_node::NodeError;
use synod_node::backup::BackupError;

/// The reason why a member was not compared that a repetition may end. Peers compare this text.
pub(crate) const BUSY: &str = "it was catching up, or busy";

/// The reason why a regular comparison leaves out a member. Stored verdicts have this text.
pub(crate) const SPARED: &str = "it served the clients meanwhile";

pub(crate) const CORRECT_STORAGE: &str = "correct the path of the storage; if a node has once \
    started with a wrong one, also stop all nodes, and delete the files `own-storage` and \
    `members` in all their directories";

pub(crate) const EXISTING_DATA: Failure = FailureKind::ExistingData.constant(
    "the database has existing data with which the cluster did not begin; to import it, start all \
     founders of a new cluster on copies of it, or else move it away. If it is only a schema, say \
     so in `Durable::has_data`",
);

pub(crate) const LACKS_IMPORT: Failure = FailureKind::LostData.constant(
    "the database lacks the existing data that the cluster has imported; start on a copy of the \
     imported database, or replace the node",
);

pub(crate) const LACKS_DATABASE: Failure = FailureKind::LostData.constant(
    "the database is missing or outdated, and the data directory has no other copy of the state; \
     if the path of the database is wrong, correct it",
);

/// The cause of an error, where its variant does not tell it. The errors of starts, requests and
/// operators have a method `kind`, and that of a stopped server converts with `From`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum FailureKind {
    /// Another process has the data directory open.
    DirectoryLocked,
    /// Another process or member has the address.
    AddressInUse,
    /// The node lacks its data, or has an outdated copy. Correct the path, or replace the node.
    LostData,
    /// The node has data that is not imported, and keeps it.
    ExistingData,
    /// A replay gives old commands another effect. Start the earlier release.
    ChangedHistory,
    /// A disk has no room. Try again later.
    DiskFull,
    /// The node was removed, or is not added yet.
    NotAMember,
    /// A member cannot apply the command yet. Try again after the rollout.
    NeedsUpgrade,
    /// The client lacks a [right](crate::ServerBuilder::rights).
    PermissionDenied,
    /// The variant tells all that is known. Such an error may get a kind in a later release.
    Other,
    /// The cluster may lack writes that the client has seen. Only a new client works again.
    ClusterReplaced,
}

impl FailureKind {
    /// The kinds in the order of their codes. A new kind goes to the end, here and in the enum.
    pub(crate) const ALL: [Self; 11] = [
        Self::DirectoryLocked,
        Self::AddressInUse,
        Self::LostData,
        Self::ExistingData,
        Self::ChangedHistory,
        Self::DiskFull,
        Self::NotAMember,
        Self::NeedsUpgrade,
        Self::PermissionDenied,
        Self::Other,
        Self::ClusterReplaced,
    ];

    /// Returns an error of this kind.
    pub(crate) fn with(self, why: impl fmt::Display) -> Failure {
        let why = why.to_string().into();
        Failure { kind: self, why }
    }

    const fn constant(self, why: &'static str) -> Failure {
        let why = Cow::Borrowed(why);
        Failure { kind: self, why }
    }

    /// Returns the kind of a boxed error, by its type.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        if let Some(failure) = error.downcast_ref::<Failure>() {
            return failure.kind;
        }
        match error.downcast_ref() {
            Some(BackupError::Io { error, .. }) => error.into(),
            Some(BackupError::Storage(error)) => error.into(),
            Some(BackupError::StateMachine(error)) => Self::of_code(error.code),
            Some(_) | None => error
                .downcast_ref::<StorageError>()
                .map_or(Self::Other, Self::from),
        }
    }

    /// Returns the first of `kinds` that is not `Other`.
    pub(crate) fn first(kinds: impl IntoIterator<Item = Self>) -> Self {
        let known = kinds.into_iter().find(|it| *it != Self::Other);
        known.unwrap_or(Self::Other)
    }

    /// Returns the number of this kind in a frame, which is never 0.
    pub(crate) const fn code(self) -> u8 {
        self as u8 + 1
    }

    /// Returns `Other` for the code of a later release.
    pub(crate) fn of_code(code: u8) -> Self {
        let known = Self::ALL.into_iter().find(|it| it.code() == code);
        known.unwrap_or(Self::Other)
    }
}

impl From<&StorageError> for FailureKind {
    fn from(error: &StorageError) -> Self {
        match error {
            StorageError::Full { .. } => Self::DiskFull,
            StorageError::InUse { .. } => Self::DirectoryLocked,
            _ => Self::Other,
        }
    }
}

impl From<&NodeError> for FailureKind {
    fn from(error: &NodeError) -> Self {
        match error {
            NodeError::Storage(error) => error.into(),
            NodeError::FailStop(stop)
                if [STORAGE_RULE, STATE_MACHINE_RULE].contains(&stop.rule) =>
            {
                Self::LostData
            }
            NodeError::StateMachineAhead { .. } => Self::LostData,
            NodeError::Restore { error, .. } | NodeError::Batch(error) => Self::of_code(error.code),
            _ => Self::Other,
        }
    }
}

impl From<&io::Error> for FailureKind {
    fn from(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::AddrInUse => Self::AddressInUse,
            io::ErrorKind::StorageFull => Self::DiskFull,
            _ => Self::Other,
        }
    }
}

/// The text of an error, with its kind. A text alone converts to one of the kind `Other`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{why}")]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) why: Cow<'static, str>,
}

impl Failure {
    /// Returns the text and the [kind](FailureKind::of) of a boxed error.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        FailureKind::of(error).with(error)
    }

    /// Returns the text and the kind of a call's refusal.
    pub(crate) fn of_refusal(reason: &Reason) -> Self {
        // The node makes this refusal itself, and knows no kinds. A text of the application always
        // has a code.
        if reason.code == 0 && **reason == Refusal::StorageFull.to_string() {
            return FailureKind::DiskFull.with(reason);
        }
        FailureKind::of_code(reason.code).with(reason)
    }
}

impl From<Failure> for ClientAnswer {
    fn from(Failure { kind, why }: Failure) -> Self {
        let mut reason = Reason::from(why);
        reason.code = kind.code();
        Self::Refused(reason)
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        let kind = FailureKind::Other;
        let why = why.into();
        Self { kind, why }
    }
}

impl From<&str> for Failure {
    fn from(why: &str) -> Self {
        why.to_owned().into()
    }
}

impl From<Failure> for StateMachineError {
    fn from(Failure { kind, why }: Failure) -> Self {
        let mut error = Self::new(why);
        // Without a kind, it equals the error that an application makes of the same text.
        if kind != FailureKind::Other {
            error.code = kind.code();
        }
        error
    }
}

/// Escapes control characters, so that text from a node or a file cannot steer the terminal.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        if c.is_control() {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    out
}

/// Puts names in the place of the ids, `123` or `n123`, in a text that a server has sent or that a
/// variant holds.
///
/// A new message names its nodes with [`Labels`] instead. This function serves the texts of
/// senders that know no names, such as the evidence of a `FailStop`.
#[must_use]
pub fn name_nodes(text: &str, labels: &Labels) -> String {
    let is_gap = |c: char| !c.is_ascii_alphanumeric();
    let mut named = String::new();
    for piece in text.split_inclusive(is_gap) {
        let word = piece.trim_end_matches(is_gap);
        let id = word.strip_prefix('n').unwrap_or(word).parse().map(NodeId);
        // A text has other small numbers than ids.
        let id = id.ok().filter(|it| it.0 >= FIRST_RANDOM);
        // The sender may have put the id beside the name.
        let is_beside = |name| {
            [format!("{name}("), format!("{name} (node ")]
                .iter()
                .any(|it| named.ends_with(it))
        };
        match id.filter(|it| labels.name(*it).is_some_and(|name| !is_beside(name))) {
            Some(node) => named.extend([&labels.word(node), &piece[word.len()..]]),
            None => named += piece,
        }
    }
    named
}

/// Returns the evidence of a `FailStop` without its advice, if it is about a lost storage.
pub(crate) fn loss_in(evidence: &str) -> Option<&str> {
    evidence.strip_suffix(STORAGE_ADVICE)?.strip_suffix(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_that_peers_and_stored_verdicts_have_are_unchanged() {
        assert_eq!(BUSY, "it was catching up, or busy");
        assert_eq!(SPARED, "it served the clients meanwhile");
    }

    #[test]
    fn ids_become_names_that_are_one_printable_word() {
        let mut labels = Labels::default();
        let names = [
            (111_111_111, "a"),
            (222_222_222, "a"),
            (333_333_333, "b"),
            (444_444_444, "b \x1b"),
            (4, "c"),
        ];
        labels.update(names.map(|(id, name)| (NodeId(id), name.into())));
        let text = "n111111111, node 333333333: 4 of 3333333330 é 444444444, a (node 222222222)";
        let named = "a(111111111), node b: 4 of 3333333330 é 444444444, a (node 222222222)";
        assert_eq!(name_nodes(text, &labels), named);
        assert_eq!(name_nodes(named, &labels), named);
    }
}

//! The identity of a branch, as databases store it.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use core::fmt;
use core::str::FromStr;

use crate::error::InvalidSetting;
use crate::protocol::{InvalidId, TransactionId, unquoted};

/// Both names and their separator fit the 64 bytes of a branch qualifier.
const MAX_NAME_BYTES: usize = 31;

/// The identity of one party's work in a transaction, such as `synod-1f3a9c0b7d2e4f60-2-1-9c:orders/ledger`.
///
/// Its two parts have at most 64 bytes each, and only `a` to `z`, `0` to `9`, `-`, `_`, `.` and `/`. So they need no escaping
/// between quotes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Xid {
    pub(super) transaction: TransactionId,
    pub(super) manager: Arc<str>,
    pub(super) party: Arc<str>,
}

impl Xid {
    /// The format number for the interface of XA: the letters `synd`.
    pub const FORMAT_ID: u32 = 0x7379_6e64;

    /// Reads the parts that a database lists. Returns `None` for a foreign branch, which must never be touched.
    #[must_use]
    pub fn from_parts(global: &str, branch: &str) -> Option<Self> {
        let (manager, party) = branch.split_once('/')?;
        [manager, party].into_iter().try_for_each(check_name).ok()?;
        let xid = Self {
            transaction: global.strip_prefix("synod-")?.parse().ok()?,
            manager: manager.into(),
            party: party.into(),
        };
        (global.len() <= 64 && xid.global() == global).then_some(xid)
    }

    /// Returns the global transaction identifier.
    #[must_use]
    pub fn global(&self) -> String {
        format!("synod-{}", self.transaction)
    }

    /// Returns the branch qualifier: the names of the transaction manager and of the party.
    #[must_use]
    pub fn branch(&self) -> String {
        format!("{}/{}", self.manager, self.party)
    }

    /// Returns the transaction.
    #[must_use]
    pub const fn transaction(&self) -> TransactionId {
        self.transaction
    }

    /// Returns the name of the party.
    #[must_use]
    pub fn party(&self) -> &str {
        &self.party
    }
}

impl fmt::Display for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.global(), self.branch())
    }
}

impl fmt::Debug for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_string().fmt(f)
    }
}

impl FromStr for Xid {
    type Err = InvalidId;

    /// Reads the printed form, also with quotes or space around it.
    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let xid = unquoted(text)
            .split_once(':')
            .and_then(|(global, branch)| Self::from_parts(global, branch));
        let form = "a branch of synod, such as synod-1f3a9c0b7d2e4f60-2-1-9c:orders/ledger";
        xid.ok_or_else(|| InvalidId::new(text, form))
    }
}

pub(super) fn check_name(name: &str) -> Result<(), InvalidSetting> {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(InvalidSetting(format!(
            "the name {name:?} must have 1 to {MAX_NAME_BYTES} of a to z, 0 to 9, '-', '_' and '.'"
        )));
    }
    Ok(())
}

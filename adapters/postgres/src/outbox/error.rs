//! The errors of the outbox and the inbox.

use synod_commit::InvalidSetting;
use synod_commit::outbox::StoreError;

use crate::error::{Advice, LOCK_NOT_AVAILABLE, READ_ONLY, SqlError};

const ADVICE: Advice = Advice {
    missing: "run `create` or the SQL of `schema` of the `Outbox` or `Inbox`, or correct the search_path",
    different: "the table differs from the `schema` of the `Outbox` or `Inbox`; choose another name",
    forbidden: "grant this role USAGE on the schema (CREATE to create the tables), SELECT, INSERT, UPDATE and DELETE on the tables, and SELECT on the view of the status",
};

// The codes that the functions raise.
const OTHER_FORMAT: &str = "SY010";
const NO_SUBSCRIPTION: &str = "SY011";
const TOO_MANY_SUBSCRIPTIONS: &str = "SY012";

/// The error of an [`Outbox`](super::Outbox) or an [`Inbox`](super::Inbox). Roll the transaction back.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OutboxError {
    /// An argument breaks a rule. No statement was sent.
    #[error(transparent)]
    Invalid(#[from] InvalidSetting),
    /// A statement has failed.
    #[error("{}", .0.explain(&ADVICE))]
    Sql(SqlError),
}

impl OutboxError {
    /// Returns whether the call may have taken effect, or may still.
    #[must_use]
    pub fn may_have_effect(&self) -> bool {
        match self {
            Self::Sql(error) => error.may_have_effect(),
            Self::Invalid(_) => false,
        }
    }

    /// Returns whether the transaction can be repeated, as [`SqlError::is_conflict`] does.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Sql(error) if error.is_conflict())
    }
}

impl From<SqlError> for OutboxError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

pub(super) fn store_error(error: &SqlError, subscription: &str) -> StoreError {
    let text = error.explain(&ADVICE);
    match error.code() {
        Some(NO_SUBSCRIPTION) => StoreError::UnknownSubscription(subscription.into()),
        Some(TOO_MANY_SUBSCRIPTIONS) => StoreError::Full(text),
        Some(OTHER_FORMAT) => StoreError::Unusable(text),
        Some(LOCK_NOT_AVAILABLE) => StoreError::Unavailable(format!(
            "{text}: end the transaction that has locked the row of this topic"
        )),
        // A relay that starts during a failover must outlast it.
        Some(READ_ONLY) => StoreError::Unavailable(text),
        _ if error.needs_operator() => StoreError::Unusable(text),
        _ if error.may_have_effect() => StoreError::Unknown(text),
        _ => StoreError::Unavailable(text),
    }
}

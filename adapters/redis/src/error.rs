//! The errors of commands and of settings.

/// The failure of one command. The text must contain no password.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommandError {
    /// The command has not left this process.
    #[error("{0}")]
    NotSent(String),
    /// The server may have executed the command.
    #[error("{0}")]
    NoReply(String),
    /// The error reply of the server. It begins with its code, such as `NOSCRIPT`.
    #[error("{0}")]
    Refused(String),
}

impl CommandError {
    /// Returns whether the command may have taken effect, or may still. An error reply proves
    /// nothing, because Redis does not roll back a script that fails.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::NoReply(_) | Self::Refused(_) => true,
            Self::NotSent(_) => false,
        }
    }
}

/// A setting or a list of servers that breaks a rule. The text names both.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSetting(pub(crate) String);

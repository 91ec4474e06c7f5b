//! Futures over machines that answer later.

use alloc::boxed::Box;
use core::pin::Pin;

use crate::machine::{Machine, Ticket};

/// A machine that replies to a command with a ticket, and later ends that ticket with exactly one event.
pub trait Ticketed: Machine {
    /// Returns the ticket in a reply, or `None` if no event follows the reply.
    fn ticket(reply: &Self::Reply) -> Option<Ticket>;

    /// Returns the ticket that an event ends.
    fn ends(event: &Self::Event) -> Option<Ticket>;

    /// Returns whether a command ends earlier work, as the release in a `Drop` does. Such a command is never
    /// [`Busy`](NoEvent::Busy), so a handle must send only a fixed number of them for each piece of work. Default: `false`.
    fn is_cleanup(_command: &Self::Command) -> bool {
        false
    }
}

/// The access to a running machine. A crate writes its handles against this trait, and needs no driver for that.
pub trait Calls<M: Ticketed>: Send + Sync {
    /// Queues a command at once, and returns the future of the event that ends its ticket. Commands reach the machine in
    /// the order of these calls. Dropping the future does not withdraw the command, so a `Drop` can call this.
    fn call(&self, command: M::Command) -> Completion<M::Event, M::Reply>;
}

/// The future of the event `E` that ends a call. `R` is the machine's reply.
pub type Completion<E, R> = Pin<Box<dyn Future<Output = Result<E, NoEvent<R>>> + Send>>;

/// The reason why a call has ended without an event.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoEvent<R> {
    /// The reply has no ticket: the machine has rejected the command, or has finished it at once.
    #[error("the machine has replied without a ticket")]
    Replied(R),
    /// Too many commands are outstanding. The command has had no effect.
    #[error("{0} commands are outstanding, which is the limit")]
    Busy(usize),
    /// The driver had ended. The command has had no effect.
    #[error("the driver has ended")]
    Stopped,
    /// The driver has ended during the call. The command may have taken effect.
    #[error("the driver ended during the call")]
    Unknown,
}

impl<R> NoEvent<R> {
    /// Returns whether the command may have taken effect, or may still. Only the machine knows that
    /// of a reply, so it counts as an effect.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Replied(_) | Self::Unknown => true,
            Self::Busy(_) | Self::Stopped => false,
        }
    }
}

//! What clients and servers know of a service, and what a command knows of its cluster.

use std::fmt;
use std::marker::PhantomData;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_core::{Encode as _, LogIndex};

use crate::encoding::encode;
use crate::secret::Secret;

/// The requests of a service, without its state. A [`Client`](crate::Client) needs only these.
///
/// Every [`Replicated`](crate::Replicated) state has this trait. Implement it for a
/// [`Durable`](crate::durable::Durable) state, or for an empty type in a program that is only a client.
pub trait Api: Sized + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Response: Serialize + DeserializeOwned;
    /// A request to read the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// The version of this release. Raise it by one when you add to the commands or change their effect. The
    /// [version of the cluster](Context::version) follows once all members have the release.
    const VERSION: u32 = 0;

    /// Returns the lowest version that a command needs. Servers refuse the command until the
    /// cluster has that version.
    ///
    /// # If you forget a command
    ///
    /// While the members run different executables, the server that receives a command asks one
    /// member with each other executable to decode it. The server refuses the command if that
    /// member reads it differently. This also works with serde's `tag`, `untagged`, `flatten` and
    /// `other`.
    ///
    /// The check costs a connection and a few milliseconds for each batch of commands. A member
    /// that does not answer delays the commands once, by 2 s. If no quorum answers, the
    /// delay is 30 s.
    ///
    /// The check misses these cases:
    ///
    /// - All members with the other executable are down or unreachable. The server then checks only
    ///   that they know the command's outermost enum variant. They may later stop at the command,
    ///   or reach a different state.
    /// - The command comes from a timer.
    /// - The change is in a shared library, and not in the executable.
    /// - The same bytes have a new meaning, for example because you have changed a default value
    ///   that `skip_serializing_if` leaves out.
    fn since(command: &Self::Command) -> u32 {
        let _ = command;
        0
    }

    /// Checks a command on the server that receives it, before the command enters the log.
    ///
    /// # Errors
    ///
    /// The reason for the refusal, which the client gets as [`RequestError::Refused`](crate::RequestError::Refused).
    fn validate(command: &Self::Command) -> Result<(), String> {
        let _ = command;
        Ok(())
    }
}

/// The circumstances of one command of the service `S`. They are equal on all nodes, and at every replay.
pub struct Context<S> {
    pub(crate) step: Step,
    service: PhantomData<fn() -> S>,
}

/// A context without the type of its commands.
#[derive(Default, Debug)]
pub(crate) struct Step {
    pub(crate) index: LogIndex,
    pub(crate) unix_ms: u64,
    pub(crate) version: u32,
    /// The timers to set, or to cancel.
    pub(crate) timers: Vec<(String, Option<Timer>)>,
    /// The number of random numbers so far.
    pub(crate) draws: u64,
    /// Their key, once the cluster has one.
    pub(crate) secret: Option<Secret>,
    /// Whether no entry has raised the limit of the keys in tables yet.
    #[cfg_attr(
        not(feature = "tables"),
        allow(dead_code, reason = "only tables read it")
    )]
    pub(crate) has_short_keys: bool,
    /// Whether the default of `Replicated::apply` has made this context.
    pub(crate) is_implicit: bool,
    /// The entry that has listed the builds of the members. Before the first one, no table stores its
    /// types.
    pub(crate) builds_since: LogIndex,
    /// Whether that list lacks this build: it is being rolled out, or repeats the commands of others.
    pub(crate) is_unlisted: bool,
    /// Whether all nodes are known to roll a panic, or the error of an upgrade, back.
    pub(crate) may_fail: bool,
    /// The cause for which tables have done so.
    pub(crate) failure: Option<String>,
    /// The warning of the first such failure or mistake in a schema. Only this build can repeat the
    /// entry.
    pub(crate) mistake: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Timer {
    /// A time of the cluster. For a lease, only its distance from the command counts.
    pub(crate) due: u64,
    pub(crate) command: Bytes,
    pub(crate) is_lease: bool,
}

impl<S: Api> Context<S> {
    /// Returns a context for a unit test, with the version [`Api::VERSION`]. Its timers fire in
    /// [`test::advance`](crate::test::advance).
    #[must_use]
    pub fn new(index: LogIndex, now: SystemTime) -> Self {
        let step = Step {
            index,
            unix_ms: unix_ms(now),
            version: S::VERSION,
            ..Step::default()
        };
        Self {
            step,
            service: PhantomData,
        }
    }

    /// Returns the index of the command in the log. It grows with each command, and so is a unique id or a fencing token.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.step.index
    }

    /// Returns the time of the cluster, in whole milliseconds. It follows the clocks of the servers, and never goes back.
    ///
    /// A single server with a wrong clock cannot make this time advance faster than real time. The
    /// time jumps ahead only if the clocks of a majority confirm the jump. The first command of a
    /// cluster waits up to 500 ms for those clocks, and otherwise has the time of its own server.
    ///
    /// If the time of the cluster is ahead of all clocks, it stands still until the clocks catch
    /// up. Timers wait meanwhile.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.step.unix_ms)
    }

    /// Returns the version of the cluster at this command. Keep the effect that a command had in earlier versions.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.step.version
    }

    /// Returns the next random number. It follows from the index, the time and a secret of the
    /// cluster, so a client cannot compute it. The log, the snapshots and the backups have that
    /// secret.
    ///
    /// The secret is missing in a context from [`new`](Self::new), and as long as a member has a
    /// state over bytes.
    pub fn random(&mut self) -> u64 {
        self.step.draws += 1;
        let input = ((self.step.index, self.step.unix_ms), self.step.draws).to_bytes();
        match self.step.secret {
            Some(secret) => secret.number(&input),
            None => xxhash_rust::xxh3::xxh3_64(&input),
        }
    }

    /// Schedules `command` to be applied once, when `after` has passed in the time of the cluster.
    /// This replaces any timer of the same name. Timers survive restarts and changes of the leader,
    /// but none fires while there is no leader.
    ///
    /// The server does not check the command with [`Api::validate`] or [`Api::since`].
    ///
    /// # Panics
    ///
    /// If the command cannot be [encoded](crate::encoding::encode).
    pub fn set_timer(&mut self, name: impl Into<String>, after: Duration, command: &S::Command) {
        self.schedule(name.into(), after, command, false);
    }

    /// Sets a [timer](Self::set_timer) that counts only the time in which the cluster serves. Use it
    /// for all that a client must renew: an outage of any length takes less than a second from it.
    ///
    /// A lease fires about half a second late, and no wall clock affects it. While there are leases,
    /// the leader writes five entries a second.
    ///
    /// # Panics
    ///
    /// As for `set_timer`.
    pub fn set_lease(&mut self, name: impl Into<String>, after: Duration, command: &S::Command) {
        self.schedule(name.into(), after, command, true);
    }

    fn schedule(&mut self, name: String, after: Duration, command: &S::Command, is_lease: bool) {
        let command = encode(command).unwrap_or_else(|error| panic!("{error}"));
        let due = self.step.unix_ms.saturating_add(millis(after));
        self.step.timers.push((
            name,
            Some(Timer {
                due,
                command,
                is_lease,
            }),
        ));
    }

    /// Removes the timer or the lease of this name, if there is one.
    pub fn cancel_timer(&mut self, name: impl Into<String>) {
        self.step.timers.push((name.into(), None));
    }
}

impl Step {
    /// Lends this step to the application.
    pub(crate) fn lend<S, T>(&mut self, to: impl FnOnce(&mut Context<S>) -> T) -> T {
        let mut context = Context {
            step: std::mem::take(self),
            service: PhantomData,
        };
        let result = to(&mut context);
        *self = context.step;
        result
    }
}

/// Rounds up.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

pub(crate) fn unix_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

impl<S> fmt::Debug for Context<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("index", &self.step.index)
            .finish_non_exhaustive()
    }
}

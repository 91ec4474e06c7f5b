//! Reads and writes as futures.

use bytes::Bytes;
use synod_core::io::{Calls, NoEvent};

use super::error::Error;
use super::machine::{Abd, Command, Event};

/// The registers of a cluster, through the handle `C` of one running [`Abd`].
///
/// Dropping a future does not withdraw its request, which ends at the latest after
/// [`Config::timeout`](super::Config::timeout).
#[derive(Clone, Debug)]
pub struct Registers<C>(C);

impl<C: Calls<Abd>> Registers<C> {
    /// Wraps the handle of a driver.
    pub const fn new(node: C) -> Self {
        Self(node)
    }

    /// Returns the value of a key, or `None` if it was never written.
    ///
    /// # Errors
    ///
    /// Any [`Error`] except `ValueTooLong` and `Unknown`.
    pub async fn read(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>, Error> {
        self.call(Command::Read(key.into()), Error::Stopped).await
    }

    /// Replaces the value of a key, and returns when it is durable at a write quorum.
    ///
    /// # Errors
    ///
    /// Any [`Error`]. Only after [`Error::Unknown`] can the value still appear.
    pub async fn write(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<(), Error> {
        let write = Command::Write(key.into(), value.into());
        self.call(write, Error::Unknown).await.map(drop)
    }

    /// Runs a command. It fails as `interrupted` if the driver ends meanwhile.
    async fn call(&self, command: Command, interrupted: Error) -> Result<Option<Bytes>, Error> {
        match self.0.call(command).await {
            Ok(Event::Done(_, result)) => result,
            Err(NoEvent::Replied(Err(error))) => Err(error),
            Err(NoEvent::Busy(limit)) => Err(Error::Busy(limit)),
            Err(NoEvent::Stopped) => Err(Error::Stopped),
            Ok(Event::Stopped(_)) | Err(NoEvent::Replied(Ok(_)) | NoEvent::Unknown) => {
                Err(interrupted)
            }
        }
    }
}

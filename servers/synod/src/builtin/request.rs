//! The bytes that address a command or a query to a service.
//!
//! | bytes | meaning |
//! |---|---|
//! | 1, … | a value of the application: see `encoding` |
//! | 2, the tag of a service, … | a request to that service |
//! | 2, 0, a token, the name of a lock, … | a command of the application that needs this grant |
//! | 2, 253, an index | a query for the feed: see `engine::feed_page` |
//! | 2, 254, … | a command that keeps its order: see `in_order` |
//! | 2, 255, … | an entry of a server for all services: see `control` |

use std::fmt;

use bytes::{Buf as _, Bytes};
use synod_core::Decode as _;

use super::control::ServiceControl;
use super::in_order;

/// The first byte of an encoded value, and of each request that the client of a service sends.
const VALUE: u8 = 1;

/// The first byte of all that is addressed.
const ADDRESSED: u8 = 2;

/// The second byte of a fenced command.
const FENCE: u8 = 0;

/// The whole response to a fenced command whose grant has ended. No encoded value has this form.
pub(crate) const FENCED: &[u8] = &[ADDRESSED];

/// A service that a server can carry beside the state of its application, in the same log. Turn
/// it on with [`ServerBuilder::service`](crate::ServerBuilder::service).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum BuiltIn {
    /// Locks, for `Client::locks` and `Client::submit_fenced`. It needs the feature `lock`.
    Locks = 1,
    /// The usage of rate limiters, for `Client::limits`. It needs the feature `limit`.
    Limits = 2,
    /// Records with a conditional write, as ids need them, for `Client::store`. It needs the
    /// feature `store`.
    Store = 3,
}

impl BuiltIn {
    pub(crate) const ALL: [Self; 3] = [Self::Locks, Self::Limits, Self::Store];

    /// Returns the position in [`ALL`](Self::ALL).
    pub(crate) const fn position(self) -> usize {
        self as usize - 1
    }

    pub(super) fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|it| *it as u8 == tag)
    }

    /// Fails unless this program has the code of the service.
    pub(crate) fn check_built(self) -> Result<(), String> {
        let (feature, is_built) = match self {
            Self::Locks => ("lock", cfg!(feature = "lock")),
            Self::Limits => ("limit", cfg!(feature = "limit")),
            Self::Store => ("store", cfg!(feature = "store")),
        };
        is_built.then_some(()).ok_or_else(|| {
            format!("the service `{self}` needs a program with the feature `{feature}` of synod")
        })
    }

    /// Addresses a command or a query to this service.
    pub(crate) fn address(self, request: &[u8]) -> Bytes {
        [&[ADDRESSED, self as u8], request].concat().into()
    }

    /// Returns a text for an addressed command, and the application's command if it is fenced. For
    /// `synod-ctl`.
    #[doc(hidden)]
    pub fn explain(
        command: &Bytes,
        quote: &dyn Fn(&[u8]) -> String,
    ) -> Option<(String, Option<Bytes>)> {
        if let Some(control) = ServiceControl::parse(command) {
            return Some((format!("services: {control:?}"), None));
        }
        let mut inner = command.clone();
        if in_order::unmark(&mut inner) {
            return Some(("in order".into(), Some(inner)));
        }
        Some(match Addressed::parse(command)? {
            Addressed::Service(service, request) => {
                (format!("service {service}: {}", quote(&request)), None)
            }
            Addressed::Fenced {
                token,
                lock,
                command,
            } => (
                format!("fenced by {lock:?} with token {token}"),
                Some(command),
            ),
        })
    }

    /// Returns whether a client of a typed state or of its services may have sent this command. For
    /// `synod-ctl`.
    #[doc(hidden)]
    pub fn fits_typed_state(command: &Bytes) -> bool {
        let command = &mut command.clone();
        in_order::unmark(command);
        match Addressed::parse(command) {
            Some(Addressed::Service(_, inner) | Addressed::Fenced { command: inner, .. }) => {
                inner.starts_with(&[VALUE])
            }
            None => command.starts_with(&[VALUE]) || ServiceControl::parse(command).is_some(),
        }
    }
}

/// Writes the name of the service in messages and metrics. Nodes announce it, so it must not change.
impl fmt::Display for BuiltIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Locks => "locks",
            Self::Limits => "limits",
            Self::Store => "store",
        })
    }
}

/// A command or a query that is not for the application alone.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Addressed {
    Service(BuiltIn, Bytes),
    Fenced {
        token: u64,
        lock: String,
        command: Bytes,
    },
}

impl Addressed {
    /// Returns `None` for all other bytes, which the application then decodes or refuses.
    #[inline]
    pub(crate) fn parse(bytes: &Bytes) -> Option<Self> {
        let [ADDRESSED, tag, ..] = bytes[..] else {
            return None;
        };
        let mut rest = bytes.clone();
        rest.advance(2);
        if tag != FENCE {
            return Some(Self::Service(BuiltIn::from_tag(tag)?, rest));
        }
        let (token, lock) = <(u64, String)>::decode(&mut rest).ok()?;
        Some(Self::Fenced {
            token,
            lock,
            command: rest,
        })
    }

    /// Returns a command that is applied only while a grant holds.
    #[cfg(feature = "lock")]
    pub(crate) fn fence(token: u64, lock: &str, command: &[u8]) -> Bytes {
        let grant = synod_core::Encode::to_bytes(&(token, String::from(lock)));
        [&[ADDRESSED, FENCE], &grant[..], command].concat().into()
    }

    /// Returns the service that all members must have for this request.
    pub(crate) const fn service(&self) -> BuiltIn {
        match self {
            Self::Service(service, _) => *service,
            Self::Fenced { .. } => BuiltIn::Locks,
        }
    }
}

#[cfg(test)]
#[cfg(feature = "lock")]
mod tests {
    use super::*;

    #[test]
    fn addressed_requests_keep_their_bytes() {
        for (service, tag) in BuiltIn::ALL.into_iter().zip(1..) {
            let bytes = service.address(b"x");
            assert_eq!(bytes, [2, tag, b'x'][..]);
            let parsed = Addressed::Service(service, "x".into());
            assert_eq!(Addressed::parse(&bytes), Some(parsed));
        }

        let bytes = Addressed::fence(7, "job", b"x");
        assert_eq!(bytes, b"\x02\0\x07\0\0\0\0\0\0\0\x03\0\0\0jobx"[..]);
        let (lock, command) = ("job".into(), "x".into());
        let token = 7;
        let parsed = Addressed::Fenced {
            token,
            lock,
            command,
        };
        assert_eq!(Addressed::parse(&bytes), Some(parsed));
        for other in [&b""[..], b"\x01\x01", b"\x02", b"\x02\x04", &bytes[..14]] {
            assert_eq!(Addressed::parse(&Bytes::copy_from_slice(other)), None);
        }
    }
}

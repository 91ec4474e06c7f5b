//! The bytes of requests and outcomes. Their container carries the version.

use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode, Instant};

use super::{
    ClaimId, ClientId, LeaseInfo, LeaseState, Operation, Outcome, Owner, Release, Request, Terms,
    Waiting,
};
use crate::fence::Token;
use crate::request::Mode;

/// Encodes values in this order.
macro_rules! put {
    ($out:expr, $($value:expr),+) => {{ $($value.encode($out);)+ }};
}
pub(crate) use put;

pub(crate) fn nanos(duration: Duration) -> u64 {
    (Instant::START + duration).as_nanos()
}

pub(crate) fn duration(input: &mut Bytes) -> Result<Duration, DecodeError> {
    u64::decode(input).map(Duration::from_nanos)
}

pub(crate) fn text(input: &mut Bytes) -> Result<Arc<str>, DecodeError> {
    String::decode(input).map(Arc::from)
}

const fn unknown<T>(what: &'static str, tag: u8) -> Result<T, DecodeError> {
    Err(DecodeError::Tag { what, tag })
}

impl Encode for ClientId {
    fn encode(&self, out: &mut BytesMut) {
        put!(out, self.0 as u64, (self.0 >> 64) as u64);
    }
}

impl Decode for ClientId {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (low, high) = <(u64, u64)>::decode(input)?;
        Ok(Self(u128::from(high) << 64 | u128::from(low)))
    }
}

impl Encode for Owner {
    fn encode(&self, out: &mut BytesMut) {
        put!(out, self.client, self.claim.0, self.serial);
    }
}

impl Decode for Owner {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (client, (claim, serial)) = Decode::decode(input)?;
        Ok(Self {
            client,
            claim: ClaimId(claim),
            serial,
        })
    }
}

impl Encode for Mode {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Exclusive => put!(out, 1_u8),
            Self::Shared => put!(out, 2_u8),
            Self::ReadLease => put!(out, 3_u8),
            Self::Permit(limit) => put!(out, 4_u8, limit),
        }
    }
}

impl Decode for Mode {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u8::decode(input)? {
            1 => Ok(Self::Exclusive),
            2 => Ok(Self::Shared),
            3 => Ok(Self::ReadLease),
            4 => u32::decode(input).map(Self::Permit),
            tag => unknown("lock mode", tag),
        }
    }
}

impl Encode for Request {
    fn encode(&self, out: &mut BytesMut) {
        put!(out, self.name, self.owner);
        match &self.operation {
            Operation::Acquire(terms) => put!(
                out,
                1_u8,
                terms.mode,
                nanos(terms.ttl),
                terms.label,
                terms.waiting as u8
            ),
            Operation::Renew { token, ttl } => put!(out, 2_u8, token.0, nanos(*ttl)),
            Operation::Release(how) => put!(out, 3_u8, nanos(how.linger), how.used.0, how.is_retry),
            Operation::Break(reason) => put!(out, 4_u8, reason),
            Operation::Inspect => put!(out, 5_u8),
        }
    }
}

impl Decode for Request {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (name, owner) = (text(input)?, Owner::decode(input)?);
        let operation = match u8::decode(input)? {
            1 => Operation::Acquire(Terms {
                mode: Mode::decode(input)?,
                ttl: duration(input)?,
                label: text(input)?,
                waiting: match u8::decode(input)? {
                    0 => Waiting::No,
                    1 => Waiting::InQueue,
                    2 => Waiting::Unordered,
                    tag => return unknown("way of waiting", tag),
                },
            }),
            2 => Operation::Renew {
                token: Token(u64::decode(input)?),
                ttl: duration(input)?,
            },
            3 => Operation::Release(Release {
                linger: duration(input)?,
                used: Token(u64::decode(input)?),
                is_retry: bool::decode(input)?,
            }),
            4 => Operation::Break(text(input)?),
            5 => Operation::Inspect,
            tag => return unknown("lock operation", tag),
        };
        Ok(Self {
            name,
            owner,
            operation,
        })
    }
}

impl Encode for Outcome {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Granted(token) => put!(out, 1_u8, token.0),
            Self::Blocked { by, retry_after } => put!(out, 2_u8, by, nanos(*retry_after)),
            Self::Ended => put!(out, 3_u8),
            Self::NotHeld => put!(out, 4_u8),
            Self::Recalled => put!(out, 5_u8),
            Self::Broken(reason) => put!(out, 6_u8, reason),
            Self::Leases(leases) => put!(out, 7_u8, leases),
        }
    }
}

impl Decode for Outcome {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            1 => Self::Granted(Token(u64::decode(input)?)),
            2 => Self::Blocked {
                by: text(input)?,
                retry_after: duration(input)?,
            },
            3 => Self::Ended,
            4 => Self::NotHeld,
            5 => Self::Recalled,
            6 => Self::Broken(text(input)?),
            7 => Self::Leases(Decode::decode(input)?),
            tag => return unknown("lock outcome", tag),
        })
    }
}

impl Encode for LeaseState {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Waiting => put!(out, 1_u8),
            Self::Holding(token) => put!(out, 2_u8, token.0),
            Self::Lingering => put!(out, 3_u8),
            Self::Broken(reason) => put!(out, 4_u8, reason),
        }
    }
}

impl Decode for LeaseState {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u8::decode(input)? {
            1 => Ok(Self::Waiting),
            2 => Ok(Self::Holding(Token(u64::decode(input)?))),
            3 => Ok(Self::Lingering),
            4 => text(input).map(Self::Broken),
            tag => unknown("lease state", tag),
        }
    }
}

impl Encode for LeaseInfo {
    fn encode(&self, out: &mut BytesMut) {
        put!(out, self.owner, self.label, self.mode, self.state);
        put!(out, nanos(self.age), nanos(self.remaining));
    }
}

impl Decode for LeaseInfo {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            owner: Owner::decode(input)?,
            label: text(input)?,
            mode: Mode::decode(input)?,
            state: LeaseState::decode(input)?,
            age: duration(input)?,
            remaining: duration(input)?,
        })
    }
}

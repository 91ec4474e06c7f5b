//! The bytes of requests and outcomes. Their container carries the version.

use alloc::string::String;
use alloc::sync::Arc;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::nanos;
use synod_core::{Decode, DecodeError, Encode};

use super::{
    ClaimId, ClientId, LeaseInfo, LeaseState, Operation, Outcome, Owner, Release, Request, Terms,
    Waiting,
};
use crate::fence::Token;
use crate::request::Mode;

synod_core::codec! {
    struct Owner { client, claim: ClaimId(claim), serial };
    struct Request { name via text, owner, operation as OperationFormat };
    struct LeaseInfo { owner, label via text, mode, state, age as nanos, remaining as nanos };

    enum Mode: "lock mode" { 1 => Exclusive, 2 => Shared, 3 => ReadLease, 4 => Permit(limit) };
    enum Waiting as WaitingFormat: "way of waiting" { 0 => No, 1 => InQueue, 2 => Unordered };

    enum Operation as OperationFormat: "lock operation" {
        1 => Acquire(Terms { mode, ttl as nanos, label via text, waiting as WaitingFormat }),
        2 => Renew { token: Token(token), ttl as nanos },
        3 => Release(Release { linger as nanos, used: Token(used), is_retry }),
        4 => Break(reason via text),
        5 => Inspect,
    };

    enum Outcome: "lock outcome" {
        1 => Granted(Token(token)),
        2 => Blocked { by via text, retry_after as nanos },
        3 => Ended,
        4 => NotHeld,
        5 => Recalled,
        6 => Broken(reason via text),
        7 => Leases(leases),
    };

    enum LeaseState: "lease state" {
        1 => Waiting,
        2 => Holding(Token(token)),
        3 => Lingering,
        4 => Broken(reason via text),
    };
}

pub(crate) fn text(input: &mut Bytes) -> Result<Arc<str>, DecodeError> {
    String::decode(input).map(Arc::from)
}

impl Encode for ClientId {
    fn encode(&self, out: &mut BytesMut) {
        (self.0 as u64, (self.0 >> 64) as u64).encode(out);
    }
}

impl Decode for ClientId {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (low, high) = <(u64, u64)>::decode(input)?;
        Ok(Self(u128::from(high) << 64 | u128::from(low)))
    }
}

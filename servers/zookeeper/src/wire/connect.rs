//! The first frame in each direction.

use bytes::{Bytes, BytesMut};
use synod_core::DecodeError;

use super::data::{SessionId, Zxid};
use super::jute::{Jute, put_frame, records};

/// The only version of the protocol. ZooKeeper does not check it.
const PROTOCOL_VERSION: i32 = 0;

records! {
    /// A client's request to open or resume a session.
    #[derive(Clone, Default, PartialEq, Eq, Debug)]
    pub struct ConnectRequest {
        /// The greatest zxid that the client has seen. A server with an older state must refuse.
        pub last_zxid_seen: Zxid,
        /// The session time-out that the client asks for.
        pub timeout_ms: i32,
        /// The session to resume, or 0 to open one.
        pub session: SessionId,
        /// The password of the session to resume.
        pub password: Bytes,
        /// Whether the client accepts a read-only server. Clients before 3.4 omit it.
        pub read_only: Option<bool>,
    }

    /// The answer to a [`ConnectRequest`].
    #[derive(Clone, Default, PartialEq, Eq, Debug)]
    pub struct ConnectResponse {
        /// The negotiated session time-out, or 0 if the session has expired.
        pub timeout_ms: i32,
        /// The session, or 0 if it has expired.
        pub session: SessionId,
        /// The 16 bytes with which the client can resume the session.
        pub password: Bytes,
        /// Whether the server is read-only. It is present only if the request had the field.
        pub read_only: Option<bool>,
    }
}

impl ConnectRequest {
    /// Appends the request as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        encode(self, out);
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if a field is incomplete.
    pub fn decode(body: Bytes) -> Result<Self, DecodeError> {
        decode(body)
    }
}

impl ConnectResponse {
    /// Appends the response as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        encode(self, out);
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if a field is incomplete.
    pub fn decode(body: Bytes) -> Result<Self, DecodeError> {
        decode(body)
    }
}

fn encode(record: &impl Jute, out: &mut BytesMut) {
    put_frame(out, |out| {
        PROTOCOL_VERSION.put(out);
        record.put(out);
    });
}

fn decode<T: Jute>(mut body: Bytes) -> Result<T, DecodeError> {
    let _version = i32::take(&mut body)?;
    T::take(&mut body)
}

/// A last field that old peers omit.
impl Jute for Option<bool> {
    fn put(&self, out: &mut BytesMut) {
        if let Some(flag) = self {
            flag.put(out);
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(bool::take(input).ok())
    }
}

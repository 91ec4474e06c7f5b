//! The messages of a server in a session.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::DecodeError;

use super::data::{Acl, ErrorCode, EventType, Id, Stat, Xid, Zxid};
use super::jute::{Jute, Opcode, Operation, PartHeader, operations, put_frame, take_parts};

/// The error field of a reply or part that has succeeded.
const OK: i32 = 0;

/// The opcode of a part of a multi that has failed.
const FAILED: Opcode = Opcode(-1);

/// The state of the client that every event of a server names.
const CONNECTED: i32 = 3;

/// The answer to a request, or a watch event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The xid of the request, or [`Xid::EVENT`].
    pub xid: Xid,
    /// The zxid of the write or event, or the last zxid that a read has seen.
    pub zxid: Zxid,
    /// The outcome. A multi whose parts fail is `Ok`, and has the errors in its parts.
    pub result: Result<Response, ErrorCode>,
}

impl Reply {
    /// Appends the reply as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        put_frame(out, |out| self.put(out));
    }

    /// Appends the failure of a SASL request. The Java client reads a token even after an error.
    pub(crate) fn encode_with_null_token(&self, out: &mut BytesMut) {
        put_frame(out, |out| {
            self.put(out);
            None::<Bytes>.put(out);
        });
    }

    fn put(&self, out: &mut BytesMut) {
        self.xid.put(out);
        self.zxid.put(out);
        match &self.result {
            Ok(response) => {
                OK.put(out);
                response.put_fields(out);
            }
            Err(error) => error.put(out),
        }
    }

    /// Decodes the body of a frame. A reply does not name its kind, so `opcode_of` must return the
    /// opcode of the request with the given xid. It is called once, unless the frame is an event.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if a field is incomplete, the error code is unknown, or `opcode_of` knows
    /// no such request.
    pub fn decode(
        mut body: Bytes,
        opcode_of: impl FnOnce(Xid) -> Option<Opcode>,
    ) -> Result<Self, DecodeError> {
        let unexpected = DecodeError::Invalid {
            what: "a reply",
            why: "it must answer a known request",
        };
        let xid = Xid::take(&mut body)?;
        let zxid = Zxid::take(&mut body)?;
        let opcode = match xid {
            Xid::EVENT => Opcode(0),
            _ => opcode_of(xid).ok_or_else(|| unexpected.clone())?,
        };
        let result = match ErrorCode::take(&mut body)? {
            // In the header of a reply, the code 0 means success.
            ErrorCode::RolledBack => Ok(take_response(opcode, &mut body)?.ok_or(unexpected)?),
            error => Err(error),
        };
        Ok(Self { xid, zxid, result })
    }
}

operations! {
    /// The result of a request that has succeeded. Each variant has the name of its request.
    #[non_exhaustive]
    pub enum Response {
        /// A watch has fired.
        0 => Event(event: WatchedEvent),
        /// The path of the new node.
        1 => Create(path: String),
        /// The new node, also of createContainer and createTTL.
        15 => Create2 {
            /// Its path.
            path: String,
            /// Its metadata.
            stat: Stat,
        },
        /// The node is deleted.
        2 => Delete,
        /// The metadata after the change.
        5 => SetData(stat: Stat),
        /// The metadata after the change.
        7 => SetAcl(stat: Stat),
        /// The node has the version.
        13 => Check,
        /// The metadata of the node.
        3 => Exists(stat: Stat),
        /// The content of the node.
        4 => GetData {
            /// Its data.
            data: Option<Bytes>,
            /// Its metadata.
            stat: Stat,
        },
        /// The access rules of the node.
        6 => GetAcl {
            /// Its access control list.
            acl: Vec<Acl>,
            /// Its metadata.
            stat: Stat,
        },
        /// The names of the children.
        8 => GetChildren(children: Vec<String>),
        /// The children of the node.
        12 => GetChildren2 {
            /// Their names.
            children: Vec<String>,
            /// The metadata of the parent.
            stat: Stat,
        },
        /// The number of descendants.
        104 => GetAllChildrenNumber(count: i32),
        /// The outcome of each part of a multi or multiRead.
        14 => Multi(parts: Vec<Result<Response, ErrorCode>>),
        /// The path of the request.
        9 => Sync(path: String),
        /// The session is alive.
        11 => Ping,
        /// The session has ended.
        -11 => Close,
        /// The connection has the identity.
        100 => Auth,
        /// The server's token.
        102 => Sasl(token: Option<Bytes>),
        /// The identities of the connection, without the hashes of passwords.
        107 => WhoAmI(identities: Vec<Id>),
        /// The paths of the session's ephemeral nodes.
        103 => GetEphemerals(paths: Vec<String>),
        /// The watches of setWatches or setWatches2 are restored.
        101 => SetWatches,
        /// The watch is set. The number is always 0, and the Java client requires it.
        106 => AddWatch(zero: i32),
        /// The connection has the watch.
        17 => CheckWatches,
        /// The watches are removed.
        18 => RemoveWatches,
    }
}

/// Removes the response to a request with `opcode`. Some requests share the response of another.
fn take_response(opcode: Opcode, input: &mut Bytes) -> Result<Option<Response>, DecodeError> {
    let shared = match opcode.0 {
        19 | 21 => 15, // createContainer and createTTL: create2
        16 => 4,       // reconfig: getData
        22 => 14,      // multiRead: multi
        105 => 101,    // setWatches2: setWatches
        own => own,
    };
    Response::take_fields(Opcode(shared), input)
}

impl Jute for Vec<Result<Response, ErrorCode>> {
    fn put(&self, out: &mut BytesMut) {
        for part in self {
            match part {
                Ok(response) => {
                    PartHeader::begin(response.tag(), OK, out);
                    response.put_fields(out);
                }
                Err(error) => {
                    PartHeader::begin(FAILED, *error as i32, out);
                    error.put(out);
                }
            }
        }
        PartHeader::END.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_parts(input, |opcode, input| match opcode {
            FAILED => Ok(Some(Err(ErrorCode::take(input)?))),
            // Nested multis would let a peer overflow the stack.
            Opcode(14) => Ok(None),
            _ => Ok(Response::take_fields(opcode, input)?.map(Ok)),
        })
    }
}

/// A change of a watched node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchedEvent {
    /// The kind of change.
    pub kind: EventType,
    /// The node.
    pub path: String,
}

impl Jute for WatchedEvent {
    fn put(&self, out: &mut BytesMut) {
        self.kind.put(out);
        CONNECTED.put(out);
        self.path.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        let kind = EventType::take(input)?;
        let _state = i32::take(input)?;
        let path = String::take(input)?;
        Ok(Self { kind, path })
    }
}

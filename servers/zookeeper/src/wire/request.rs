//! The messages of a client in a session.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::DecodeError;

use super::data::{Acl, CreateFlags, WatchMode, WatchType, Xid, Zxid};
use super::jute::{
    Jute, NULL, Opcode, Operation, PartHeader, operations, put_frame, records, take_parts,
};

const CHECK: Opcode = Opcode(13);

operations! {
    /// A request of a client.
    #[non_exhaustive]
    pub enum Request {
        /// Applies all writes or none. [`Write::SetAcl`] is not allowed.
        14 => Multi(writes: Vec<Write>),
        /// Reads from one state. Only [`Read::GetData`] and [`Read::GetChildren`] are allowed, and
        /// they set no watch.
        22 => MultiRead(reads: Vec<Read>),
        /// Waits until the server has applied all writes that completed earlier.
        9 => Sync {
            /// Any text, which the reply repeats.
            path: String,
        },
        /// Keeps the session alive.
        11 => Ping,
        /// Ends the session and deletes its ephemeral nodes.
        -11 => Close,
        /// Adds an identity to the connection.
        100 => Auth {
            /// Unused, and 0.
            kind: i32,
            /// The scheme, such as `digest`.
            scheme: String,
            /// For `digest`, `user:password`.
            credentials: Bytes,
        },
        /// Continues a SASL exchange.
        102 => Sasl(token: Option<Bytes>),
        /// Lists the identities of the connection.
        107 => WhoAmI,
        /// Lists the ephemeral nodes of the session.
        103 => GetEphemerals {
            /// The text with which their paths begin.
            prefix: String,
        },
        /// Restores the one-shot watches of an earlier connection.
        101 => SetWatches(watches: Watches),
        /// Restores all watches of an earlier connection.
        105 => SetWatches2 {
            /// The one-shot watches.
            watches: Watches,
            /// The paths of [`WatchMode::Persistent`].
            persistent: Vec<String>,
            /// The paths of [`WatchMode::Recursive`].
            recursive: Vec<String>,
        },
        /// Sets a watch that stays after an event.
        106 => AddWatch {
            /// The node, which need not exist.
            path: String,
            /// The kind of watch.
            mode: WatchMode,
        },
        /// Fails unless the connection has a watch.
        17 => CheckWatches {
            /// The watched node.
            path: String,
            /// The kind of watch.
            kind: WatchType,
        },
        /// Removes watches of the connection, and fails if there is none.
        18 => RemoveWatches {
            /// The watched node.
            path: String,
            /// The kind of watch.
            kind: WatchType,
        },
        /// Changes the members of the ensemble. Each list has commas between its items.
        16 => Reconfig {
            /// The `server.` lines to add.
            joining: String,
            /// The ids to remove.
            leaving: String,
            /// The `server.` lines that replace all present ones.
            members: String,
            /// The expected version of the configuration, or -1.
            version: i64,
        },
    } else {
        /// Changes one node.
        Write(Write),
        /// Reads one node.
        Read(Read),
        /// A request with an opcode that this crate does not know. Its fields are ignored.
        Unknown(Opcode),
    }
}

operations! {
    /// A change of the tree. An expected version may be [`ANY_VERSION`](super::ANY_VERSION).
    pub enum Write {
        /// Creates a node, and returns its path.
        1 => Create(create: Create),
        /// Creates a node, and returns its path and its `Stat`.
        15 => Create2(create: Create),
        /// Creates a container, and returns its path and its `Stat`.
        19 => CreateContainer(create: Create),
        /// Creates a TTL node, and returns its path and its `Stat`.
        21 => CreateTtl {
            /// The node.
            create: Create,
            /// The time after its last change from which the server may delete it.
            ttl_ms: i64,
        },
        /// Deletes a node without children.
        2 => Delete {
            /// The node.
            path: String,
            /// The expected version of its data.
            version: i32,
        },
        /// Replaces the data of a node.
        5 => SetData {
            /// The node.
            path: String,
            /// The new data.
            data: Option<Bytes>,
            /// The expected version of its data.
            version: i32,
        },
        /// Replaces the ACL of a node.
        7 => SetAcl {
            /// The node.
            path: String,
            /// The new list.
            acl: Vec<Acl>,
            /// The expected version of its ACL.
            version: i32,
        },
        /// Fails a multi unless a node has a version. Alone, it decodes as [`Request::Unknown`].
        13 => Check {
            /// The node.
            path: String,
            /// The expected version of its data.
            version: i32,
        },
    }
}

operations! {
    /// A query of the tree.
    pub enum Read {
        /// Returns the `Stat` of a node.
        3 => Exists {
            /// The node.
            path: String,
            /// Whether to set a one-shot watch on its data, even if the node is missing.
            watch: bool,
        },
        /// Returns the data and the `Stat` of a node.
        4 => GetData {
            /// The node.
            path: String,
            /// Whether to set a one-shot watch on its data.
            watch: bool,
        },
        /// Returns the ACL and the `Stat` of a node.
        6 => GetAcl {
            /// The node.
            path: String,
        },
        /// Returns the names of the children of a node, in any order.
        8 => GetChildren {
            /// The node.
            path: String,
            /// Whether to set a one-shot watch on its children.
            watch: bool,
        },
        /// Returns the names of the children and the `Stat` of a node.
        12 => GetChildren2 {
            /// The node.
            path: String,
            /// Whether to set a one-shot watch on its children.
            watch: bool,
        },
        /// Returns the number of descendants of a node.
        104 => GetAllChildrenNumber {
            /// The node.
            path: String,
        },
    }
}

records! {
    /// The fields that all creates have.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Create {
        /// The path of the node, or the prefix of the path of a sequential node.
        pub path: String,
        /// Its data.
        pub data: Option<Bytes>,
        /// Its access control list.
        pub acl: Vec<Acl>,
        /// Its kind.
        pub flags: CreateFlags,
    }

    /// The one-shot watches that a client had on an earlier connection.
    #[derive(Clone, Default, PartialEq, Eq, Debug)]
    pub struct Watches {
        /// The last zxid that the client has seen. A later change fires its watch at once.
        pub relative_zxid: Zxid,
        /// The paths with a watch on the data of an existing node.
        pub data: Vec<String>,
        /// The paths with a watch on a missing node.
        pub exist: Vec<String>,
        /// The paths with a watch on the children.
        pub children: Vec<String>,
    }
}

impl Request {
    /// Returns the opcode, which [`Reply::decode`](super::Reply::decode) needs.
    #[must_use]
    pub fn opcode(&self) -> Opcode {
        self.tag()
    }

    /// Returns the writes of the request, or `None` if it is neither a write nor a multi.
    pub(crate) fn writes(&self) -> Option<&[Write]> {
        if let Self::Write(write) = self {
            Some(core::slice::from_ref(write))
        } else if let Self::Multi(writes) = self {
            Some(writes)
        } else {
            None
        }
    }

    /// Appends the request as a frame.
    pub fn encode(&self, xid: Xid, out: &mut BytesMut) {
        put_frame(out, |out| {
            xid.put(out);
            self.tag().put(out);
            self.put_fields(out);
        });
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if a field is incomplete, a path is null, the kind of a watch is unknown, or
    /// a multi has a part that it does not allow.
    pub fn decode(mut body: Bytes) -> Result<(Xid, Self), DecodeError> {
        let xid = Xid::take(&mut body)?;
        let opcode = Opcode::take(&mut body)?;
        // ZooKeeper 3.9 knows check only as a part of a multi.
        if opcode == CHECK {
            return Ok((xid, Self::Unknown(opcode)));
        }
        let path_check = check_path(&body);
        let request = Self::take_fields(opcode, &mut body)?.unwrap_or(Self::Unknown(opcode));
        if matches!(request, Self::Write(_) | Self::Read(_)) {
            path_check?;
        }
        Ok((xid, request))
    }
}

impl Write {
    pub(crate) const fn adds_data(&self) -> bool {
        match self {
            Self::Create(_)
            | Self::Create2(_)
            | Self::CreateContainer(_)
            | Self::CreateTtl { .. }
            | Self::SetData { .. }
            | Self::SetAcl { .. } => true,
            Self::Delete { .. } | Self::Check { .. } => false,
        }
    }
}

/// Refuses the fields of a read or write if the first one, the path, is null. As an empty string
/// it would name the root.
fn check_path(fields: &[u8]) -> Result<(), DecodeError> {
    if fields.starts_with(&NULL.to_be_bytes()) {
        return Err(DecodeError::Invalid {
            what: "a path",
            why: "it must not be null",
        });
    }
    Ok(())
}

fn put_parts(parts: &[impl Operation], out: &mut BytesMut) {
    for part in parts {
        PartHeader::begin(part.tag(), -1, out);
        part.put_fields(out);
    }
    PartHeader::END.put(out);
}

impl Jute for Vec<Write> {
    fn put(&self, out: &mut BytesMut) {
        put_parts(self, out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_parts(input, |opcode, input| {
            check_path(input)?;
            let write = Write::take_fields(opcode, input)?;
            Ok(write.filter(|write| !matches!(write, Write::SetAcl { .. })))
        })
    }
}

impl Jute for Vec<Read> {
    fn put(&self, out: &mut BytesMut) {
        put_parts(self, out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_parts(input, |opcode, input| {
            check_path(input)?;
            let mut read = Read::take_fields(opcode, input)?;
            let Some(Read::GetData { watch, .. } | Read::GetChildren { watch, .. }) = &mut read
            else {
                return Ok(None);
            };
            // ZooKeeper ignores the flag here.
            *watch = false;
            Ok(read)
        })
    }
}

//! The values that requests and replies share.

use alloc::string::String;
use core::fmt;
use core::ops::BitOr;

use bytes::{Bytes, BytesMut};
use synod_core::DecodeError;

use super::jute::{Jute, codes, numbers, records};

/// The expected version that matches every version of a node.
pub const ANY_VERSION: i32 = -1;

numbers! {
    /// The number of a transaction. A later transaction has a greater one.
    pub struct Zxid(pub i64);

    /// The id of a session. No session has the id 0.
    pub struct SessionId(pub i64);

    /// The number that a client gives a request, and that the reply repeats.
    pub struct Xid(pub i32);

    /// The set of operations that an [`Acl`] allows.
    pub struct Permissions(pub i32);

    /// The kind of node that a create asks for. Despite the name, it is not a set of bits.
    pub struct CreateFlags(pub i32);
}

impl Xid {
    /// The xid of a watch event.
    pub const EVENT: Self = Self(-1);
    /// The xid of a ping. The reply to a ping always has it.
    pub const PING: Self = Self(-2);
    /// The xid that clients give an auth request.
    pub const AUTH: Self = Self(-4);
    /// The xid that clients give a setWatches request.
    pub const SET_WATCHES: Self = Self(-8);
}

impl Permissions {
    /// Allows reading the data and listing the children.
    pub const READ: Self = Self(1);
    /// Allows setting the data.
    pub const WRITE: Self = Self(2);
    /// Allows creating a child.
    pub const CREATE: Self = Self(4);
    /// Allows deleting a child.
    pub const DELETE: Self = Self(8);
    /// Allows setting the ACL.
    pub const ADMIN: Self = Self(16);
    /// Allows everything.
    pub const ALL: Self = Self(31);

    /// Returns whether the two sets have a permission in common.
    #[must_use]
    pub const fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Permissions {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl CreateFlags {
    /// A node that stays until a client deletes it.
    pub const PERSISTENT: Self = Self(0);
    /// A node that ends with its session.
    pub const EPHEMERAL: Self = Self(1);
    /// A persistent node whose name gets a sequence number.
    pub const PERSISTENT_SEQUENTIAL: Self = Self(2);
    /// An ephemeral node whose name gets a sequence number.
    pub const EPHEMERAL_SEQUENTIAL: Self = Self(3);
    /// A node that the server deletes after its last child.
    pub const CONTAINER: Self = Self(4);
    /// A node that the server deletes if it has no children and was not changed for some time.
    pub const TTL: Self = Self(5);
    /// A TTL node whose name gets a sequence number.
    pub const TTL_SEQUENTIAL: Self = Self(6);
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

records! {
    /// The metadata of a node.
    #[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
    pub struct Stat {
        /// The transaction that created the node.
        pub czxid: Zxid,
        /// The transaction that last set its data.
        pub mzxid: Zxid,
        /// The time of `czxid`, in milliseconds since 1970.
        pub ctime: i64,
        /// The time of `mzxid`, in milliseconds since 1970.
        pub mtime: i64,
        /// The number of changes of its data.
        pub version: i32,
        /// The number of creates and deletes of its children.
        pub cversion: i32,
        /// The number of changes of its ACL.
        pub aversion: i32,
        /// The session of an ephemeral node, and 0 for all other nodes.
        pub ephemeral_owner: SessionId,
        /// The length of its data in bytes.
        pub data_length: i32,
        /// The number of its children.
        pub num_children: i32,
        /// The transaction that last created or deleted a child.
        pub pzxid: Zxid,
    }

    /// An identity, or a pattern of identities.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
    pub struct Id {
        /// The way of authentication, such as `world`, `digest` or `ip`.
        pub scheme: String,
        /// The name within the scheme.
        pub id: String,
    }

    /// An entry of an access control list.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
    pub struct Acl {
        /// The allowed operations.
        pub permissions: Permissions,
        /// The clients to which the entry applies.
        pub id: Id,
    }
}

impl Id {
    /// Returns the identity `scheme:id`.
    #[must_use]
    pub fn new(scheme: impl Into<String>, id: impl Into<String>) -> Self {
        Self {
            scheme: scheme.into(),
            id: id.into(),
        }
    }
}

impl Acl {
    /// Returns the entry that gives `permissions` to every client.
    #[must_use]
    pub fn anyone(permissions: Permissions) -> Self {
        let id = Id::new("world", "anyone");
        Self { permissions, id }
    }
}

codes! {
    /// The reason why a server refuses a request.
    #[derive(thiserror::Error)]
    #[error("ZooKeeper error {} ({:?})", *self as i32, self)]
    #[non_exhaustive]
    pub enum ErrorCode {
        /// This part of a multi was valid, and a later part failed.
        RolledBack = 0,
        /// The server cannot do its work, for example because its disk is full.
        SystemError = -1,
        /// This part of a multi was not tried, because an earlier part failed.
        RuntimeInconsistency = -2,
        /// The server could not decode or process the request.
        MarshallingError = -5,
        /// The server lacks the operation, or has it disabled.
        Unimplemented = -6,
        /// The path, the flags or the TTL are invalid.
        BadArguments = -8,
        /// The new members have no quorum that is connected and up to date.
        NewConfigNoQuorum = -13,
        /// Another change of the members is under way.
        ReconfigInProgress = -14,
        /// The node or its parent does not exist.
        NoNode = -101,
        /// The ACL does not allow the operation.
        NoAuth = -102,
        /// The node does not have the expected version.
        BadVersion = -103,
        /// The parent is ephemeral.
        NoChildrenForEphemerals = -108,
        /// The node exists already.
        NodeExists = -110,
        /// The node has children.
        NotEmpty = -111,
        /// The session has ended.
        SessionExpired = -112,
        /// The ACL is empty or has an invalid entry.
        InvalidAcl = -114,
        /// The server does not accept the credentials.
        AuthFailed = -115,
        /// Another connection has resumed the session.
        SessionMoved = -118,
        /// The server accepts only reads.
        NotReadOnly = -119,
        /// A session that only one server knows cannot own an ephemeral node.
        EphemeralOnLocalSession = -120,
        /// The connection has no such watch.
        NoWatcher = -121,
        /// The request has not completed in time.
        RequestTimeout = -122,
        /// The server does not allow a change of its members.
        ReconfigDisabled = -123,
        /// The server requires authentication, and closes the session.
        AuthRequired = -124,
        /// The write would exceed a quota.
        QuotaExceeded = -125,
        /// The server is overloaded, and has not executed the request.
        Throttled = -127,
    }

    /// The change that a watch reports.
    pub enum EventType {
        /// The node was created.
        Created = 1,
        /// The node was deleted.
        Deleted = 2,
        /// Its data was set.
        DataChanged = 3,
        /// A child was created or deleted.
        ChildrenChanged = 4,
    }

    /// The kind of watch that addWatch sets. Both kinds stay after an event.
    pub enum WatchMode {
        /// Reports all changes of the node.
        Persistent = 0,
        /// Reports creates, deletes and new data of the node and of all its descendants.
        Recursive = 1,
    }

    /// The watches on a path that checkWatches and removeWatches refer to.
    pub enum WatchType {
        /// The one-shot watch of getChildren.
        Children = 1,
        /// The one-shot watch of getData or exists.
        Data = 2,
        /// Watches of all kinds.
        Any = 3,
        /// The watch of [`WatchMode::Persistent`].
        Persistent = 4,
        /// The watch of [`WatchMode::Recursive`].
        Recursive = 5,
    }
}

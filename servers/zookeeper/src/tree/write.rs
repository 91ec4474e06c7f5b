//! The checks of writes. A write that breaks several rules gets the error of the first check, so
//! the order of the checks is ZooKeeper's:
//!
//! | write | checks |
//! |---|---|
//! | create | flags, TTL, ACL, parent, CREATE there, path, no such node, parent's kind, quota |
//! | delete | not built in, parent, DELETE on the parent, node, version, no children |
//! | setData | path, node, WRITE, not the list of members, quota, version |
//! | setACL | path, ACL, node, ADMIN, version |
//! | check | path, node, READ, version |

use alloc::borrow::Cow;
use alloc::string::String;

use super::node::{History, Node};
use super::nodes::{Action, Edit, Nodes};
use super::path;
use super::quota::{self, Usage};
use super::read::permitted;
use super::record::{Fields, Kind, Record};
use super::stored::TTL_BITS;
use crate::acl::Caller;
use crate::wire::{
    ANY_VERSION, Acl, Create, CreateFlags, ErrorCode, Permissions, Response, SessionId, Stat,
    Write, Zxid,
};

/// The longest TTL, about 34 years: ZooKeeper stores it in 40 bits.
const MAX_TTL_MS: i64 = TTL_BITS;

/// The last sequence number. Clients sort names as text, so an eleventh digit would put the newest
/// contender for a lock first. ZooKeeper's numbers become negative after 2^31 - 1.
const MAX_SEQUENCE: u64 = 9_999_999_999;

/// The circumstances of a write. Replicas that apply the same writes in equal transactions have
/// equal trees.
#[derive(Clone, Copy, Debug)]
pub struct Transaction<'a> {
    zxid: Zxid,
    unix_ms: i64,
    session: SessionId,
    caller: &'a Caller,
    is_ttl_enabled: bool,
    enforces_quotas: bool,
}

impl<'a> Transaction<'a> {
    /// Returns the transaction `zxid` at the time `unix_ms`, in milliseconds since 1970. The
    /// ephemeral nodes that it creates belong to `session`.
    #[must_use]
    pub const fn new(zxid: Zxid, unix_ms: i64, session: SessionId, caller: &'a Caller) -> Self {
        Self {
            zxid,
            unix_ms,
            session,
            caller,
            is_ttl_enabled: true,
            enforces_quotas: false,
        }
    }

    /// Sets whether the transaction may create TTL nodes, as `extendedTypesEnabled` does. If not,
    /// such a create gets [`ErrorCode::Unimplemented`]. Default: `true`.
    #[must_use]
    pub const fn ttl_enabled(mut self, is_enabled: bool) -> Self {
        self.is_ttl_enabled = is_enabled;
        self
    }

    /// Sets whether hard limits apply, as `enforceQuota` does. If so, a create or setData that
    /// leaves a subtree above one gets [`ErrorCode::QuotaExceeded`]. Default: `false`.
    #[must_use]
    pub const fn quotas_enforced(mut self, is_enforced: bool) -> Self {
        self.enforces_quotas = is_enforced;
        self
    }
}

/// The outcome of a write that has passed its checks.
pub(super) struct Plan<'w> {
    pub(super) response: Response,
    pub(super) edit: Option<Edit<'w>>,
}

impl<'w> Plan<'w> {
    fn new(response: Response, path: impl Into<Cow<'w, str>>, action: Action) -> Self {
        let edit = Some(Edit::new(path, action));
        Self { response, edit }
    }
}

/// Checks writes against a tree. It cannot change the tree, so a refused write has no effect.
pub(super) struct Planner<'a> {
    pub(super) nodes: &'a Nodes,
    pub(super) transaction: &'a Transaction<'a>,
}

impl Planner<'_> {
    pub(super) fn plan<'w>(&self, write: &'w Write) -> Result<Plan<'w>, ErrorCode> {
        let with_stat = |path, stat| Response::Create2 { path, stat };
        match write {
            Write::Create(create) => {
                let kind = self.kind(create.flags, None)?;
                self.create(create, kind, |path, _| Response::Create(path))
            }
            Write::Create2(create) => {
                self.create(create, self.kind(create.flags, None)?, with_stat)
            }
            Write::CreateContainer(create) => {
                self.kind(create.flags, None)?;
                self.create(create, Kind::Container, with_stat)
            }
            Write::CreateTtl { create, ttl_ms } => {
                self.create(create, self.kind(create.flags, Some(*ttl_ms))?, with_stat)
            }
            Write::Delete { path, version } => self.delete(path, *version),
            Write::SetData {
                path,
                data,
                version,
            } => self.set_data(path, data.as_deref(), *version),
            Write::SetAcl { path, acl, version } => self.set_acl(path, acl, *version),
            Write::Check { path, version } => self.check(path, *version),
        }
    }

    /// Plans a part of a multi. There, ZooKeeper lets the flags of a create override its opcode.
    pub(super) fn plan_part<'w>(&self, write: &'w Write) -> Result<Plan<'w>, ErrorCode> {
        match write {
            Write::Create(create) | Write::Create2(create) | Write::CreateTtl { create, .. }
                if create.flags == CreateFlags::CONTAINER =>
            {
                let with_stat = |path, stat| Response::Create2 { path, stat };
                self.create(create, Kind::Container, with_stat)
            }
            Write::CreateTtl { create, .. } if create.flags < CreateFlags::CONTAINER => {
                let kind = self.kind(create.flags, None)?;
                self.create(create, kind, |path, _| Response::Create(path))
            }
            _ => self.plan(write),
        }
    }

    /// Checks the flags of a create, and its TTL if the request has that field.
    fn kind(&self, flags: CreateFlags, ttl_ms: Option<i64>) -> Result<Kind, ErrorCode> {
        match (flags, ttl_ms) {
            (CreateFlags::PERSISTENT | CreateFlags::PERSISTENT_SEQUENTIAL, None)
            | (CreateFlags::CONTAINER, None) => Ok(Kind::Persistent),
            (CreateFlags::EPHEMERAL | CreateFlags::EPHEMERAL_SEQUENTIAL, None) => {
                Ok(Kind::Ephemeral(self.transaction.session))
            }
            (CreateFlags::TTL | CreateFlags::TTL_SEQUENTIAL, _)
                if !self.transaction.is_ttl_enabled =>
            {
                Err(ErrorCode::Unimplemented)
            }
            (CreateFlags::TTL | CreateFlags::TTL_SEQUENTIAL, Some(ttl_ms @ 1..=MAX_TTL_MS)) => {
                Ok(Kind::Ttl { ttl_ms })
            }
            _ => Err(ErrorCode::BadArguments),
        }
    }

    fn create<'w>(
        &self,
        create: &'w Create,
        kind: Kind,
        respond: fn(String, Stat) -> Response,
    ) -> Result<Plan<'w>, ErrorCode> {
        let Transaction { zxid, unix_ms, .. } = *self.transaction;
        let parent_path = path::parent(&create.path)?;
        let acl = self.transaction.caller.resolve(&create.acl)?;
        let parent = self.permitted(parent_path, Permissions::CREATE)?;
        let creates = parent.directory.history.creates;
        let path = final_path(create, creates)?;
        path::validate(&path)?;
        let name = path::name(&path).as_bytes();
        if path == "/" || parent.directory.children.get(name).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if matches!(parent.record.fields().kind, Kind::Ephemeral(_)) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        self.check_quota(&path, || {
            Usage::of(create.data.as_deref().unwrap_or_default())
        })?;
        let node = Node {
            record: Record::new(&Fields {
                name,
                kind,
                czxid: zxid,
                mzxid: zxid,
                ctime: unix_ms,
                mtime: unix_ms,
                version: 0,
                aversion: 0,
                data: create.data.as_deref(),
            }),
            directory: self.nodes.indexes.acls.blank(&acl),
        };
        let history = History {
            creates: creates.saturating_add(1),
            pzxid: zxid,
        };
        let response = respond(String::from(&*path), node.stat());
        Ok(Plan::new(response, path, Action::Insert(node, history)))
    }

    fn delete<'w>(&self, path: &'w str, version: i32) -> Result<Plan<'w>, ErrorCode> {
        if path::BUILT_IN.contains(&path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.permitted(path::parent(path)?, Permissions::DELETE)?;
        let node = self.nodes.find(path)?;
        next_version(node.record.fields().version, version)?;
        if node.has_children() {
            return Err(ErrorCode::NotEmpty);
        }
        let history = History {
            pzxid: self.transaction.zxid,
            ..parent.directory.history
        };
        Ok(Plan::new(Response::Delete, path, Action::Remove(history)))
    }

    fn set_data<'w>(
        &self,
        path: &'w str,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<Plan<'w>, ErrorCode> {
        path::validate(path)?;
        let old = self.permitted(path, Permissions::WRITE)?;
        // The members follow this node, so only a reconfiguration may change it.
        if path == path::CONFIG {
            return Err(ErrorCode::BadArguments);
        }
        self.check_quota(path, || {
            Usage::between(old.data(), data.unwrap_or_default())
        })?;
        let version = next_version(old.record.fields().version, version)?;
        let Transaction { zxid, unix_ms, .. } = *self.transaction;
        let node = old.with_data(data, version, zxid, unix_ms);
        let response = Response::SetData(node.stat());
        Ok(Plan::new(response, path, Action::SetData(node)))
    }

    fn set_acl<'w>(&self, path: &'w str, acl: &[Acl], version: i32) -> Result<Plan<'w>, ErrorCode> {
        path::validate(path)?;
        let acl = self.transaction.caller.resolve(acl)?;
        let old = self.permitted(path, Permissions::ADMIN)?;
        let aversion = next_version(old.record.fields().aversion, version)?;
        let node = old.with_acl(self.nodes.indexes.acls.blank(&acl), aversion);
        let response = Response::SetAcl(node.stat());
        Ok(Plan::new(response, path, Action::Replace(node)))
    }

    fn check(&self, path: &str, version: i32) -> Result<Plan<'static>, ErrorCode> {
        path::validate(path)?;
        let node = self.permitted(path, Permissions::READ)?;
        next_version(node.record.fields().version, version)?;
        Ok(Plan {
            response: Response::Check,
            edit: None,
        })
    }

    fn check_quota(&self, path: &str, growth: impl FnOnce() -> Usage) -> Result<(), ErrorCode> {
        if self.transaction.enforces_quotas
            && quota::find(self.nodes, path).is_some_and(|quota| quota.refuses(growth()))
        {
            return Err(ErrorCode::QuotaExceeded);
        }
        Ok(())
    }

    fn permitted(&self, path: &str, permissions: Permissions) -> Result<&Node, ErrorCode> {
        permitted(self.nodes, path, self.transaction.caller, permissions)
    }
}

/// Returns the path of a new node, which ends in `sequence` if the create is sequential.
fn final_path(create: &Create, sequence: u64) -> Result<Cow<'_, str>, ErrorCode> {
    match create.flags {
        CreateFlags::PERSISTENT_SEQUENTIAL
        | CreateFlags::EPHEMERAL_SEQUENTIAL
        | CreateFlags::TTL_SEQUENTIAL => match sequence {
            ..=MAX_SEQUENCE => Ok(alloc::format!("{}{sequence:010}", create.path).into()),
            _ => Err(ErrorCode::BadArguments),
        },
        _ => Ok(Cow::Borrowed(&create.path)),
    }
}

/// Checks the version that a write expects, and returns the version after the write. Versions wrap
/// around and skip [`ANY_VERSION`], which a client could not expect.
fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != ANY_VERSION && expected != current {
        return Err(ErrorCode::BadVersion);
    }
    Ok(match current.wrapping_add(1) {
        ANY_VERSION => 0,
        next => next,
    })
}

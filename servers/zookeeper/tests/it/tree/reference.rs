//! A slow tree that is obviously right: a flat map of paths, which each question scans.

use std::collections::BTreeMap;

use super::*;

pub(super) type Event = (EventType, String, Vec<Acl>);

#[derive(Clone, Default)]
pub(super) struct Reference {
    pub(super) nodes: BTreeMap<String, Node>,
    pub(super) events: Vec<Event>,
}

#[derive(Clone, Default)]
pub(super) struct Node {
    pub(super) stat: Stat,
    pub(super) data: Option<Bytes>,
    pub(super) acl: Vec<Acl>,
    creates: u64,
    is_container: bool,
    ttl_ms: Option<i64>,
}

pub(super) struct Context<'a> {
    pub(super) zxid: Zxid,
    pub(super) unix_ms: i64,
    pub(super) session: SessionId,
    pub(super) caller: &'a Caller,
}

impl Context<'_> {
    pub(super) fn transaction(&self) -> Transaction<'_> {
        Transaction::new(self.zxid, self.unix_ms, self.session, self.caller)
    }
}

fn parent(path: &str) -> &str {
    &path[..path.rfind('/').unwrap().max(1)]
}

fn require(condition: bool, error: ErrorCode) -> Result<(), ErrorCode> {
    condition.then_some(()).ok_or(error)
}

fn require_version(actual: i32, expected: i32) -> Result<(), ErrorCode> {
    require(
        [ANY_VERSION, actual].contains(&expected),
        ErrorCode::BadVersion,
    )
}

impl Reference {
    /// Copies the built-in nodes, which a story checks.
    pub(super) fn new() -> Self {
        let tree = Tree::new();
        let mut reference = Self::default();
        for path in ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"] {
            let node = Node {
                stat: tree.stat(path).unwrap(),
                data: Some(Bytes::new()),
                acl: tree.acl(path).unwrap().to_vec(),
                ..Node::default()
            };
            reference.nodes.insert(path.into(), node);
        }
        reference
    }

    /// Applies a write whose path, flags and ACL are valid.
    pub(super) fn write(&mut self, write: &Write, at: &Context<'_>) -> Result<Response, ErrorCode> {
        match write {
            Write::Create(create) => self.create(create, None, at).map(Response::Create),
            Write::Create2(create) | Write::CreateContainer(create) => {
                self.create(create, None, at).map(|path| self.created(path))
            }
            Write::CreateTtl { create, ttl_ms } => self
                .create(create, Some(*ttl_ms), at)
                .map(|path| self.created(path)),
            Write::Delete { path, version } => {
                require(
                    path != "/" && !path.starts_with("/zookeeper"),
                    ErrorCode::BadArguments,
                )?;
                self.access(parent(path), Permissions::DELETE, at)?;
                let stat = self.nodes.get(path).ok_or(ErrorCode::NoNode)?.stat;
                require_version(stat.version, *version)?;
                require(stat.num_children == 0, ErrorCode::NotEmpty)?;
                self.remove(path, at.zxid);
                Ok(Response::Delete)
            }
            Write::SetData {
                path,
                data,
                version,
            } => {
                let node = self.access(path, Permissions::WRITE, at)?;
                require_version(node.stat.version, *version)?;
                node.data.clone_from(data);
                node.stat.data_length = data.as_ref().map_or(0, Bytes::len) as i32;
                node.stat.version += 1;
                node.stat.mzxid = at.zxid;
                node.stat.mtime = at.unix_ms;
                self.report(EventType::DataChanged, path);
                Ok(Response::SetData(self.nodes[path].stat))
            }
            Write::SetAcl { path, acl, version } => {
                let node = self.access(path, Permissions::ADMIN, at)?;
                require_version(node.stat.aversion, *version)?;
                node.acl.clone_from(acl);
                node.stat.aversion += 1;
                Ok(Response::SetAcl(node.stat))
            }
            Write::Check { path, version } => {
                let node = self.access(path, Permissions::READ, at)?;
                require_version(node.stat.version, *version).map(|()| Response::Check)
            }
        }
    }

    pub(super) fn multi(&mut self, writes: &[Write], at: &Context<'_>) -> Response {
        let mut attempt = self.clone();
        let mut parts = Vec::from_iter(writes.iter().map(|write| attempt.write(write, at)));
        match parts.iter().position(Result::is_err) {
            Some(failed) => {
                parts[..failed].fill(Err(ErrorCode::RolledBack));
                parts[failed + 1..].fill(Err(ErrorCode::RuntimeInconsistency));
            }
            None => *self = attempt,
        }
        Response::Multi(parts)
    }

    pub(super) fn remove(&mut self, path: &str, zxid: Zxid) {
        self.report(EventType::Deleted, path);
        self.nodes.remove(path);
        self.change_children(parent(path), -1, zxid);
    }

    /// Returns the paths of the descendants of `path`, relative to it.
    pub(super) fn below(&self, path: &str) -> Vec<&str> {
        let prefix = format!("{}/", path.trim_end_matches('/'));
        let relative = self
            .nodes
            .keys()
            .filter_map(|other| other.strip_prefix(&prefix));
        relative.filter(|rest| !rest.is_empty()).collect()
    }

    pub(super) fn ephemerals(&self) -> Vec<(SessionId, String)> {
        let nodes = self.nodes.iter();
        let owned = nodes.map(|(path, node)| (node.stat.ephemeral_owner, path.clone()));
        let mut owned = Vec::from_iter(owned.filter(|(owner, _)| owner.0 != 0));
        owned.sort();
        owned
    }

    /// Returns the node that a sweep deletes first, and the time from which it does.
    pub(super) fn first_due(&self) -> Option<(i64, String)> {
        let childless = self
            .nodes
            .iter()
            .filter(|(_, node)| node.stat.num_children == 0);
        let due = childless.filter_map(|(path, node)| match node.ttl_ms {
            Some(ttl_ms) => Some((node.stat.mtime + ttl_ms + 1, path.clone())),
            None => (node.is_container && node.stat.cversion > 0).then(|| (0, path.clone())),
        });
        due.min()
    }

    fn create(
        &mut self,
        create: &Create,
        ttl_ms: Option<i64>,
        at: &Context<'_>,
    ) -> Result<String, ErrorCode> {
        let mut path = create.path.clone();
        let above = self.access(parent(&path), Permissions::CREATE, at)?.clone();
        if [2, 3, 6].contains(&create.flags.0) {
            path += &format!("{:010}", above.creates);
        }
        require(!self.nodes.contains_key(&path), ErrorCode::NodeExists)?;
        require(
            above.stat.ephemeral_owner.0 == 0,
            ErrorCode::NoChildrenForEphemerals,
        )?;
        let is_ephemeral = [1, 3].contains(&create.flags.0);
        let node = Node {
            stat: Stat {
                czxid: at.zxid,
                mzxid: at.zxid,
                pzxid: at.zxid,
                ctime: at.unix_ms,
                mtime: at.unix_ms,
                ephemeral_owner: if is_ephemeral {
                    at.session
                } else {
                    SessionId(0)
                },
                data_length: create.data.as_ref().map_or(0, Bytes::len) as i32,
                ..Stat::default()
            },
            data: create.data.clone(),
            acl: create.acl.clone(),
            creates: 0,
            is_container: create.flags == CreateFlags::CONTAINER,
            ttl_ms,
        };
        self.nodes.insert(path.clone(), node);
        self.report(EventType::Created, &path);
        self.change_children(parent(&path), 1, at.zxid).creates += 1;
        Ok(path)
    }

    fn created(&self, path: String) -> Response {
        let stat = self.nodes[&path].stat;
        Response::Create2 { path, stat }
    }

    fn change_children(&mut self, path: &str, growth: i32, zxid: Zxid) -> &mut Node {
        self.report(EventType::ChildrenChanged, path);
        let node = self.nodes.get_mut(path).unwrap();
        node.stat.num_children += growth;
        node.stat.cversion += 1;
        node.stat.pzxid = zxid;
        node
    }

    fn access(
        &mut self,
        path: &str,
        needed: Permissions,
        at: &Context<'_>,
    ) -> Result<&mut Node, ErrorCode> {
        let node = self.nodes.get_mut(path).ok_or(ErrorCode::NoNode)?;
        require(at.caller.may(needed, &node.acl), ErrorCode::NoAuth)?;
        Ok(node)
    }

    fn report(&mut self, event: EventType, path: &str) {
        let acl = self.nodes[path].acl.clone();
        self.events.push((event, path.into(), acl));
    }
}

//! Random requests. Most are valid and meet each other, and some break each rule.

use bytes::Bytes;
use synod::core::machine::Rng;
use synod_zookeeper::wire::{
    ANY_VERSION, Acl, Create, CreateFlags, Id, Permissions, Read, Request, Response, WatchMode,
    WatchType, Watches, Write, Zxid,
};

use crate::servers::Version;

/// The node below which the requests work. No request deletes it.
pub(crate) const TOP: &str = "/t";

/// The number of connections that send requests.
pub(crate) const ACTORS: usize = 3;

const VALID_IDS: &[(&str, &str)] = &[
    ("world", "anyone"),
    ("auth", ""),
    ("auth", "ignored"),
    ("digest", "ann:/z4T+iO8KvuCdw3Y3chpp6R6RTg="),
    ("digest", "bob:se9avWhzIb3LJ+wkEZVXffVlT/g="),
    ("ip", "127.0.0.1"),
    ("ip", "127.9.9.9/8"),
    ("ip", "10.0.0.0/8"),
    ("ip", "0.0.0.0/0"),
];

/// Most of these are invalid.
const ODD_IDS: &[(&str, &str)] = &[
    ("world", "bob"),
    ("digest", "ann"),
    ("digest", "ann:"),
    ("digest", ":hash"),
    ("digest", "a:b:c"),
    ("ip", "127.0.0"),
    ("ip", "127.0.0.256"),
    ("ip", "127.0.0.1/33"),
    ("ip", "127.0.0.1/"),
    ("ip", "localhost"),
    ("super", ""),
    ("unknown", "x"),
    ("", ""),
];

/// Endings of a path. Most of these make it invalid.
const ODD_ENDINGS: &[&str] = &[
    "/",
    "//a",
    "/.",
    "/..",
    "/./a",
    "/../a",
    "/.a",
    "/...",
    "/a\0",
    "/\u{1f}",
    "/ ",
    "/\u{7f}",
    "/\u{9f}",
    "/\u{a0}",
    "/\u{d7ff}",
    "/\u{e000}",
    "/\u{f8ff}",
    "/\u{f900}",
    "/\u{ffef}",
    "/\u{fff0}",
];

/// The source of the requests of a run.
pub(crate) struct Draw {
    pub(crate) rng: Rng,
    version: Version,
    first_zxid: Zxid,
    /// The number of the connection for which requests are drawn.
    pub(crate) actor: usize,
    /// The paths that probably exist below [`TOP`].
    nodes: Vec<String>,
    /// The last paths that were drawn. Requests return to them, so that they meet watches.
    recent: Vec<String>,
    /// The paths on which each connection has asked for a watch.
    watched: [Vec<String>; ACTORS],
    /// Whether an ACL may deny reading, and whether there are watches and exists. 3.8 checks no
    /// ACL for an event or for exists, so a run on it has only one of the two.
    hides_nodes: bool,
    has_watches: bool,
}

impl Draw {
    pub(crate) fn new(seed: u64, version: Version, first_zxid: Zxid) -> Self {
        let is_odd = seed % 2 == 1;
        Self {
            rng: Rng::new(seed),
            version,
            first_zxid,
            actor: 0,
            nodes: Vec::new(),
            recent: vec![TOP.into()],
            watched: Default::default(),
            hides_nodes: version == Version::V3_9 || is_odd,
            has_watches: version == Version::V3_9 || !is_odd,
        }
    }

    pub(crate) fn learn(&mut self, request: &Request, response: &Response) {
        match (request, response) {
            (_, Response::Create(path) | Response::Create2 { path, .. }) => {
                self.nodes.push(path.clone());
            }
            (Request::Write(Write::Delete { path, .. }), _) => {
                self.nodes.retain(|node| node != path);
            }
            (Request::Multi(writes), Response::Multi(parts)) => {
                for (write, part) in writes.iter().zip(parts.iter().flatten()) {
                    self.learn(&Request::Write(write.clone()), part);
                }
            }
            _ => {}
        }
    }

    /// Draws requests that a connection sends without waiting.
    pub(crate) fn pipeline(&mut self) -> Vec<Request> {
        let mut requests = Vec::new();
        for _ in 0..self.one_of(&[1, 1, 2, 4, 8]) {
            requests.push(self.request());
            // Until ZooKeeper has committed a setACL, it checks later writes against the old ACL.
            if let Some(Request::Write(Write::SetAcl { .. })) = requests.last() {
                break;
            }
        }
        requests
    }

    fn request(&mut self) -> Request {
        match self.rng.below(100) {
            0..18 => Request::Write(self.create()),
            18..38 => Request::Write(self.change()),
            38..43 => Request::Write(Write::SetAcl {
                path: self.path_below_top(),
                acl: self.acl(),
                version: self.version(),
            }),
            43..55 => Request::Multi(self.few(Self::part)),
            55..78 => Request::Read(self.read()),
            78..81 => Request::MultiRead(self.few(|draw| {
                let path = draw.path();
                match draw.percent(50) {
                    true => Read::GetData { path, watch: true },
                    false => Read::GetChildren { path, watch: true },
                }
            })),
            81..94 if self.has_watches => self.watch_request(),
            94 => Request::Sync { path: self.path() },
            95 => Request::WhoAmI,
            96..99 => {
                let path = self.path();
                let prefix = self.one_of(&["", " ", "/", "/t/", "t", &path]).into();
                Request::GetEphemerals { prefix }
            }
            _ => Request::Ping,
        }
    }

    fn create(&mut self) -> Write {
        let mut create = Create {
            path: self.new_path(),
            data: self.data(),
            acl: self.acl(),
            flags: CreateFlags(self.one_of(&[0, 0, 0, 0, 1, 1, 2, 3])),
        };
        if self.percent(5) {
            create.flags = CreateFlags(self.one_of(&[-1, 4, 5, 6, 7]));
        }
        match self.rng.below(10) {
            0..4 => Write::Create(create),
            4..8 => Write::Create2(create),
            8 => {
                create.flags = CreateFlags(self.one_of(&[4, 4, 4, 4, 4, 0, 2, 5, 7]));
                Write::CreateContainer(create)
            }
            _ => {
                create.flags = CreateFlags(self.one_of(&[5, 5, 5, 5, 6, 6, 6, 0, 3, 4, -1, 7]));
                let longest = (1 << 40) - 1;
                let ttl_ms = self.one_of(&[1, 60_000, 60_000, longest, longest + 1, 0]);
                Write::CreateTtl { create, ttl_ms }
            }
        }
    }

    fn change(&mut self) -> Write {
        let version = self.version();
        if self.percent(50) {
            let path = self.path_below_top();
            return Write::Delete { path, version };
        }
        Write::SetData {
            path: self.path(),
            data: self.data(),
            version,
        }
    }

    /// Draws a part of a multi.
    fn part(&mut self) -> Write {
        let part = match self.rng.below(5) {
            0..2 => self.create(),
            2..4 => self.change(),
            _ => Write::Check {
                path: self.path(),
                version: self.version(),
            },
        };
        match part {
            // 3.9 takes the multi for malformed.
            Write::Create(create) | Write::Create2(create) | Write::CreateContainer(create)
                if !matches!(create.flags.0, 0..=4) =>
            {
                self.part()
            }
            // 3.8 answers these as a create.
            Write::Create2(create) | Write::CreateContainer(create)
                if self.version == Version::V3_8 =>
            {
                Write::Create(create)
            }
            part => part,
        }
    }

    fn read(&mut self) -> Read {
        let path = self.path();
        let watch = self.sets_one_shot_watches() && self.percent(70);
        if watch {
            self.watched[self.actor].push(path.clone());
        }
        match self.rng.below(10) {
            0..2 if self.has_watches => Read::Exists { path, watch },
            0..4 => Read::GetData { path, watch },
            4..6 => Read::GetChildren { path, watch },
            6 => Read::GetChildren2 { path, watch },
            7..9 => Read::GetAcl { path },
            _ => Read::GetAllChildrenNumber { path },
        }
    }

    fn watch_request(&mut self) -> Request {
        use WatchType::{Any, Children, Data, Persistent, Recursive};
        let path = self.path();
        let kind = match self.version {
            Version::V3_9 => self.one_of(&[Children, Data, Any, Persistent, Recursive]),
            Version::V3_8 if self.sets_one_shot_watches() => self.one_of(&[Children, Data, Any]),
            Version::V3_8 => Any,
        };
        let mode = self.one_of(&[WatchMode::Persistent, WatchMode::Recursive]);
        if self.sets(mode) && self.percent(33) {
            self.watched[self.actor].push(path.clone());
            return Request::AddWatch { path, mode };
        }
        let mut latest = self.watched[self.actor].iter().rev();
        let path = latest
            .nth(self.rng.below(4) as usize)
            .cloned()
            .unwrap_or(path);
        // 3.8 may confirm a watch that has fired.
        match self.version == Version::V3_9 && self.percent(60) {
            true => Request::CheckWatches { path, kind },
            false => Request::RemoveWatches { path, kind },
        }
    }

    pub(crate) fn set_watches(&mut self, last_zxid: Zxid) -> Request {
        let relative_zxid = self
            .rng
            .within(self.first_zxid.0 as u64, last_zxid.0 as u64);
        let mut watches = Watches {
            relative_zxid: Zxid(relative_zxid as i64),
            ..Watches::default()
        };
        if self.sets_one_shot_watches() {
            watches.data = self.few(Self::path);
            watches.exist = self.few(Self::new_path);
            watches.children = self.few(Self::path);
        }
        if self.percent(30) {
            return Request::SetWatches(watches);
        }
        let mut paths = |mode| match self.sets(mode) {
            true => self.few(Self::path),
            false => Vec::new(),
        };
        Request::SetWatches2 {
            watches,
            persistent: paths(WatchMode::Persistent),
            recursive: paths(WatchMode::Recursive),
        }
    }

    /// In 3.8 a watch replaces a watch of another kind on the same path, so each connection keeps
    /// to one kind there.
    fn sets_one_shot_watches(&self) -> bool {
        self.has_watches && (self.version == Version::V3_9 || self.actor == 2)
    }

    fn sets(&self, mode: WatchMode) -> bool {
        self.has_watches && (self.version == Version::V3_9 || self.actor == mode as usize)
    }

    /// Draws a path that mostly exists.
    fn path(&mut self) -> String {
        let path = match self.rng.below(100) {
            0..12 => TOP.into(),
            12..22 => return self.new_path(),
            22..60 => self.rng.pick(&self.recent).unwrap().clone(),
            _ => self.node(),
        };
        self.remember(path)
    }

    /// Draws a path other than [`TOP`], which a run needs until its end.
    fn path_below_top(&mut self) -> String {
        match self.path() {
            path if path == TOP => self.new_path(),
            path => path,
        }
    }

    /// Draws a path whose parent mostly exists.
    fn new_path(&mut self) -> String {
        let parent = match self.percent(35) {
            true => TOP.into(),
            false => self.node(),
        };
        let path = match self.rng.below(100) {
            0..7 => format!("{parent}{}", self.one_of(ODD_ENDINGS)),
            7..9 => self.one_of(&["t", "t/a", "/t//a/b", "/missing/a"]).into(),
            9..25 => self.rng.pick(&self.recent).unwrap().replace("/a", "/b"),
            _ => format!("{parent}/{}", self.one_of(&["a", "b", "ab", "c-", "é"])),
        };
        match path == TOP {
            true => self.new_path(),
            false => self.remember(path),
        }
    }

    fn node(&mut self) -> String {
        let node = self.rng.pick(&self.nodes);
        node.map_or(TOP, String::as_str).into()
    }

    fn remember(&mut self, path: String) -> String {
        self.recent.insert(0, path.clone());
        self.recent.truncate(6);
        path
    }

    fn acl(&mut self) -> Vec<Acl> {
        if self.percent(65) {
            return vec![Acl::anyone(Permissions::ALL)];
        }
        let mut acl = self.few(|draw| {
            let ids = draw.one_of(&[VALID_IDS, VALID_IDS, VALID_IDS, VALID_IDS, ODD_IDS]);
            let (scheme, id) = draw.one_of(ids);
            let some = draw.rng.below(32) as i32;
            Acl {
                permissions: Permissions(draw.one_of(&[some, some, 31, 1, 0, -1])),
                id: Id::new(scheme, id),
            }
        });
        if !self.hides_nodes {
            acl.push(Acl::anyone(Permissions::READ));
        }
        acl
    }

    fn data(&mut self) -> Option<Bytes> {
        let data: [Option<&'static [u8]>; 4] = [None, Some(b""), Some(b"x"), Some(b"\0\xffdata")];
        self.one_of(&data).map(Bytes::from_static)
    }

    fn version(&mut self) -> i32 {
        match self.percent(70) {
            true => ANY_VERSION,
            false => self.one_of(&[0, 0, 0, 1, 2, -2]),
        }
    }

    /// Draws up to four values.
    fn few<T>(&mut self, one: fn(&mut Self) -> T) -> Vec<T> {
        let count = self.one_of(&[0, 1, 1, 1, 2, 2, 2, 3, 3, 4]);
        (0..count).map(|_| one(self)).collect()
    }

    pub(crate) fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        *self.rng.pick(choices).unwrap()
    }

    fn percent(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }
}

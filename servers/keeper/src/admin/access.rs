//! Who may see paths, data and sessions. A visitor sees the paths and the data that it could read
//! as a client of the plain port, from the same address and with the same login. ZooKeeper has no
//! permission for sessions, so each admitted visitor sees all but the imported ones.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap};
use hyper::http::uri::Authority;
use synod_monitor::Task;
use synod_zookeeper::wire::{Permissions, SessionId};
use synod_zookeeper::{Caller, Tree};

use crate::shared::Shared;

/// The most ancestors that are checked for a path in a list. Each costs a search from the root.
const MAX_ANCESTORS: usize = 64;

/// A connection to a port for HTTP.
#[derive(Clone)]
pub(super) struct Visit {
    pub(super) shared: Arc<Shared>,
    pub(super) task: Arc<Task>,
    pub(super) peer: IpAddr,
    /// The address of this machine at which the visitor has arrived.
    pub(super) local: IpAddr,
}

/// The status and the text of a request that has failed.
pub(super) struct Refusal(pub(super) StatusCode, pub(super) String);

impl Visit {
    /// Returns the identities under which the visitor reads.
    pub(super) fn caller(&self, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let forbidden = |why: &str| Err(Refusal(StatusCode::FORBIDDEN, why.into()));
        let unauthorized = |why: &str| Err(Refusal(StatusCode::UNAUTHORIZED, why.into()));
        let config = &self.shared.config;
        let plain = self.shared.address.ip().to_canonical();
        if !config.has_plain_port || !(plain.is_unspecified() || plain == self.local) {
            return forbidden("paths and sessions are shown only at the address of clientPort");
        }
        let rules = self.shared.inspect(|machine| machine.config().clone());
        let login = basic_login(headers);
        let verified = login.as_ref().and_then(|login| {
            let (user, password) = login.split_once(':')?;
            rules.log_in(self.peer, user, password)
        });
        let caller = match verified {
            Some(caller) => caller,
            None if !config.monitoring.allows_anonymous => {
                if login.is_none() {
                    return unauthorized("log in as the user of superDigest or of the JAAS file");
                }
                let cause = format_args!("{}: a wrong user or password", self.peer);
                self.task.incident(self.shared.now(), "login", cause);
                return unauthorized("the user or the password is wrong");
            }
            None if !self.is_own_host(headers) => {
                return unauthorized("log in, or use the IP address of this server");
            }
            None => {
                let mut caller = rules.caller(self.peer);
                let mut digest = |it: String| caller.authenticate("digest", it.as_bytes(), None);
                if login.is_some_and(|login| digest(login).is_err()) {
                    return unauthorized("the user name is too long");
                }
                caller
            }
        };
        if !rules.admits(&caller) {
            return unauthorized("this server requires a login of another scheme");
        }
        Ok(caller)
    }

    /// Refuses a visitor from another machine that has no login.
    pub(super) fn check_local_or_login(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        if self.peer.is_loopback() || self.peer == self.local {
            return Ok(());
        }
        self.caller(headers).map(drop)
    }

    /// Returns whether the request names this server. A foreign site can point its own name at
    /// this address, and then read through the browser of its visitor (DNS rebinding). The browser
    /// gives that site no password, so a verified login needs no such check.
    fn is_own_host(&self, headers: &HeaderMap) -> bool {
        let header = headers.get(HOST);
        let Some(Ok(authority)) = header.map(|it| Authority::try_from(it.as_bytes())) else {
            return false;
        };
        let host = authority.host().trim_matches(['[', ']']);
        let config = &self.shared.config;
        let admin = config.monitoring.admin.iter().map(|port| &port.address);
        let own = admin.chain(config.members.get(&config.id).map(|it| &it.peer));
        let mut names = own.filter_map(|it| it.host.as_deref()).chain(["localhost"]);
        host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
    }
}

/// Returns `user:password`.
fn basic_login(headers: &HeaderMap) -> Option<String> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let login = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    let login = String::from_utf8(login).ok();
    login.filter(|_| scheme.eq_ignore_ascii_case("basic"))
}

/// Only a caller that passes all lists passes the empty one.
fn passes_all_lists(caller: &Caller) -> bool {
    caller.may(Permissions::READ, &[])
}

/// Returns the sessions whose ids the caller must not see. With the id of an imported session it
/// could close that session, and so delete ephemeral nodes despite their ACLs.
pub(super) fn hidden_sessions(shared: &Shared, caller: &Caller) -> BTreeSet<SessionId> {
    if passes_all_lists(caller) {
        return BTreeSet::new();
    }
    shared.inspect(|machine| machine.state().imported_sessions().collect())
}

/// Returns whether the caller could find a path by listing children, if the node existed.
pub(super) fn may_find(caller: &Caller, tree: &Tree, path: &str) -> bool {
    if passes_all_lists(caller) {
        return true;
    }
    let ancestors = path.match_indices('/').map(|(end, _)| &path[..end.max(1)]);
    let mut lists = ancestors.map_while(|it| tree.acl(it)).enumerate();
    path.starts_with('/')
        && lists.all(|(depth, acl)| depth < MAX_ANCESTORS && caller.may(Permissions::READ, acl))
}

//! From gossip to the layout of the copies, and to the node for each request.
//!
//! A member that is down gets no requests from then on, but keeps its place in the layout for a
//! grace period. Its keys still have two copies, and most members return after a pause or a
//! restart. To drop it at once would move its data twice, and several changes in quick succession
//! can give a key replicas of which none has its latest write.
//!
//! | tag of a member | content |
//! |---|---|
//! | `store` | the address of its replica, until SIGUSR1 retires it |
//! | `http` | its address for requests, once it is ready |
//! | `away` | the members that it keeps in the layout, so that a new node has the same layout |
//! | `status` | figures for the page |

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use axum::BoxError;
use synod_gossip::{Change, Gossip, Member};
use synod_replicate::{Members, Server, Status};
use tokio::sync::watch;

/// The task that keeps the replica of this node in step with gossip.
pub(crate) struct Cluster<'a> {
    pub gossip: &'a Gossip,
    pub server: &'a Server,
    pub http: SocketAddr,
    pub expect: usize,
    pub grace: Duration,
}

/// What a node knows of the cluster.
#[derive(Clone, Default)]
pub(crate) struct View {
    /// The members that are up, by name.
    pub up: BTreeMap<String, Member>,
    /// The members that this node has seen go down, with the time.
    away: BTreeMap<String, (Member, Instant)>,
    /// The names and addresses of the replicas in the layout.
    pub stores: BTreeMap<String, String>,
    members: Option<Members>,
    pub status: Status,
}

impl Cluster<'_> {
    /// Follows the changes of the members until this node has left.
    pub(crate) async fn follow(self, publish: watch::Sender<View>) -> Result<(), BoxError> {
        let mut changes = self.gossip.changes();
        let mut ticks = tokio::time::interval(Duration::from_millis(200));
        let mut retire = crate::signals::user_signals()?;
        let mut view = View::default();
        loop {
            tokio::select! {
                change = changes.next() => view.apply(change.ok_or("gossip has ended")?),
                _ = retire.recv() => self.gossip.remove_tag("store").await?,
                _ = ticks.tick() => {
                    view.end_grace(self.grace);
                    view.status = self.server.values().status().await?;
                    self.announce(&view).await;
                }
            }
            self.place(&mut view);
            publish.send_replace(view.clone());
        }
    }

    fn place(&self, view: &mut View) {
        let stores = view.wanted_stores();
        // A node that knows too few members would take a session on the others for logged out.
        if stores == view.stores || view.members.is_none() && stores.len() < self.expect {
            return;
        }
        let list = stores
            .iter()
            .map(|(name, store)| format!("{name}={store},"));
        match String::from_iter(list).parse::<Members>() {
            Ok(members) => {
                tracing::info!(members = ?stores.keys(), "new layout");
                self.server.set_members(members.clone());
                view.members = Some(members);
            }
            Err(why) => tracing::error!(%why, "the layout stays"),
        }
        view.stores = stores;
    }

    async fn announce(&self, view: &View) {
        let away = view.away.iter();
        let away = away.filter_map(|(name, (it, _))| Some(format!("{name}={},", it.tag("store")?)));
        self.set_tag("away", away.collect()).await;
        let status = &view.status;
        let figures = format!(
            "{} {} {} {} {}",
            status.partitions,
            status.keys,
            status.filling,
            status.handing_over,
            status.repaired_keys
        );
        self.set_tag("status", figures).await;
        if self.server.ready(Duration::ZERO).await.is_ok() {
            self.set_tag("http", self.http.to_string()).await;
        }
    }

    async fn set_tag(&self, key: &str, value: String) {
        if self.gossip.local().tag(key) != Some(&value)
            && let Err(why) = self.gossip.set_tag(key, value).await
        {
            tracing::warn!(key, %why, "cannot set a tag");
        }
    }
}

impl View {
    /// Returns the members in the order in which the hash ring prefers them for a key. The first
    /// three store it.
    pub(crate) fn preference(&self, key: &str) -> impl Iterator<Item = &String> {
        let ids = self
            .members
            .as_ref()
            .map(|all| all.layout().preference(key));
        let name = |id| self.stores.keys().find(|name| Members::id(name) == id);
        ids.into_iter().flatten().copied().filter_map(name)
    }

    /// Returns the name and the HTTP address of the first member for a key that is up and ready.
    pub(crate) fn home(&self, key: &str) -> Option<(String, String)> {
        let address = |name| Some(self.up.get(name)?.tag("http")?.to_owned());
        self.preference(key)
            .find_map(|name| Some((name.clone(), address(name)?)))
    }

    /// Returns whether this node reaches all members, agrees with them, and has its data.
    pub(crate) fn is_settled(&self) -> bool {
        let status = &self.status;
        let is_ready = |name| self.up.get(name).is_some_and(|it| it.tag("http").is_some());
        self.members.is_some()
            && self.stores.keys().all(is_ready)
            && status.filling == 0
            && status.unreachable.is_empty()
            && status.disagreeing.is_empty()
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Up(member) | Change::Changed(member) => {
                self.away.remove(member.name());
                self.up.insert(member.name().into(), member);
            }
            // A node also leaves for a restart.
            Change::Down(member) | Change::Left(member) => {
                self.up.remove(member.name());
                self.away
                    .insert(member.name().into(), (member, Instant::now()));
            }
            other => tracing::warn!(?other, "gossip"),
        }
    }

    /// Gives up the members that have been away for too long. A minority must not: it may be the
    /// side that is cut off, and would go on with a part of the sessions.
    fn end_grace(&mut self, grace: Duration) {
        if 2 * self.up.len() > self.stores.len() {
            self.away.retain(|_, (_, since)| since.elapsed() < grace);
        }
    }

    /// Returns the members that are up, and those that any of them keeps in the layout.
    fn wanted_stores(&self) -> BTreeMap<String, String> {
        let kept = self.up.values().filter_map(|member| member.tag("away"));
        let kept = kept.flat_map(|list| list.split(',').filter_map(|item| item.split_once('=')));
        let known = self
            .away
            .values()
            .map(|(member, _)| member)
            .chain(self.up.values());
        let known = known.filter_map(|member| Some((member.name(), member.tag("store")?)));
        kept.chain(known)
            .map(|(name, store)| (name.into(), store.into()))
            .collect()
    }
}

//! A running host: its copy of the layout, and its answers to clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use synod::encoding::{decode, encode};
use synod::{Api, Typed};
use synod_core::client::{ClientAnswer, ClientCall, ClientRequest, ClientResponse};
use synod_core::{GroupId, LogIndex, NodeId, ReadLevel};
use synod_node::Handle;
use synod_node::client::AskError;
use synod_node::multiplex::Packet;
use synod_node::stream::StreamTransport;

use crate::Result;
use crate::layout::{Address, Change, DIRECTORY, Group, Layout, NO_SHARDS};
use crate::replicas::Replicas;
use crate::store::Store;
use crate::wire::{Connection, Request, Response, Status};

pub(crate) struct Host {
    pub(crate) replicas: Replicas,
    pub(crate) directory: Handle,
    founders: Vec<Address>,
    transport: StreamTransport<Packet>,
    view: Mutex<View>,
}

/// The newest layout that a host has read, and its connections to the other hosts in it.
#[derive(Default)]
struct View {
    layout: Arc<Layout>,
    connections: BTreeMap<NodeId, Connection>,
}

impl Host {
    /// Starts the node of the directory. The shards follow when the host has read the layout.
    pub(crate) async fn start(
        replicas: Replicas,
        founders: Vec<Address>,
        transport: StreamTransport<Packet>,
    ) -> Result<Self> {
        let group = Group::founded_by(founders.iter().map(|it| it.id).collect());
        let raft = replicas.raft(DIRECTORY, &group, 0)?;
        let state = Typed(Layout::default());
        Ok(Self {
            directory: replicas.start(DIRECTORY, raft, state).await?,
            replicas,
            founders,
            transport,
            view: Mutex::default(),
        })
    }

    pub(crate) fn layout(&self) -> Arc<Layout> {
        Arc::clone(&self.view().layout)
    }

    /// Brings the layout of this host up to `level`. Returns the index that the read has seen.
    pub(crate) async fn refresh(&self, level: ReadLevel) -> Result<LogIndex> {
        let query = encode(&self.layout().version)?;
        let read = self.directory.read(query, level).await?;
        if let Some(layout) = decode::<Option<Layout>>(&read.response)? {
            self.adopt(layout)?;
        }
        Ok(read.index)
    }

    pub(crate) async fn change(&self, change: Change) -> Result<Result<(), String>> {
        let applied = self.directory.propose(encode(&change)?).await?;
        Ok(decode(&applied.response)?)
    }

    fn adopt(&self, layout: Layout) -> Result<()> {
        let mut view = self.view();
        if layout.version <= view.layout.version {
            return Ok(());
        }
        for id in layout
            .removed
            .iter()
            .filter(|id| !layout.hosts.contains_key(id))
        {
            self.transport.remove_peer(*id);
            view.connections.remove(id);
        }
        for (id, address) in layout
            .hosts
            .iter()
            .filter(|(id, _)| **id != self.replicas.id)
        {
            if !view.connections.contains_key(id) {
                self.transport.set_peer(*id, &address.peers)?;
                view.connections
                    .insert(*id, Connection::new(address.clients.clone()));
            }
        }
        view.layout = Arc::new(layout);
        Ok(())
    }

    pub(crate) async fn answer(&self, request: Request) -> Response {
        let change = match request {
            Request::Call(shard, call) => return Response::Call(self.route(shard, call).await),
            Request::Forwarded(shard, call) => {
                return Response::Call(self.serve(shard, call).await);
            }
            Request::Hello => return self.hello().await.unwrap_or_else(unavailable),
            Request::Status => return self.status().await.unwrap_or_else(unavailable),
            Request::Init(shards) => Change::Init {
                shards,
                founders: self.founders.clone(),
            },
            Request::Add(address) => Change::Add(address),
            Request::Remove(id) => Change::Remove(id),
        };
        match self.change(change).await {
            Ok(Ok(())) => Response::Done,
            Ok(Err(reason)) => Response::Refused(reason),
            Err(error) => unavailable(error),
        }
    }

    /// Serves a call here if the local replica knows a leader, and otherwise on another holder.
    async fn route(&self, shard: GroupId, request: ClientRequest) -> ClientResponse {
        let is_local = self
            .replicas
            .get(shard)
            .is_some_and(|node| node.leader().is_some());
        let holder = (!is_local).then(|| self.other_holder(shard, request.attempt));
        let Some(holder) = holder.flatten() else {
            return self.serve(shard, request).await;
        };
        match holder
            .call(Request::Forwarded(shard, request.clone()))
            .await
        {
            Ok(response) => response,
            Err(AskError::Undelivered) => respond(&request, ClientAnswer::NotLeader),
            Err(AskError::Broken) => respond(&request, ClientAnswer::Unknown),
        }
    }

    /// Returns another holder for each attempt, because one of them may be down.
    fn other_holder(&self, shard: GroupId, attempt: u32) -> Option<Connection> {
        let view = self.view();
        let holders = view.layout.group(shard)?.holders.iter();
        let others = Vec::from_iter(holders.filter_map(|id| view.connections.get(id)));
        let turn = (attempt.saturating_sub(1) as usize).checked_rem(others.len())?;
        Some(others[turn].clone())
    }

    /// Serves a call on the local replica, which forwards it to its leader.
    async fn serve(&self, shard: GroupId, request: ClientRequest) -> ClientResponse {
        // A command that cannot be decoded would stop each replica that applies it.
        if let ClientCall::Command { command, .. } = &request.call
            && let Err(error) = decode::<<Store as Api>::Command>(command)
        {
            return respond(&request, ClientAnswer::Refused(error.to_string()));
        }
        match self.replicas.get(shard).filter(|_| shard != DIRECTORY) {
            Some(node) => node.serve(request).await,
            None => respond(&request, ClientAnswer::NotLeader),
        }
    }

    async fn hello(&self) -> Result<Response> {
        // The number of shards never changes, so a client rarely needs the directory.
        if self.layout().shards() == 0 {
            self.refresh(ReadLevel::Linearizable).await?;
        }
        let layout = self.layout();
        Ok(match layout.shards() {
            0 => Response::Refused(NO_SHARDS.into()),
            shards => Response::Hello(shards, layout.hosts.values().cloned().collect()),
        })
    }

    async fn status(&self) -> Result<Response> {
        self.refresh(ReadLevel::Linearizable).await?;
        let mut stored = self.replicas.database.groups().await?;
        stored.retain(|group| *group != DIRECTORY);
        Ok(Response::Status(Box::new(Status {
            layout: Layout::clone(&self.layout()),
            stored,
            commits: self.replicas.database.commits(),
        })))
    }

    fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock().expect("no task panics with the lock")
    }
}

fn respond(request: &ClientRequest, answer: ClientAnswer) -> ClientResponse {
    ClientResponse {
        id: request.id,
        attempt: request.attempt,
        leader: None,
        answer,
    }
}

fn unavailable(error: impl ToString) -> Response {
    Response::Unavailable(error.to_string())
}

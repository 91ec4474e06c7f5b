//! Opens a connection, and asks the server which node of which cluster it is.

use std::io;
use std::io::ErrorKind::{HostUnreachable, NotConnected};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures::future::join_all;
use synod_core::machine::labels::Labels;
use synod_core::{LogIndex, NodeId};
use synod_node::stream::{self, ANY_NODE, BoxStream, Network, Security};

use super::cluster_choice::Identity;
use crate::cluster::Cluster;
use crate::runtime::Runtime;
use crate::shared_port::naming;
use crate::status::{Roster, RosterEntry, names};
use crate::wire::{FOUNDING, Framed, Operation, Request, Response};

/// The time-out for a stream. It is shorter than that of a request's first attempt, so that the request is known to be unsent.
const CONNECT: Duration = Duration::from_millis(800);

/// The time-out for the stream, TLS and the greeting together.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// The settings for connections to the servers of a cluster.
pub(super) struct Greeter {
    pub(super) cluster: Option<Cluster>,
    /// The name with which each connection to a shared port begins.
    pub(super) group: Option<String>,
    pub(super) security: Arc<dyn Security>,
    pub(super) network: Arc<dyn Network>,
    pub(super) runtime: Runtime,
    /// Counts connections, so that they rotate through the addresses of a name.
    pub(super) turn: AtomicUsize,
}

/// The description that a server gives of itself.
#[derive(Clone)]
pub(crate) struct Answer {
    pub(super) node: NodeId,
    pub(super) cluster: Identity,
    pub(super) roster: Vec<RosterEntry>,
    /// The latest entry that the client had seen at the greeting, if the server lacked it.
    pub(super) lacks: Option<LogIndex>,
    /// Whether the server takes requests that travel together.
    pub(super) joins: bool,
    /// The IP addresses and ports of the nodes that announce host names.
    pub(super) detours: Vec<(NodeId, String)>,
    /// Whether the server has lost its database.
    pub(super) lacks_database: bool,
    pub(super) is_superseded: bool,
}

/// A connection, and the nodes that its other end has proved to be.
type Secured = (Framed, Box<dyn stream::Identity>);

impl Greeter {
    /// Connects to one of the addresses of a name, at which the user expects the node `listed`.
    pub(super) async fn greet(
        &self,
        mut sockets: Vec<String>,
        listed: Option<NodeId>,
    ) -> io::Result<(Framed, Answer)> {
        let first = self.turn.fetch_add(1, Relaxed) % sockets.len().max(1);
        sockets.rotate_left(first);
        let greeted = Box::pin(self.identify(&sockets, listed));
        let ((framed, proof), answer) = self.runtime.timeout_io(HANDSHAKE, greeted).await?;
        if !proof.certifies(answer.node) {
            return Err(io::Error::other("its certificate is for another node"));
        }
        match &self.cluster {
            Some(ours) if ours.id.0 != answer.cluster.id => Err(answer.refusal()),
            _ => Ok((framed, answer)),
        }
    }

    /// Returns whether a server says that its log reaches `seen`.
    pub(super) async fn has_entry(&self, framed: &mut Framed, seen: LogIndex) -> io::Result<bool> {
        let response = self.ask(framed, Operation::Status).await?;
        Ok(matches!(response, Response::Status(it) if it.durable.max(it.committed) >= seen))
    }

    /// Asks a question on a connection that carries no calls.
    pub(super) async fn ask(
        &self,
        framed: &mut Framed,
        question: Operation,
    ) -> io::Result<Response> {
        let request = Request::Admin(question);
        self.runtime
            .timeout_io(HANDSHAKE, framed.exchange(&request))
            .await
    }

    /// Tells the server at `address` to found its cluster. Such a server has no roster yet.
    pub(super) async fn init(&self, address: &str) -> io::Result<Response> {
        let sockets = self.network.resolve(address).await?;
        let opened = Box::pin(self.open(&sockets, None));
        let (mut framed, _) = self.runtime.timeout_io(HANDSHAKE, opened).await?;
        let request = Request::Admin(Operation::Init(self.cluster.as_ref().map(|it| it.id)));
        let response = self
            .runtime
            .timeout_io(FOUNDING + HANDSHAKE, framed.exchange(&request));
        response.await.map_err(|error| unexpected(Err(error)))
    }

    /// Returns the groups of each host at `address`, by its IP address if the name has several.
    pub(super) async fn groups(&self, address: &str) -> Vec<(String, io::Result<Vec<String>>)> {
        let sockets = match self.network.resolve(address).await {
            Ok(sockets) => sockets,
            Err(error) => return vec![(address.into(), Err(error))],
        };
        let mut asked = Vec::new();
        for socket in sockets.chunks(1) {
            let ask = Box::pin(self.groups_of_host(socket));
            asked.push(self.runtime.timeout_io(HANDSHAKE, ask));
        }
        let answers = join_all(asked).await;
        let mut answers = Vec::from_iter(sockets.into_iter().zip(answers));

        // A host may listen on only one of IPv4 and IPv6.
        let is_v6 = |socket: &str| socket.starts_with('[');
        if let Some((first, _)) = answers.iter().find(|(_, it)| it.is_ok()) {
            let family = is_v6(first);
            answers.retain(|(socket, it)| it.is_ok() || is_v6(socket) == family);
        }
        if let [(only, _)] = &mut answers[..] {
            address.clone_into(only);
        }
        answers
    }

    async fn groups_of_host(&self, socket: &[String]) -> io::Result<Vec<String>> {
        let (mut framed, _) = match self.open(socket, None).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened?,
        };
        match framed.exchange(&Request::Admin(Operation::Groups)).await {
            Ok(Response::Groups(names)) => Ok(names),
            other => Err(unexpected(other)),
        }
    }

    /// Asks for the roster.
    async fn identify(
        &self,
        sockets: &[String],
        listed: Option<NodeId>,
    ) -> io::Result<(Secured, Answer)> {
        let mut secured = self.open(sockets, listed).await?;
        match secured.0.exchange(&Request::Admin(Operation::Roster)).await {
            Ok(Response::Roster(roster)) => {
                if let Some(Ok(longest)) = roster.longest_command.map(usize::try_from) {
                    secured.0.allow(longest);
                }
                Ok((secured, Answer::from(*roster)))
            }
            other => Err(unexpected(other)),
        }
    }

    async fn open(&self, sockets: &[String], listed: Option<NodeId>) -> io::Result<Secured> {
        let expected = listed.unwrap_or(ANY_NODE);
        let dial = || self.dial(expected, sockets);
        let secured = match self.security.connect(expected, dial().await?).await {
            // Another node may have replaced the listed one.
            Err(error) if listed.is_some() => {
                let any = self.security.connect(ANY_NODE, dial().await?).await;
                any.map_err(|_| error)?
            }
            secured => secured?,
        };
        Ok((Framed::new(secured.stream), secured.identity))
    }

    /// Connects to the first address that answers, and runs the group if there is one. The
    /// addresses share the time equally.
    async fn dial(&self, node: NodeId, sockets: &[String]) -> io::Result<BoxStream> {
        let share = CONNECT / u32::try_from(sockets.len().max(1)).unwrap_or(u32::MAX);
        let mut failure = io::ErrorKind::NotFound.into();
        for socket in sockets {
            let opened = async {
                let connecting = self.network.connect(node, socket);
                let mut stream = self.runtime.timeout_io(share, connecting).await?;
                if let Some(group) = &self.group {
                    naming::name(&mut stream, group).await?;
                }
                Ok(stream)
            };
            match opened.await {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

impl Answer {
    /// Returns the error for a server of another cluster.
    pub(super) fn refusal(&self) -> io::Error {
        let node = Labels::of(names(&self.roster)).word(self.node);
        io::Error::other(format!("this is node {node} of {}", self.cluster))
    }
}

impl From<Roster> for Answer {
    fn from(roster: Roster) -> Self {
        Self {
            node: roster.node,
            cluster: Identity {
                id: roster.cluster_id,
                name: roster.cluster_name,
                key: roster.cluster_key,
            },
            roster: roster.entries,
            lacks: None,
            joins: roster.joins == Some(true),
            detours: roster.detours.unwrap_or_default(),
            lacks_database: roster.lacks_database == Some(true),
            is_superseded: roster.is_superseded == Some(true),
        }
    }
}

fn unexpected(response: io::Result<Response>) -> io::Error {
    let why = match response {
        Ok(Response::Refused(_, why)) => return io::Error::other(why),
        Ok(_) => "an unexpected response".into(),
        // These come from the network, and not from a server that speaks another protocol.
        Err(error) if matches!(error.kind(), HostUnreachable | NotConnected) => {
            return error;
        }
        Err(error) => error.to_string(),
    };
    io::Error::other(format!(
        "{why} (is this the address for clients, and do both ends or neither use TLS?)"
    ))
}

//! A client. It has a session with each shard that it uses, so a write is applied once, however
//! often and through whichever host it is repeated.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::{join_all, select_ok};
use synod::encoding::{decode, encode};
use synod_core::client::{ClientRequest, ClientResponse};
use synod_core::{ClientConfig, GroupId, NodeId, ReadLevel};
use synod_hashring::KeyHash;
use synod_node::client::{AskError, ClientHandle, ClientTransport, connect};
use synod_node::clock::TokioClock;
use tokio::time::{Instant, sleep};

use crate::Result;
use crate::store::Write;
use crate::wire::{Connection, Request, Response, Status};

/// The time for which a request is repeated.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The longest pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);

const WRONG_RESPONSE: &str = "the host has answered another request";

pub(crate) struct Client {
    hosts: Arc<BTreeMap<NodeId, Connection>>,
    sessions: Vec<OnceLock<ClientHandle>>,
}

impl Client {
    /// Connects to these hosts only. One is enough to reach every key.
    pub(crate) async fn connect(addresses: &[String]) -> Result<Self> {
        let Response::Hello(shards, known) = ask_any(addresses, Request::Hello).await? else {
            return Err(WRONG_RESPONSE.into());
        };
        // With the id of a host, a session can go directly to its leader.
        let hosts = addresses.iter().zip(0..).map(|(address, number)| {
            let known = known.iter().find(|it| it.clients == *address);
            let id = known.map_or(NodeId(u64::MAX - number), |it| it.id);
            (id, Connection::new(address.clone()))
        });
        Ok(Self {
            hosts: Arc::new(hosts.collect()),
            sessions: (0..shards).map(|_| OnceLock::new()).collect(),
        })
    }

    pub(crate) async fn write(&self, key: &str, write: Write) -> Result<()> {
        let reply = self.session(key).submit(encode(&(key, write))?, TIMEOUT);
        Ok(decode::<Result<(), String>>(&reply.await?.response)??)
    }

    pub(crate) async fn read(&self, key: &str) -> Result<Option<String>> {
        let session = self.session(key);
        let reply = session.read(encode(key)?, ReadLevel::Linearizable, TIMEOUT);
        Ok(decode(&reply.await?.response)?)
    }

    /// Closes the sessions, which would otherwise stay in their shards for an hour.
    pub(crate) async fn close(self) {
        let open = self.sessions.iter().filter_map(OnceLock::get);
        join_all(open.map(ClientHandle::close)).await;
    }

    pub(crate) fn shard_of(&self, key: &str) -> GroupId {
        GroupId(1 + KeyHash::of(key.as_bytes()).0 % self.sessions.len() as u64)
    }

    fn session(&self, key: &str) -> &ClientHandle {
        let shard = self.shard_of(key);
        self.sessions[shard.0 as usize - 1].get_or_init(|| {
            let mut config = ClientConfig::new(self.hosts.keys().copied().collect(), shard.0);
            config.backoff_max = PAUSE;
            let machine = synod_core::Client::new(config).expect("a host has answered");
            let hosts = Arc::clone(&self.hosts);
            let (driver, handle) = connect(machine, Route { shard, hosts }, TokioClock::new());
            tokio::spawn(driver.run());
            handle
        })
    }
}

/// The way of one session to its shard.
struct Route {
    shard: GroupId,
    hosts: Arc<BTreeMap<NodeId, Connection>>,
}

#[async_trait::async_trait]
impl ClientTransport for Route {
    async fn ask(&self, to: NodeId, request: ClientRequest) -> Result<ClientResponse, AskError> {
        self.hosts[&to]
            .call(Request::Call(self.shard, request))
            .await
    }
}

pub(crate) async fn status(addresses: &[String]) -> Result<Status> {
    match ask_any(addresses, Request::Status).await? {
        Response::Status(status) => Ok(*status),
        _ => Err(WRONG_RESPONSE.into()),
    }
}

/// Repeats a request that is not a call, until one of these hosts decides it.
pub(crate) async fn ask_any(addresses: &[String], request: Request) -> Result<Response> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match ask_fastest(addresses, request.clone()).await {
            Ok(Response::Refused(reason)) => return Err(reason.into()),
            Ok(response) => return Ok(response),
            Err(reason) if Instant::now() > deadline => return Err(reason.into()),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

async fn ask_fastest(addresses: &[String], request: Request) -> Result<Response, String> {
    // A change goes to one host only. A hung one could apply it long after another has refused it.
    let is_change = !matches!(request, Request::Hello | Request::Status);
    let probe = if is_change {
        &Request::Status
    } else {
        &request
    };
    let probes = addresses.iter().map(|address| {
        Box::pin(ask_once(address, probe.clone()).map_ok(move |response| (address, response)))
    });
    let ((address, response), _) = select_ok(probes).await?;
    if is_change {
        return ask_once(address, request).await;
    }
    Ok(response)
}

/// Asks one host. The error says why that host does not serve.
pub(crate) async fn ask_once(address: &str, request: Request) -> Result<Response, String> {
    let connection = Connection::new(address.into());
    let reason = match connection.ask(request).await {
        Ok(Response::Unavailable(reason)) => format!("it cannot reach the directory: {reason}"),
        Ok(response) => return Ok(response),
        Err(AskError::Undelivered) => "cannot connect".into(),
        Err(AskError::Broken) => "no answer from a client port".into(),
    };
    Err(format!("{address}: {reason}"))
}

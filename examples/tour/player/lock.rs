//! The words of locks: the clients A and B, the file that they write, and the servers.

mod host;

use synod_core::{Instant, Machine as _, NodeId, machine::Envelope};
use synod_lock::client::{Command, Config, LockClient};
use synod_lock::protocol::{ClaimId, ClientId, LeaseState, Operation, Outcome};
use synod_lock::{Fence, HighWater, LockRequest, server::LockState};
use synod_testkit::cluster::{Cluster, Polling, Protocol, ms};
use synod_testkit::transcript::{Done, Names, Play, Row, Stage, number};

use host::{Host, Wire};

const FILE: NodeId = NodeId(3);
const CLAIM: ClaimId = ClaimId(1);

/// The state that survives crashes.
#[derive(Clone, Default)]
pub(crate) struct Locks {
    servers: std::collections::BTreeMap<NodeId, Server>,
    fence: Option<HighWater>,
    content: Vec<String>,
}

#[derive(Clone, Default)]
struct Server {
    lock: LockState,
    version: u64,
    ahead: std::time::Duration,
}

impl Protocol for Locks {
    type Machine = Host;
    type Disk = synod_sim::Journal<std::convert::Infallible>;
    type Application = ();

    fn start(&self, id: NodeId, life: u64, _: &Self::Disk, _: Instant) -> Host {
        let servers = Vec::from_iter(self.servers.keys().copied());
        let me = ClientId(synod_core::machine::mix(id.0, life).into());
        Host {
            client: LockClient::new(id, me, &servers, Config::default()).expect("it has servers"),
            token: None,
            outputs: [].into(),
        }
    }
}

impl Play for Locks {
    type Protocol = Self;
    type Bug = ();

    fn prepare(words: &[&str], _: Option<()>) -> Result<Stage<Self>, String> {
        let [servers @ .., mode @ ("fenced" | "unfenced")] = words else {
            return Err("name the servers, and then `fenced` or `unfenced`".into());
        };
        let names = Names::of_nodes(&[&["A", "B", "file"], servers].concat())?;
        let mut play = Self::default();
        for id in names.nodes(servers)? {
            play.servers.insert(id, Server::default());
        }
        play.fence = (*mode == "fenced").then(HighWater::default);
        let cluster = Cluster::empty(play.clone(), Polling::EachInput);
        Ok(Stage::new(play, names, cluster))
    }

    fn command(stage: &mut Stage<Self>, words: &[&str]) -> Result<bool, String> {
        match *words {
            ["lock", "by", name] => {
                let command = Command::Acquire(CLAIM, LockRequest::new("file", ms(10_000), name));
                let call = |host: &mut Host, now| host.client.call(now, command);
                let reply = stage.cluster.input(client(stage, name)?, call);
                reply.map_err(|_| format!("{name} can lock once after each start"))?;
            }
            ["write", value, "by", name] => {
                let id = client(stage, name)?;
                let token = stage.cluster.machine(id).token;
                let token = token.ok_or_else(|| format!("{name} has no token"))?;
                let write = (id, FILE, Wire::Write(value.into(), token));
                stage.cluster.input(id, |host, now| host.call(now, write));
            }
            ["pause", name] => {
                let id = client(stage, name)?;
                if stage.cluster.hung.contains(&id) {
                    return Err(format!("{name} is paused already"));
                }
                stage.cluster.hung.push(id);
            }
            ["resume", name] => {
                let id = client(stage, name)?;
                if !stage.cluster.hung.contains(&id) {
                    return Err(format!("{name} is not paused"));
                }
                stage.cluster.hung.retain(|hung| *hung != id);
                stage.cluster.pump(id);
            }
            ["jump", name, millis, "ms"] => {
                let server = stage.play.servers.get_mut(&stage.running(name)?);
                let server = server.ok_or_else(|| format!("{name} is not a server"))?;
                server.ahead += ms(number(millis)?);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn message(_: &Stage<Self>, wire: &Wire) -> String {
        match wire {
            Wire::Ask(call) => String::from(match call.request.operation {
                Operation::Acquire(_) => "acquire",
                Operation::Renew { .. } => "renew",
                _ => "release",
            }),
            Wire::Answer(_, Outcome::Granted(token)) => format!("granted, token {token}"),
            Wire::Answer(_, Outcome::Blocked { by, .. }) => format!("taken by {by}"),
            Wire::Answer(..) => "ended".into(),
            Wire::Write(value, token) => format!("write {value}, token {token}"),
        }
    }

    fn event(stage: &mut Stage<Self>, id: NodeId, request: Envelope<Wire>) -> Done {
        if let Wire::Ask(call) = request.message {
            let server = stage.play.servers.entry(id).or_default();
            let now = stage.cluster.now + server.ahead;
            server.version += 1;
            let applied = server.lock.apply(now, server.version, &call.request);
            let answer = (id, request.from, Wire::Answer(call, applied.outcome));
            stage.cluster.input(id, |host, now| host.call(now, answer));
        } else if let Wire::Write(value, token) = request.message {
            let fence: Fence = Fence::new("file", token, true);
            let writer = stage.names.of(request.from);
            let refusal = format!("The file refuses {writer}'s token {token}.");
            match stage.play.fence.as_mut().map(|seen| seen.admit(&fence)) {
                Some(Err(_)) => stage.told.push(refusal),
                Some(Ok(())) | None => stage.play.content = vec![value],
            }
        }
        stage.report()
    }

    fn view(stage: &Stage<Self>, id: NodeId) -> Row {
        let Stage { play, cluster, .. } = stage;
        let row = |state: &str, cells| Row::new(stage.names.of(id), state, cells, 0);
        if let Some(server) = play.servers.get(&id) {
            let leases = server.lock.inspect(cluster.now + server.ahead);
            let holder = leases.iter().find(|it| it.state != LeaseState::Waiting);
            let state = holder.map(|it| format!("leased to {}", it.label));
            return row(state.as_deref().unwrap_or("free"), Vec::new());
        }
        if id == FILE {
            let state = play.fence.map(|it| format!("fenced at token {}", it.any));
            return row(state.as_deref().unwrap_or("unfenced"), play.content.clone());
        }
        let Host { client, token, .. } = &cluster.node(id).machine;
        let state = match client.valid_until(cluster.now, CLAIM) {
            _ if cluster.hung.contains(&id) => "paused",
            Ok(_) => "holding the lock",
            Err(_) if token.is_some() => "lease ended",
            Err(_) => "without the lock",
        };
        row(state, Vec::from_iter(token.map(|it| format!("token {it}"))))
    }
}

/// Returns the id of a client that has not crashed.
fn client(stage: &Stage<Locks>, name: &str) -> Result<NodeId, String> {
    let id = stage.running(name)?;
    if id >= FILE {
        return Err(format!("{name} is not a client: those are A and B"));
    }
    Ok(id)
}

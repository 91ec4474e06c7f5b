//! A node: its write-ahead log, transport, replicated log, store and listener for clients.

use std::collections::BTreeSet;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use futures::StreamExt as _;
use synod_core::io::StorageError;
use synod_core::{Clock as _, ClusterId, NodeId, Status, Storage as _};
use synod_node::clock::TokioClock;
use synod_node::stream::{
    InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp, TransportEvent,
};
use synod_node::wal::{Wal, WalConfig};
use synod_node::{Config, Environment, EventOrGap, Handle, Node, NodeEvent};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::address_book::AddressBook;
use crate::args::{Addresses, ServeArgs};
use crate::output::log_line;
use crate::protocol::{NodeSettings, Protocol, ProtocolName, with_protocol};
use crate::seed::fresh_seed;
use crate::service::{Service, accept};
use crate::store::Store;

/// Runs a node until a signal or an error ends it.
pub(crate) async fn run(args: ServeArgs) -> Result<(), String> {
    with_protocol!(args.protocol, P => run_on::<P>(args).await)
}

async fn run_on<P: Protocol>(args: ServeArgs) -> Result<(), String> {
    let id = args.id;
    let config = P::configure(&settings(&args))?;
    let is_new = is_empty(&args.data);
    let wal = open_log(&args)?;
    #[cfg(feature = "planted")]
    let wal = crate::planted::storage(wal);
    let clock = TokioClock::new();
    // This is done before other nodes can reach this one, because a node that cannot use its
    // directory must not found a cluster.
    let restored = wal.restore().await.map_err(|error| error.to_string())?;
    let log = P::open(config, restored, clock.now()).map_err(|why| {
        format!(
            "node {} cannot start on {}: {why}",
            id.0,
            args.data.display()
        )
    })?;
    let clients = TcpListener::bind(&args.client_addr).await;
    let clients = clients.map_err(|e| format!("cannot listen at {}: {e}", args.client_addr))?;
    let (book, mut peers) = AddressBook::open(&args.data)?;
    peers.extend(args.peers.clone());
    report_missing_addresses(&log.status(), &peers);
    let (transport, reached) = connect::<P>(&args, &peers, clock).await?;
    if is_new && !args.join {
        wait_for_founder(&args, reached).await;
    }
    let environment = Environment {
        storage: wal,
        transport: transport.clone(),
        clock,
    };
    let mut config = Config::builder();
    if let Some(entries) = args.snapshot_every {
        config = config.snapshot_every_entries(entries);
    }
    let config = config.build().map_err(|error| error.to_string())?;
    let (node, handle) = Node::new(log, Store::with_sessions(), environment, config);
    let (leader, known_leader) = watch::channel(None);
    tokio::spawn(report::<P>(handle.clone(), leader));
    let service = Arc::new(Service {
        handle: handle.clone(),
        leader: known_leader,
        protocol: args.protocol,
        book: Arc::new(book),
        introduce: Box::new(move |node, address| {
            let entered = transport.set_peer(node, address);
            entered.map_err(|error| error.to_string())
        }),
    });
    let listener = tokio::spawn(accept(clients, service));
    log_line(&format!(
        "node {} serves clients at {} ({})",
        id.0,
        args.client_addr,
        args.protocol.as_str()
    ));
    let mut running = pin!(node.run());
    let ended = tokio::select! {
        ended = &mut running => ended,
        why = stop_requested(args.exit_with_stdin) => {
            log_line(&format!("node {} stops: {why}", id.0));
            let (ended, ()) = tokio::join!(running, handle.shutdown());
            ended
        }
    };
    listener.abort();
    ended.map_err(|error| format!("node {} has ended: {error}", id.0))
}

fn open_log(args: &ServeArgs) -> Result<Wal, String> {
    let place = args.data.display();
    let (wal, report) =
        Wal::open(&args.data, WalConfig::default()).map_err(|error| match error {
            StorageError::InUse { .. } => {
                format!("the data directory {place} is in use by another process: {error}")
            }
            other => format!("cannot open the log in {place}: {other}"),
        })?;
    if let Some(repair) = report.repaired {
        log_line(&format!("node {}: {repair}", args.id.0));
    }
    Ok(wal)
}

fn report_missing_addresses(status: &Status, peers: &Addresses) {
    let members = status.voters.iter().chain(&status.learners);
    for member in members.filter(|member| !peers.contains_key(member)) {
        log_line(&format!(
            "node {} has no address of node {}: if that is still a member, add it to --peers",
            status.node.0, member.0
        ));
    }
}

/// Returns whether the directory is empty or does not exist.
fn is_empty(data: &Path) -> bool {
    std::fs::read_dir(data).map_or(true, |mut entries| entries.next().is_none())
}

/// Waits until this new node has reached the first node of the list. Otherwise two new nodes could
/// found a second cluster while the third node, which has the data of the first one, is still
/// starting.
async fn wait_for_founder(args: &ServeArgs, mut reached: watch::Receiver<BTreeSet<NodeId>>) {
    let Some((founder, address)) = args.peers.first_key_value() else {
        return;
    };
    if *founder == args.id || reached.borrow().contains(founder) {
        return;
    }
    let (id, founder_id) = (args.id.0, founder.0);
    log_line(&format!(
        "node {id} is new and waits for node {founder_id} at {address}, the first of --peers, which founds the cluster"
    ));
    let _transport_ended = reached.wait_for(|reached| reached.contains(founder)).await;
}

/// Makes the transport, and a watch of the peers that it has reached.
async fn connect<P: Protocol>(
    args: &ServeArgs,
    peers: &Addresses,
    clock: TokioClock,
) -> Result<
    (
        StreamTransport<P::Message>,
        watch::Receiver<BTreeSet<NodeId>>,
    ),
    String,
> {
    let id = args.id;
    let mut config = StreamConfig::builder(id, ClusterId(args.cluster_id));
    for (peer, address) in peers {
        if *peer != id {
            config = config.peer(*peer, address);
        }
    }
    if let Some(age) = args.max_connection_age {
        config = config.max_connection_age(age);
    }
    let (reaches, reached) = watch::channel(BTreeSet::new());
    let config = config
        .on_event(move |event| {
            if let TransportEvent::Up { peer, .. } = &event {
                reaches.send_modify(|reached| {
                    reached.insert(*peer);
                });
            }
            log_line(&format!("node {}: {event}", id.0));
        })
        .build()
        .map_err(|error| error.to_string())?;
    let address = &args.peers[&id];
    let network = TokioTcp::bind(address).await;
    let network = network.map_err(|error| format!("cannot listen at {address}: {error}"))?;
    let (clock, cluster) = (Arc::new(clock), ClusterId(args.cluster_id));
    let (transport, connections) = match args.tls.open(id, cluster)? {
        Some(tls) => StreamTransport::new(config, clock, network, tls),
        None => StreamTransport::new(config, clock, network, InsecurePlaintext),
    };
    tokio::spawn(connections);
    Ok((transport, reached))
}

fn settings(args: &ServeArgs) -> NodeSettings {
    let voters: Vec<NodeId> = args.peers.keys().copied().collect();
    NodeSettings {
        id: args.id,
        voters: if args.join { Vec::new() } else { voters },
        seed: fresh_seed(),
        tuning: args.tuning,
        fast: args.protocol == ProtocolName::FastPaxos,
    }
}

/// Logs changes of the leader, and peers whose identity is wrong.
async fn report<P: Protocol>(handle: Handle, leader: watch::Sender<Option<NodeId>>) {
    let id = handle.node();
    let mut events = handle.events();
    while let Some(event_or_gap) = events.next().await {
        if let EventOrGap::Event(event) = &event_or_gap
            && let Some(event) = event.detail::<P::Detail>().and_then(P::identity_event)
        {
            log_line(&format!("node {}: {event}", id.0));
        }
        if let EventOrGap::Event(NodeEvent::Role(change)) = event_or_gap {
            leader.send_replace(change.leader);
            let (role, era, why) = (change.role, change.era, change.why);
            log_line(&format!("node {}: {role} in term {era}: {why}", id.0));
        }
    }
}

/// Waits for a reason to stop, and returns it.
async fn stop_requested(with_stdin: bool) -> &'static str {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate());
    let terminated = async {
        match &mut terminate {
            Ok(signal) => signal.recv().await,
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => "interrupted",
        _ = terminated => "told to terminate",
        () = end_of_stdin(), if with_stdin => "its standard input has ended",
    }
}

/// Waits for the end of standard input, on a thread of its own because reading it cannot be
/// cancelled.
async fn end_of_stdin() {
    let (ended, end) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let _either_way = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let _dropped = ended.send(());
    });
    let _ended = end.await;
}

//! The last phase of a start, which cannot fail: the tasks of the server run, and clients get
//! answers.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::{OptionFuture, join};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::replicated_log::FailStop;
use synod_core::replication::STORAGE_RULE;
use synod_node::{Environment, Node, NodeError};
use synod_time::timeout;
use tracing::{Instrument as _, Span};

use super::joined::Joined;
use super::linked::Log;
use super::opened::Parts;
use crate::address_book::AddressBook;
use crate::client::{RawClient, Route};
#[cfg(feature = "test")]
use crate::crash::{CRASHED, unless_crashed};
use crate::endpoint::{self, Doors, Endpoint, Gate, Operations, Question, Reachability, Readiness};
use crate::engine::{Engine, markers};
use crate::failure::FailureKind;
use crate::rights::Grant;
use crate::runtime::lock;
use crate::server::peers::command_compatibility;
use crate::server::peers::lifecycle_driver::{self, Driver};
use crate::server::peers::links::Links;
use crate::server::peers::relay;
use crate::server::peers::replica_requests::Members;
use crate::server::reporter::event::{self, Event, Observer};
use crate::server::running::Running;
use crate::server::settings::Settings;
use crate::server::shutdown_guard::{InUse, Released};
use crate::server::tasks::{application, replica_comparison, services};

/// The longest wait for the first write of a new node.
const FIRST_WRITE: Duration = Duration::from_secs(1);

/// The time after the end of a node in which its state machine must end, to cause no warning.
const LAST_JOB: Duration = Duration::from_millis(250);

/// Spawns the tasks of a server. They end with its node.
pub(super) async fn serve<L: Log>(joined: Joined<L>, in_use: &InUse, ended: Released) -> Running {
    let Joined {
        parts, peers, log, ..
    } = joined;
    let Parts {
        runtime,
        settings,
        restored,
        mut engine,
        ..
    } = parts;

    if let Some((groups, name)) = settings.groups().zip(settings.cluster.group()) {
        groups.forget_failure(name);
        // The process outlives a group, so no exit ends a command that has overrun the grace.
        keep_while_open(&mut engine, in_use);
    }
    let shared = Arc::clone(&engine.shared);
    let views = std::mem::take(&mut engine.views);
    let founds = restored.state.is_none() && log.status().voters.contains(&settings.id);
    let engine = engine
        .run_as(settings.id)
        .replaying((!founds).then(|| restored.last()));
    let database = markers::for_node(&shared, restored.snapshot.as_ref().map_or(0, |it| it.size));
    let environment = Environment {
        storage: parts.storage,
        transport: peers.transport,
        clock: runtime.clone(),
    };
    let (node, handle) = Node::new(log, engine, environment, joined.node);
    let node = node
        .with_database(Some(database))
        .postpone_snapshots_while({
            let (engine, lifecycle) = (Arc::clone(&shared), Arc::clone(&peers.lifecycle));
            let rank = move || lock(&lifecycle).contacts.rank();
            move || engine.is_replaying() || engine.awaits_other_snapshots(&rank)
        });
    let observer = lifecycle_driver::note_identity(
        Arc::clone(&peers.lifecycle),
        runtime.clone(),
        settings.observer(),
    );
    runtime.spawn(event::report(handle.events(), observer));

    let (questions, asked) = mpsc::unbounded();
    let gate = Gate {
        questions,
        doors: Doors::default(),
        proposed_builds: Vec::new().into(),
        secret_turn: ().into(),
        proposed_long_keys: false.into(),
        rules: parts.rules,
        time_deadline: OnceLock::new(),
        has_time: false.into(),
        is_restoring: false.into(),
        engine: shared,
        lifecycle: peers.lifecycle,
        node: handle,
        runtime: runtime.clone(),
    };
    gate.follow_lineage();
    let endpoint = endpoint(
        gate,
        parts.book,
        peers.reachability,
        &peers.links.0,
        &settings,
        parts.command_bytes,
    );

    let access = peers.protection.clients;
    let grant = access.grant_to_members();
    endpoint.gate.engine.lock().relay.operations.is_open = true;
    let links = Arc::clone(&peers.links.0);
    let accept = joined
        .clients
        .map(|network| endpoint::accept(network, access, Arc::clone(&endpoint)));
    let mut accept = accept.map(Box::pin);
    // A tunnel refuses clients until the first poll, which must not be later than the start.
    _ = futures::poll!(OptionFuture::from(accept.as_mut()));
    let upkeep = upkeep(
        peers.driver,
        Arc::clone(&endpoint),
        Arc::clone(&links),
        grant,
        asked,
        &settings,
    );
    let tasks = join(OptionFuture::from(accept), upkeep.boxed());
    let (tasks, cancel_on_drop) = tasks.remote_handle();
    let span = settings.reporter().span();
    in_use.spawn(&runtime, tasks.instrument(span.clone()).boxed());

    let (server, observer) = (Arc::clone(&endpoint), settings.observer());
    let reporter = settings.reporter();
    let guards = (cancel_on_drop, peers.links);
    #[cfg(feature = "test")]
    let crash = settings.engine.crash.clone();
    let run = async move {
        let run = Box::pin(node.with_views(views).run());
        // The clone lasts until the log is closed.
        #[cfg(feature = "test")]
        let run = unless_crashed(crash.clone(), run).map(|outcome| {
            let crashed = || synod_node::StorageError::Failed(CRASHED.into());
            outcome.unwrap_or_else(|| Err(crashed().into()))
        });
        let outcome = run.await;
        reporter.finish();
        report_end(&server, outcome, &observer).await;
        // This ends the other tasks. A panic of the node drops the guards, too.
        drop(guards);
        crate::stderr::drain().await;
    };
    // The node has lines of its own only with this feature.
    let span = if cfg!(feature = "tracing") {
        span
    } else {
        Span::none()
    };
    in_use.spawn(&runtime, run.instrument(span).boxed());
    let running = Running {
        client: RawClient::new(Route::Local(Arc::clone(&endpoint), None)),
        endpoint,
        links,
        client_address: joined.client_address,
        keeps_feed: settings.engine.feed_bytes > 0,
        ended,
        #[cfg(feature = "tls")]
        tls: settings.tls.zip(peers.protection.tls),
    };
    if restored.state.is_none() {
        _ = timeout(&runtime, FIRST_WRITE, first_write(&running.endpoint)).await;
    }
    running
}

/// Lets the database and each of its views keep a guard until they are closed.
fn keep_while_open(engine: &mut Engine, in_use: &InUse) {
    if engine.shared.is_durable {
        engine.options.in_use = Some(Arc::new(in_use.clone()));
    }
    for view in std::mem::take(&mut engine.views) {
        // A tuple drops its fields in their order.
        let mut both = (view, in_use.clone());
        engine.views.push(Box::new(move |query| {
            let (view, _) = &mut both;
            view(query)
        }));
    }
}

/// Waits until the log has stored something. After a crash before that, a named node could not tell
/// its empty log from a lost one, and would give up its id.
async fn first_write(Endpoint { node, runtime, .. }: &Endpoint) {
    while (node.report().await).is_ok_and(|it| it.latencies.sync.count() == 0) {
        runtime.sleep(FIRST_WRITE / 1000).await;
    }
}

/// Returns the part of the server that answers clients and operators.
fn endpoint(
    gate: Gate,
    book: AddressBook,
    peers: Arc<Reachability>,
    links: &Arc<dyn Links>,
    settings: &Settings,
    command_bytes: usize,
) -> Arc<Endpoint> {
    let (node, runtime) = (&gate.node, &gate.runtime);
    let links = Arc::clone(links);
    let operations = Operations {
        cluster: settings.cluster.clone(),
        node: node.clone(),
        readiness: Readiness::new(
            node.clone(),
            runtime.clone(),
            Arc::clone(&gate.lifecycle),
            Arc::clone(&gate.engine),
        ),
        lifecycle: Arc::clone(&gate.lifecycle),
        runtime: runtime.clone(),
        protocol: settings.protocol.as_str(),
        // A longer request would be the connection that holds most, and be closed at each retry.
        longest_command: command_bytes.min(settings.client_memory / 4),
        book: Arc::new(book),
        directory: settings.data.clone(),
        peers,
        groups: settings.groups(),
        set_peer: Box::new(move |peer, address| links.set(peer, address)),
    };
    Arc::new(Endpoint {
        operations,
        node: node.clone(),
        runtime: runtime.clone(),
        gate,
        client_memory: settings.client_memory,
        counts_watches: settings.counts_watches,
        is_stopping: false.into(),
        outcome: OnceLock::new(),
    })
}

/// Returns the background work of a running server.
fn upkeep(
    mut driver: Driver,
    endpoint: Arc<Endpoint>,
    links: Arc<dyn Links>,
    grant: Grant,
    questions: mpsc::UnboundedReceiver<Question>,
    settings: &Settings,
) -> impl Future<Output = ()> + use<> {
    let observer = settings.observer();
    let options = settings.engine.clone();
    async move {
        let live = async {
            let why = driver.run(Some(&endpoint)).await;
            let why = why.expect_err("the log starts once");
            let rule = match why.kind() {
                FailureKind::LostData => STORAGE_RULE,
                _ => "a node runs once, with the protocol of its cluster",
            };
            let evidence = why.to_string();
            let error = NodeError::FailStop(FailStop { rule, evidence });
            endpoint.outcome.get_or_init(|| Err(error));
            // A clone must not complete the requests under way.
            links.close();
            endpoint.node.shutdown().await;
        };
        let members = Members {
            endpoint: &endpoint,
            links: &*links,
        };
        let compare = replica_comparison::run(members, &options, &observer);
        let ask = command_compatibility::run(members, questions);
        // Each duty has a waker of its own, so the timer of one does not poll the others.
        let duties = FuturesUnordered::from_iter([
            live.boxed(),
            application::run(&endpoint, &observer).boxed(),
            services::run(&endpoint).boxed(),
            compare.boxed(),
            ask.boxed(),
            relay::run(members).boxed(),
            endpoint::peer_operations::run(&endpoint, grant).boxed(),
        ]);
        duties.count().await;
    }
}

/// Records why the node has ended, and tells the observer.
async fn report_end(endpoint: &Endpoint, outcome: Result<(), NodeError>, observer: &Observer) {
    let outcome = outcome.map_err(|error| endpoint.operations.peers.wording.node_error(error));
    let operations = &endpoint.operations;
    let group = operations.groups.as_ref().zip(operations.cluster.group());
    if let Err(error) = endpoint.outcome.get_or_init(|| outcome) {
        group.inspect(|(groups, name)| groups.note_failure(name));
        observer(&Event::Failed(error.clone()));
    } else {
        // A second start may have failed meanwhile.
        group.inspect(|(groups, name)| groups.forget_failure(name));
    }
    let has_failed = endpoint.outcome.get().is_some_and(Result::is_err);
    // Only a group waits for its database after a failure.
    if !has_failed || group.is_some() {
        let engine = &endpoint.gate.engine;
        // An idle thread needs a moment, too.
        let ends = timeout(&endpoint.runtime, LAST_JOB, engine.wait(|_| None::<()>));
        if engine.is_durable && (ends.await.is_err() || lock(&engine.queries).is_running()) {
            let text = "has stopped, but a command, a query or an export still runs, and keeps the database open";
            observer(&Event::Warning(text.into()));
        }
    }
    if endpoint.operations.is_recovery_ordered().await {
        observer(&Event::Warning(
            "has stopped for a recovery, which begins at its next start".into(),
        ));
    }
}

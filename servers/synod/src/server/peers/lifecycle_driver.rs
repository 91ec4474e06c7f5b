//! The loop that carries out the outputs of [`Lifecycle`]. It decides nothing, and waits for no
//! write.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, pending};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use synod_core::{Change, Clock as _, Instant, NodeId};
use synod_monitor::Task;
use synod_node::stream::{ANY_NODE, HandshakeError, Refusal, TransportEvent};
use synod_time::timeout_at;

use super::links::Links;
use super::peer_request::{PeerRequest, announcement_of};
use super::rest::{Rest, SKIPPED_TICKS};
use crate::cause::Cause;
use crate::endpoint::Endpoint;
use crate::files::DataDirectory;
use crate::membership::{Announcement, Input, Lifecycle, Output, Reply, Step, Stop, Weights};
use crate::runtime::{Runtime, lock};
use crate::server::protocol::{Protocol, change_to};
use crate::server::reporter::Reporter;
use crate::server::reporter::event::{Event, Observer};
use crate::server::settings::Settings;
use crate::server::shutdown_guard::InUse;
use crate::server::storage::data_directory;
use crate::status::names;
use crate::tagged_fields::Version;
use crate::{durable, recovery_order};

/// The ticks after which a quiet link gets a ping, and within which its peer must answer.
const QUIET_TICKS: u32 = 10;

/// The driver of a node's [`Lifecycle`].
pub(crate) struct Driver {
    lifecycle: Arc<Mutex<Lifecycle>>,
    io: Arc<Io>,
    reporter: Reporter,
    tasks: BTreeMap<&'static str, Arc<Task>>,
    under_way: FuturesUnordered<BoxFuture<'static, Input>>,
}

/// The network and the directory.
struct Io {
    links: Arc<dyn Links>,
    runtime: Runtime,
    data: DataDirectory,
    protocol: Protocol,
    /// Keeps the server from counting as stopped while a write outlasts the driver.
    _in_use: InUse,
}

impl Driver {
    pub(crate) fn new(
        lifecycle: &Arc<Mutex<Lifecycle>>,
        links: &Arc<dyn Links>,
        runtime: &Runtime,
        settings: &Settings,
        in_use: &InUse,
    ) -> Self {
        Self {
            lifecycle: Arc::clone(lifecycle),
            io: Arc::new(Io {
                links: Arc::clone(links),
                runtime: runtime.clone(),
                data: settings.data.clone(),
                protocol: settings.protocol,
                _in_use: in_use.clone(),
            }),
            reporter: settings.reporter(),
            tasks: BTreeMap::new(),
            // An empty set would end instead of waiting.
            under_way: FuturesUnordered::from_iter([pending().boxed()]),
        }
    }

    /// Runs until the log must start, and returns its first voters. With the `server` of that log,
    /// it runs until the node must stop.
    pub(crate) async fn run(&mut self, server: Option<&Arc<Endpoint>>) -> Result<Weights, Stop> {
        let runtime = self.io.runtime.clone();
        let lifecycle = Arc::clone(&self.lifecycle);
        let handle = |input| lock(&lifecycle).handle(input, runtime.now());
        let poll = || lock(&lifecycle).poll();
        let mut tick = runtime.now();
        let mut rest = Rest::default();
        loop {
            let is_tick = runtime.now() >= tick;
            if is_tick {
                if let Some(server) = server {
                    let unheard = self.io.links.unheard(QUIET_TICKS);
                    if rest.skips(&server.node, self.io.links.linked(), &unheard, &lifecycle) {
                        // The links count time in these calls.
                        (1..SKIPPED_TICKS).for_each(|_| _ = self.io.links.unheard(QUIET_TICKS));
                        tick = runtime.now() + lock(&lifecycle).pause() * SKIPPED_TICKS;
                        self.wait(tick).await;
                        continue;
                    }
                    if let Ok(report) = server.node.report().await {
                        handle(Input::Log(Box::new(report.status), report.cluster));
                        server.gate.confirm_time();
                        handle(Input::Unheard(unheard));
                    }
                }
                handle(Input::Tick(self.io.links.linked()));
                tick = runtime.now() + lock(&lifecycle).pause();
                self.reporter.sum_up();
            }
            server.inspect(|it| it.gate.follow_lineage());
            // Before the outputs, so that the first message about a node has its name.
            let roster = lock(&lifecycle).contacts.roster();
            self.reporter.wording.labels().update(names(&roster));

            while let Some(output) = poll() {
                let io = Arc::clone(&self.io);
                match output {
                    Output::Ask {
                        address,
                        expected,
                        announcement,
                    } => self
                        .under_way
                        .push(io.ask(address, expected, announcement).boxed()),
                    Output::Link(peer, address) => _ = io.links.set(peer, address),
                    Output::Unlink(peer) => io.links.remove(peer),
                    Output::Store(announcement) => {
                        let write = io.write(move |data| {
                            data_directory::store_announcement(data, &announcement)
                        });
                        self.attempt("members_file", write, Input::Stored);
                    }
                    Output::Change(step) => {
                        let is_recovery = matches!(step, Step::Regrow(_) | Step::EndRecovery);
                        let task = if is_recovery {
                            "recovery"
                        } else {
                            "replacement"
                        };
                        let server = Arc::clone(server.expect("a step follows the start"));
                        self.attempt(task, io.change(server, step), |_| Input::Changed);
                    }
                    Output::Report(report) => self.reporter.report(report),
                    Output::Start(voters) => return Ok(voters),
                    Output::Stop(why) => return Err(why),
                }
            }

            // A tick repeats each failed attempt that is still needed, and an attempt holds its task.
            let unused = self
                .tasks
                .values()
                .filter(|it| is_tick && Arc::strong_count(it) == 1);
            unused.for_each(|task| task.idle());

            self.wait(tick).await;
        }
    }

    /// Waits for the next `tick`, or until some work has ended.
    async fn wait(&mut self, tick: Instant) {
        let runtime = &self.io.runtime;
        if let Some(Some(input)) = timeout_at(runtime, tick, self.under_way.next()).await {
            lock(&self.lifecycle).handle(input, runtime.now());
        }
    }

    /// Begins work whose outcome goes to the monitoring and to the machine.
    fn attempt(
        &mut self,
        name: &'static str,
        work: impl Future<Output = durable::Result<()>> + Send + 'static,
        input: fn(Result<(), String>) -> Input,
    ) {
        let id = lock(&self.lifecycle).id();
        let start = || Arc::new(self.reporter.cluster.task(name, id));
        let task = Arc::clone(self.tasks.entry(name).or_insert_with(start));
        let runtime = self.io.runtime.clone();
        self.under_way.push(Box::pin(work.map(move |outcome| {
            task.attempted(runtime.now(), &outcome);
            input(outcome.map_err(|error| error.to_string()))
        })));
    }
}

impl Io {
    async fn ask(
        self: Arc<Self>,
        address: String,
        peer: Option<NodeId>,
        announcement: Box<Announcement>,
    ) -> Input {
        let peer = peer.unwrap_or(ANY_NODE);
        let request = PeerRequest::Announcement(announcement, Version::default()).into_bytes();
        let reply = match self.links.inquire(peer, &address, request).await {
            Ok((from, _)) if ![from, ANY_NODE].contains(&peer) => {
                Reply::Failed(Cause::OtherNode(from))
            }
            Ok((from, answer)) => match announcement_of(from, answer) {
                Some((announcement, _)) => Reply::Announcement(Box::new(announcement)),
                None => Reply::Failed("its answer is unreadable".into()),
            },
            // In TLS 1.3, the caller learns of a rejection only when it reads the answer.
            Err(HandshakeError::Broken(why)) if !why.contains("rejected our") => Reply::Closed,
            Err(why) => Reply::Failed(Cause::Handshake(why)),
        };
        Input::Reply(address, reply)
    }

    async fn change(self: Arc<Self>, server: Arc<Endpoint>, step: Step) -> durable::Result<()> {
        let node = &server.node;
        let within = server.operations.attempt();
        match step {
            Step::Admit(new) => _ = node.reconfigure(Change::AddLearner(new)).await?,
            Step::Dismiss(former) => _ = node.reconfigure(Change::RemoveLearner(former)).await?,
            Step::Regrow(voters) => {
                _ = node.reconfigure(change_to(&voters, self.protocol)?).await?
            }
            Step::Replace { former, new } => node.replace_voter(former, new, within).await?,
            Step::EndRecovery => {
                self.write(|data| recovery_order::Step::Regrow.finish(data))
                    .await?
            }
        }
        Ok(())
    }

    async fn write(
        self: Arc<Self>,
        write: impl FnOnce(&DataDirectory) -> std::io::Result<()> + Send + 'static,
    ) -> durable::Result<()> {
        let runtime = self.runtime.clone();
        Ok(runtime.unblock(move || write(&self.data)).await?)
    }
}

/// Returns the function that tells the machine when a peer follows another process with its id.
pub(crate) fn note_refusal(
    lifecycle: Arc<Mutex<Lifecycle>>,
    runtime: Runtime,
) -> impl Fn(&TransportEvent) {
    move |event| {
        if let TransportEvent::RefusedBy { peer, why, .. } = event
            && let (Some(peer), Refusal::Duplicate(_)) = (peer, why)
        {
            lock(&lifecycle).handle(Input::Duplicate(*peer), runtime.now());
        }
    }
}

/// Returns an observer that also tells the machine what the log reports about identities.
pub(crate) fn note_identity(
    lifecycle: Arc<Mutex<Lifecycle>>,
    runtime: Runtime,
    next: Observer,
) -> Observer {
    Arc::new(move |event| {
        if let Event::Identity(event) = event {
            lock(&lifecycle).handle(Input::Identity(event.clone()), runtime.now());
        }
        next(event);
    })
}

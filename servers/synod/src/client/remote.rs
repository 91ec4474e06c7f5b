//! One connection to each server, shared by all requests of a client.

use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;

use futures::channel::{mpsc, oneshot};
use futures::{FutureExt as _, StreamExt as _};
use synod_core::client::{ClientAnswer, ClientRequest, ClientResponse, RequestId};
use synod_core::machine::QueueMap;
use synod_core::{Clock as _, NodeId};
use synod_monitor::Task;
use synod_node::client::AskError;

use super::dialler::{Connection, Dialler};
use super::directory::Directory;
use super::failover::Failover;
use super::reply::{Part, Reply, answer};
use super::rollback;
use crate::runtime::lock;
use crate::wire::{Call, KeepAlive, Many, Request, Response, Watchdog, long_command};

type Queued = (Call, Reply);

/// The calls that wait for a connection. The sessions limit their number, and the watchdog their age.
type Queue = mpsc::UnboundedReceiver<Queued>;

/// The connections of a client. Each is opened on demand, and closed when this value is dropped.
pub(crate) struct Remote {
    pub(super) dialler: Arc<Dialler>,
    links: Mutex<Vec<Link>>,
}

/// The sender's end of a connection.
struct Link {
    address: String,
    /// The node that the connection has met. A load balancer may lead to another than the expected one.
    met: Arc<OnceLock<NodeId>>,
    epoch: u64,
    /// The last version of the routes in which the address led to that node.
    checked: Option<u64>,
    queue: mpsc::UnboundedSender<Queued>,
}

impl Link {
    /// Returns whether the connection is open, and is the route to its node if it has met one.
    fn is_current(&mut self, directory: &Directory) -> bool {
        if let Some(node) = self.met.get()
            && self.checked != Some(directory.version)
        {
            if directory.routes.get(node) != Some(&self.address) {
                return false;
            }
            self.checked = Some(directory.version);
        }
        !self.queue.is_closed() && self.epoch == directory.epoch
    }

    fn send(&self, queued: Queued) {
        if let Err(closed) = self.queue.unbounded_send(queued) {
            closed.into_inner().1.send(Err(AskError::Undelivered));
        }
    }
}

impl Remote {
    pub(super) fn new(mut dialler: Dialler) -> Self {
        let given = Vec::from_iter(dialler.directory().contacts.keys().cloned());
        let start = |address: String| (address.clone(), Task::start("client_connection", address));
        dialler.tasks = given.into_iter().map(start).collect();
        Self {
            dialler: Arc::new(dialler),
            links: Mutex::default(),
        }
    }

    /// Queues a call for the cluster of `epoch` at once, so that the future holds only the channel for the response.
    pub(super) fn call(
        &self,
        epoch: u64,
        to: NodeId,
        mut call: Call,
        alive: Option<Arc<KeepAlive>>,
    ) -> impl Future<Output = Result<ClientResponse, AskError>> {
        let (id, (sender, response)) = (*call.id_mut(), oneshot::channel());
        // A single retry is usual, for example after a witness was asked.
        let is_stuck = matches!(&call, Call::Session(request) if request.attempt > 2);
        let has_routes = self.enqueue(epoch, to, (call, Reply::One { id, sender, alive }));
        if is_stuck || !has_routes {
            self.dialler.refresh();
        }
        answer(response)
    }

    /// Does the same for requests that travel together.
    pub(super) fn call_many(
        &self,
        epoch: u64,
        to: NodeId,
        many: Many,
    ) -> impl Future<Output = Result<Vec<Part<'static>>, AskError>> + use<> {
        let ids = many.requests.iter().map(|it| it.id).collect();
        let (sender, parts) = oneshot::channel();
        if !self.enqueue(epoch, to, (Call::Many(many), Reply::Many { ids, sender })) {
            self.dialler.refresh();
        }
        answer(parts)
    }

    /// Returns `false` if the client has no route at all.
    fn enqueue(&self, epoch: u64, to: NodeId, queued: Queued) -> bool {
        let mut links = lock(&self.links);
        let directory = self.dialler.directory();
        let outdated =
            (epoch != directory.epoch).then_some("the client has changed to another cluster");
        // A session belongs to one cluster. Another cluster could not recognise a repeated command.
        if let Some(why) = outdated.or(directory.conflict.as_deref()) {
            let (call, reply) = queued;
            reply.send(Ok(call.response(ClientAnswer::Refused(why.into()))));
            return true;
        }
        links.retain_mut(|link| link.is_current(&directory));
        // Each link has just been checked against the present routes, if it has met its node.
        let is_checked = |link: &&Link| link.checked.is_some() && link.met.get() == Some(&to);
        if let Some(link) = links.iter().find(is_checked) {
            link.send(queued);
            return true;
        }

        let Some(address) = directory.routes.get(&to) else {
            queued.1.send(Err(AskError::Undelivered));
            return !directory.routes.is_empty();
        };
        let known = links.iter().position(|link| link.address == *address);
        let at = known.unwrap_or_else(|| {
            links.push(self.open(address, epoch));
            links.len() - 1
        });
        links[at].send(queued);
        true
    }

    fn open(&self, address: &str, epoch: u64) -> Link {
        let (queue, calls) = mpsc::unbounded();
        let met = Arc::default();
        let dialler = Arc::clone(&self.dialler);
        let connection = run(dialler, address.into(), epoch, Arc::clone(&met), calls);
        self.dialler.runtime.spawn(connection);
        Link {
            address: address.into(),
            met,
            epoch,
            checked: None,
            queue,
        }
    }
}

/// Runs one connection, and then fails the calls that it has not sent. Any node at the address will
/// do, because followers forward requests.
async fn run(
    dialler: Arc<Dialler>,
    address: String,
    epoch: u64,
    met: Arc<OnceLock<NodeId>>,
    mut queue: Queue,
) {
    if let Ok(connection) = dialler.connect(&address).await
        && connection.serves
        && connection.epoch == epoch
        && met.set(connection.node).is_ok()
        && let Err(error) = exchange(connection, &mut queue, &dialler).await
    {
        dialler.lost(&address, &error);
    }
    queue.close();
    while let Some((_, reply)) = queue.next().await {
        reply.send(Err(AskError::Undelivered));
    }
}

/// Sends calls and delivers responses, until the queue has ended and no caller waits, or the connection fails.
async fn exchange(
    mut connection: Connection,
    queue: &mut Queue,
    dialler: &Arc<Dialler>,
) -> io::Result<()> {
    let framed = &mut connection.framed;
    // Sessions share the connection, so each call gets a number of the connection.
    let mut sent: QueueMap<RequestId, Reply> = QueueMap::default();
    let mut last = RequestId(0);
    // The last call, until its response. A watch does not count, because it waits for a change.
    let mut awaited = None;
    let mut leads = false;
    let mut watchdog = Watchdog::new(&dialler.runtime);
    let mut failover = Failover::new(dialler, connection.node);
    let rule_out = |seen| rollback::rule_out(dialler, &connection.address, connection.epoch, seen);
    let mut suspicion = connection.lacks.map(|seen| rule_out(seen).boxed());
    poll_fn(|cx| {
        suspicion.take_if(|it| it.poll_unpin(cx).is_ready());
        let mut leader = None;
        while let Poll::Ready(response) = framed.poll_next(cx)? {
            // A request that goes on alone still waits for the leader.
            match &response {
                Response::Many(id, all) if awaited == Some(*id) => {
                    awaited = all
                        .iter()
                        .rposition(Option::is_none)
                        .map(|at| Many::id_of(*id, at));
                }
                Response::Call(it) if awaited == Some(it.id) => awaited = None,
                _ => {}
            }
            leader = deliver(response, &mut sent, dialler)?;
        }
        if let Some(leader) = leader {
            leads = leader == connection.node;
            dialler.heard_of(leader);
        }
        while framed.has_room()
            && let Poll::Ready(next) = queue.poll_next_unpin(cx)
        {
            let Some((mut call, reply)) = next else {
                // The client has dropped this link. Closing it before the awaited responses would
                // make the outcomes of their commands unknown.
                if sent.values_mut().all(|reply| reply.poll_canceled(cx)) {
                    return Poll::Ready(Ok(()));
                }
                break;
            };
            if let Some(why) = obstacle(&call, framed.max_command(), connection.joins) {
                reply.send(Ok(call.response(ClientAnswer::Refused(why.into()))));
            } else if suspicion.is_some() && !rollback::tolerates(&call) {
                reply.send(Err(AskError::Undelivered));
            } else if !reply.is_canceled() {
                let id = RequestId(last.0 + 1);
                *call.id_mut() = id;
                last.0 += 1 + call.requests().len() as u64;
                if !matches!(call, Call::Recent(_)) {
                    awaited = Some(id);
                }
                match call {
                    // A server that has no log yet gets each request alone.
                    Call::Many(Many { requests, .. }) if !connection.joins => {
                        reply.send_parts(id, vec![None; requests.len()], &mut sent);
                        for (position, request) in requests.into_iter().enumerate() {
                            let id = *awaited.insert(Many::id_of(id, position));
                            framed.push(&Request::Call(Call::Session(ClientRequest {
                                id,
                                ..request
                            })));
                        }
                    }
                    call => {
                        sent.insert(id, reply);
                        framed.push(&Request::Call(call));
                    }
                }
            }
        }
        let was_full = !framed.has_room();
        let is_blocked = framed.poll_flush(cx)?.is_pending();
        // A write proves that the server reads only if the socket's buffer was full.
        let progress = framed.received() + if is_blocked { framed.sent() } else { 0 };
        watchdog.check(cx, (!sent.is_empty()).then_some(progress))?;
        let awaits_leader = leads && awaited.is_some();
        failover.check(cx, awaits_leader.then_some(progress))?;
        // A full buffer has ended the loop above, so the queue may not have this task's waker.
        if was_full && framed.has_room() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

/// Returns why a server must not get a call.
fn obstacle(call: &Call, max_command: usize, joins: bool) -> Option<String> {
    if matches!(call, Call::Many(many) if many.is_ordered && !joins) {
        return Some("this server cannot keep the order of commands".into());
    }
    long_command(call.command()?, max_command)
}

/// Passes a response or a keep-alive to its caller, and returns the leader that it names.
fn deliver(
    response: Response,
    sent: &mut QueueMap<RequestId, Reply>,
    dialler: &Dialler,
) -> io::Result<Option<NodeId>> {
    match response {
        Response::Many(id, responses) => {
            let leader = responses.iter().flatten().last().and_then(|it| it.leader);
            let fits = sent
                .remove(&id)
                .is_some_and(|it| it.send_parts(id, responses, sent));
            let misfit = || io::Error::other("its responses do not fit the requests");
            fits.then_some(leader).ok_or_else(misfit)
        }
        Response::Call(response) => {
            let leader = response.leader;
            if let Some(reply) = sent.remove(&response.id) {
                reply.send(Ok(response));
            }
            Ok(leader)
        }
        Response::KeepAlive(id) => {
            if let Some(
                running @ Reply::One {
                    alive: Some(alive), ..
                },
            ) = sent.get(&id)
                && !running.is_canceled()
            {
                alive.renew(dialler.runtime.now());
                dialler.keep_alive.renew(dialler.runtime.now());
            }
            Ok(None)
        }
        other => Err(io::Error::other(format!("it answers {other:?}"))),
    }
}

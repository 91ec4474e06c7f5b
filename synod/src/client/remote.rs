//! One connection to each server, shared by all requests of a client.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use futures::channel::{mpsc, oneshot};
use futures::{FutureExt as _, StreamExt as _};
use synod_core::client::{ClientResponse, RequestId};
use synod_core::{Clock as _, NodeId};
use synod_monitor::Task;
use synod_node::client::AskError;

use super::dialler::Dialler;
use crate::runtime::{Runtime, lock};
use crate::wire::{Call, Framed, Request, Response, Watchdog};

type Reply = oneshot::Sender<Result<ClientResponse, AskError>>;

/// The calls that wait for a connection. The sessions limit their number, and the watchdog their age.
type Queue = mpsc::UnboundedReceiver<(Call, Reply)>;

/// The connections of a client. Each is opened on demand, and closed when this value is dropped.
pub(crate) struct Remote {
    pub(super) dialler: Arc<Dialler>,
    /// The reports for each server. A caller with a short time-out never sees the client's own error.
    tasks: BTreeMap<NodeId, Arc<Task>>,
    queues: Mutex<BTreeMap<NodeId, mpsc::UnboundedSender<(Call, Reply)>>>,
}

impl Remote {
    pub(super) fn new(dialler: Dialler) -> Self {
        let start = |address| Arc::new(Task::start("client_connection", address));
        let servers = dialler.servers.iter();
        Self {
            tasks: servers
                .map(|(node, address)| (*node, start(address)))
                .collect(),
            dialler: Arc::new(dialler),
            queues: Mutex::default(),
        }
    }

    /// Queues a call at once, so that the future holds only the channel for the response.
    pub(super) fn call(
        &self,
        to: NodeId,
        call: Call,
    ) -> impl Future<Output = Result<ClientResponse, AskError>> {
        let (reply, response) = oneshot::channel();
        let queued = self.enqueue(to, (call, reply));
        response.map(move |response| queued.and(response.unwrap_or(Err(AskError::Broken))))
    }

    fn enqueue(&self, to: NodeId, call: (Call, Reply)) -> Result<(), AskError> {
        let task = self.tasks.get(&to).ok_or(AskError::Undelivered)?;
        let mut queues = lock(&self.queues);
        queues.retain(|_, queue| !queue.is_closed());
        let queue = queues.entry(to).or_insert_with(|| {
            let (sender, queue) = mpsc::unbounded();
            let connection = run(Arc::clone(&self.dialler), Arc::clone(task), to, queue);
            self.dialler.runtime.spawn(connection);
            sender
        });
        queue
            .unbounded_send(call)
            .map_err(|_| AskError::Undelivered)
    }
}

/// Runs one connection, and then fails the calls that it has not sent.
async fn run(dialler: Arc<Dialler>, task: Arc<Task>, to: NodeId, mut queue: Queue) {
    let connected = dialler.connect(to).await;
    task.attempted(dialler.runtime.now(), &connected);
    if let Ok(framed) = connected
        && let Err(error) = exchange(framed, &mut queue, &dialler.runtime).await
    {
        dialler.reachability.failed(to, error);
    }
    queue.close();
    while let Some((_, reply)) = queue.next().await {
        reply.send(Err(AskError::Undelivered)).ok();
    }
}

/// Sends calls and delivers responses, until the client is dropped or the connection fails.
async fn exchange(mut framed: Framed, queue: &mut Queue, runtime: &Runtime) -> io::Result<()> {
    // Sessions share the connection, so each call gets a number of the connection.
    let mut sent: BTreeMap<RequestId, (RequestId, Reply)> = BTreeMap::new();
    let mut last = RequestId(0);
    let mut watchdog = Watchdog::new(runtime);
    poll_fn(|cx| {
        while let Poll::Ready(response) = framed.poll_next(cx)? {
            let Response::Call(response) = response else {
                return Poll::Ready(Err(io::Error::other(format!("it answers {response:?}"))));
            };
            if let Some((id, reply)) = sent.remove(&response.id) {
                // The caller may have given up this attempt.
                reply.send(Ok(ClientResponse { id, ..response })).ok();
            }
        }
        while framed.has_room()
            && let Poll::Ready(next) = queue.poll_next_unpin(cx)
        {
            let Some((mut call, reply)) = next else {
                return Poll::Ready(Ok(()));
            };
            if !reply.is_canceled() {
                last.0 += 1;
                sent.insert(last, (std::mem::replace(call.id_mut(), last), reply));
                framed.push(&Request::Call(call));
            }
        }
        let was_full = !framed.has_room();
        let is_blocked = framed.poll_flush(cx)?.is_pending();
        // A write proves that the server reads only if the socket's buffer was full.
        let progress = framed.received() + if is_blocked { framed.sent() } else { 0 };
        watchdog.check(cx, (!sent.is_empty()).then_some(progress))?;
        if was_full && framed.has_room() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

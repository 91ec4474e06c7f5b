//! The one signal that the ports and the directory of a server are free again.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{BoxFuture, Shared};

use crate::runtime::Runtime;

/// A guard that the tasks of a server and the writes of its lifecycle hold, because they may use a
/// port or the directory.
#[derive(Clone)]
pub(super) struct InUse {
    _sender: Arc<oneshot::Sender<()>>,
}

/// A future that resolves once all guards are dropped.
pub(super) type Released = Shared<oneshot::Receiver<()>>;

impl InUse {
    pub(super) fn new() -> (Self, Released) {
        let (sender, receiver) = oneshot::channel();
        let _sender = Arc::new(sender);
        (Self { _sender }, receiver.shared())
    }

    /// Spawns a task that holds a guard until its future is dropped, with the sockets in it.
    pub(super) fn spawn(&self, runtime: &Runtime, future: BoxFuture<'static, ()>) {
        let guard = self.clone();
        runtime.spawn(async move {
            future.await;
            drop(guard);
        });
    }
}

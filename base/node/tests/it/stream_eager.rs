//! A test with a stream that accepts every write, and a sender that never pauses.

use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::task::Context;
use std::time::Duration;

use futures::FutureExt;
use synod_core::Transport;

use crate::stream_pipe::{Hub, Tap, Tapped};
use crate::stream_support::{Node, config, envelope};

/// The state of the stream.
#[derive(Default)]
struct Eager {
    /// Sends another message; called after each write, for a limited number of writes.
    more: OnceLock<Box<dyn Fn() + Send + Sync>>,
    left: AtomicUsize,
    /// The number of writes since the last read.
    writes: AtomicUsize,
    most: AtomicUsize,
}

impl Tap for Eager {
    fn before_read(&self, _: &Context<'_>) -> io::Result<()> {
        self.writes.store(0, Relaxed);
        Ok(())
    }

    fn before_write(&self, _: &Context<'_>) -> io::Result<bool> {
        let Some(more) = self.more.get() else {
            return Ok(true);
        };
        let writes = self.writes.fetch_add(1, Relaxed) + 1;
        self.most.fetch_max(writes, Relaxed);
        if self.left.load(Relaxed) > 0 {
            self.left.fetch_sub(1, Relaxed);
            more();
        }
        Ok(false)
    }
}

/// A connection reads from its peer, however much it sends.
#[tokio::test(start_paused = true)]
async fn a_connection_that_always_has_something_to_write_still_reads() {
    let hub = Hub::default();
    let eager = Arc::new(Eager::default());
    let tap: Arc<dyn Tap> = eager.clone();
    let network = Tapped(hub.host("host1"), move |_| Arc::clone(&tap));
    let mut one = Node::with_network(config(1, &[2]), network);
    let mut two = Node::start(&hub, config(2, &[]).accept_unknown(true));
    let at_one = one.up(2).await;
    two.up(1).await;

    eager.left.store(10_000, Relaxed);
    let transport = one.transport.clone();
    let message = move || {
        let mut batch = vec![envelope(1, 2, at_one, "more".into())];
        transport.send(&mut batch).now_or_never().unwrap();
    };
    assert!(eager.more.set(Box::new(message)).is_ok());
    one.send(2, at_one, &[b"first"]).await;
    while eager.left.load(Relaxed) > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let most = eager.most.load(Relaxed);
    assert!((2..=32).contains(&most), "{most} writes without a read");
}

//! Clients that stall inside a request, read no responses, or watch too much, and tables with long keys.
//!
//! Some tests need hundreds of connections. This harness lets them report themselves as ignored if
//! the process may not open so many files.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod long_keys;
#[path = "../it/loopback.rs"]
mod loopback;
#[allow(dead_code, unused_imports, reason = "`it` uses the rest")]
#[path = "../it/own_io.rs"]
mod own_io;
#[path = "../it/support.rs"]
mod support;

use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use futures::stream::FuturesUnordered;
use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use synod::core::client::{ClientCall, ClientRequest, RequestId};
use synod::core::frame::write_frame;
use synod::core::{Encode as _, GroupId, LogIndex, StateMachine as _};
use synod::node::stream::{BoxStream, TokioTcp};
use synod::{Client, ReadLevel, Replicated, Server, ServerBuilder, Typed};
use synod_testkit::open_files;
use synod_testkit::process::under_memory_cap;
use synod_testkit::trials::{self, Trial, needing, plain};
use tokio::time::timeout;

use crate::long_keys::keys_take_a_bounded_share_of_their_rows_in_memory;
use crate::support::{PATIENCE, Site, soon};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<std::alloc::System> = &INSTRUMENTED_SYSTEM;

/// Less than the shortest time-out of a connection, so that only the budgets can end one.
const SOON: Duration = Duration::from_secs(12);

/// Without the budgets, this many clients exceed the cap on the memory of the process.
const CROWD: usize = 200;

/// The buffers of this many connections together would exceed the least `client_memory`.
const IDLE: usize = 400;

fn main() -> ExitCode {
    let crowds = synod_testkit::trials![with_crowd;
        many_watchers_stay_within_the_memory_for_clients,
        many_slow_senders_stay_within_the_memory_for_clients,
        many_stalled_readers_stay_within_the_memory_for_clients,
    ];
    let idle = synod_testkit::trials![with_idle; idle_connections_keep_no_buffers,];
    let others = synod_testkit::trials![plain;
        stalled_requests_make_room_for_other_clients,
        a_client_that_reads_no_answers_leaves_room_for_those_of_others,
    ];
    // First, so that no thread of another test changes the heap.
    let keys = synod_testkit::trials![plain;
        keys_take_a_bounded_share_of_their_rows_in_memory,
    ];
    let all = keys.into_iter().chain(crowds).chain(idle).chain(others);
    // In sequence, so that each test has all files of the process.
    trials::run_in_sequence(all.collect())
}

fn with_crowd(name: &'static str, test: fn()) -> Trial {
    let find = || {
        let is_linux = cfg!(target_os = "linux").then_some(());
        is_linux.ok_or("needs Linux's limit on memory")?;
        require_connections(CROWD)
    };
    needing(name, find, move |()| {
        // `under_memory_cap` finds the test by the name of its thread.
        let thread = thread::Builder::new().name(name.into());
        thread.spawn(test).unwrap().join().unwrap();
    })
}

fn with_idle(name: &'static str, test: fn()) -> Trial {
    needing(name, || require_connections(IDLE), move |()| test())
}

/// Both ends of each connection are in this process.
fn require_connections(count: usize) -> Result<(), String> {
    open_files::require(2 * count)
}

/// A state that returns the length of a command, and a text of the length in a query.
#[derive(Serialize, Deserialize)]
struct Lengths;

impl Replicated for Lengths {
    type Command = String;
    type Response = usize;
    type Query = usize;
    type Answer = String;

    fn apply(&mut self, text: String) -> usize {
        text.len()
    }

    fn query(&self, length: &usize) -> String {
        "x".repeat(*length)
    }
}

async fn start(site: &Site, node: ServerBuilder) -> (Server<Lengths>, Client<Lengths>) {
    let server = node.start(Lengths).await.unwrap();
    // Until then it refuses stale queries, and a test would wait for a long answer forever.
    server.ready(PATIENCE).await.unwrap();
    let client = site.client::<Lengths>().await.with_timeout(SOON);
    assert_eq!(client.submit("a".into()).await, Ok(1));
    (server, client)
}

async fn send(site: &Site, bytes: &[u8]) -> BoxStream {
    let mut stream = TokioTcp::dial(site.server(1)).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Returns the frame of a query for a text of this length.
fn query(length: usize, level: ReadLevel) -> BytesMut {
    let query = synod::encoding::encode(&length).unwrap();
    let request = ClientRequest {
        id: RequestId(1),
        attempt: 1,
        call: ClientCall::Read { query, level },
    };
    let mut frame = BytesMut::new();
    write_frame(GroupId(0), &mut frame, |out| {
        out.put_u8(0);
        request.encode(out);
    });
    frame
}

/// Returns the frame of a watch that has its answer already.
fn watch() -> BytesMut {
    let answer = Typed(Lengths).query(&synod::encoding::encode(&0).unwrap());
    let mut frame = BytesMut::new();
    write_frame(GroupId(0), &mut frame, |out| {
        out.put_u8(33);
        (RequestId(1), synod::encoding::encode(&0).unwrap()).encode(out);
        (SOON.as_nanos() as u64, LogIndex::START).encode(out);
        Some(xxhash_rust::xxh3::xxh3_64(&answer)).encode(out);
    });
    frame
}

/// Lets [`CROWD`] clients send `requests` to a server with 16 MiB for them, until it has closed 50
/// of them. They read nothing, and an ordinary client is served among them.
#[tokio::main(flavor = "current_thread")]
async fn crowd(requests: &[u8]) {
    let site = Site::new(1);
    let node = site.node(1).node(|it| it.max_outstanding(8192));
    let (_server, client) = start(&site, node.client_memory(16 << 20)).await;
    let mut idle = send(&site, &[]).await;
    let mut streams = Vec::new();
    for _ in 0..CROWD {
        streams.push(send(&site, &[]).await);
    }

    let until_closed = async |mut stream: BoxStream| {
        while stream.write_all(requests).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let mut slow = FuturesUnordered::from_iter(streams.into_iter().map(until_closed));
    soon(slow.by_ref().take(50).count()).await;

    let client = client.with_timeout(PATIENCE);
    assert_eq!(client.submit("abc".into()).await, Ok(3));
    assert_eq!(client.query(&1).await.unwrap(), "x");
    idle.write_all(&query(1, ReadLevel::Stale)).await.unwrap();
    idle.read_exact(&mut [0]).await.unwrap();
}

fn many_watchers_stay_within_the_memory_for_clients() {
    under_memory_cap(64, || crowd(&watch().repeat(200)));
}

fn many_slow_senders_stay_within_the_memory_for_clients() {
    let mut part = vec![0; 40 << 10];
    part[..4].copy_from_slice(&(4_u32 << 20).to_le_bytes());
    under_memory_cap(64, || crowd(&part));
}

fn many_stalled_readers_stay_within_the_memory_for_clients() {
    // The node has 64 MiB for answers, too. These are too short to wait for a budget.
    let requests = query(16_000, ReadLevel::Stale).repeat(200);
    under_memory_cap(64 + 64, || crowd(&requests));
}

#[tokio::main(flavor = "current_thread")]
async fn idle_connections_keep_no_buffers() {
    let site = Site::new(1);
    let _running = start(&site, site.node(1).client_memory(16 << 20)).await;
    let request = query(50_000, ReadLevel::Stale);
    let mut streams = Vec::new();
    for _ in 0..IDLE {
        let mut stream = send(&site, &request).await;
        stream.read_exact(&mut [0]).await.unwrap();
        streams.push(stream);
    }
    for stream in &mut streams {
        stream.write_all(&request).await.unwrap();
        stream.read_exact(&mut vec![0; 100_000]).await.unwrap();
    }
}

#[tokio::main(flavor = "current_thread")]
async fn stalled_requests_make_room_for_other_clients() {
    let site = Site::new(1);
    let (_server, client) = start(&site, site.node(1)).await;
    let mut begun = vec![0; 20 << 10];
    begun[..4].copy_from_slice(&(4_u32 << 20).to_le_bytes());
    // The budget has room for 16 of these.
    let stalled = FuturesUnordered::new();
    for _ in 0..40 {
        let mut stream = send(&site, &begun).await;
        stalled.push(async move { stream.read(&mut [0]).await });
    }
    assert_eq!(client.query(&1).await.unwrap(), "x");
    assert_eq!(client.submit("x".repeat(500_000)).await, Ok(500_000));
    timeout(SOON, stalled.take(24).count()).await.unwrap();
    assert_eq!(client.query(&500_000).await.unwrap().len(), 500_000);
}

#[tokio::main(flavor = "current_thread")]
async fn a_client_that_reads_no_answers_leaves_room_for_those_of_others() {
    let site = Site::new(1);
    let (server, _) = start(&site, site.node(1)).await;
    // The first answers fill the socket, and the last one fills `max_response_bytes` of the node.
    let requests = [3, 3, 3, 3, 51].map(|it| query(it << 20, ReadLevel::Linearizable));
    let mut deaf = send(&site, &requests.concat()).await;
    timeout(SOON, deaf.read_exact(&mut [0]))
        .await
        .unwrap()
        .unwrap();
    let local = server.client().with_timeout(SOON);
    assert_eq!(local.query(&(14 << 20)).await.unwrap().len(), 14 << 20);
}

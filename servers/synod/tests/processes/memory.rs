//! Clients that stall inside a request, read no responses, or watch too much.

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use futures::stream::FuturesUnordered;
use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};
use synod::core::client::{ClientCall, ClientRequest, RequestId};
use synod::core::frame::write_frame;
use synod::core::{Encode as _, GroupId, LogIndex, StateMachine as _};
use synod::node::stream::{BoxStream, TokioTcp};
use synod::{Client, ReadLevel, Replicated, Server, ServerBuilder, Typed};
use synod_testkit::process::under_memory_cap;
use tokio::time::timeout;

use crate::support::{PATIENCE, Site, soon};

/// Less than the shortest time-out of a connection, so that only the budgets can end one.
const SOON: Duration = Duration::from_secs(12);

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
    let server = node.found(true).start(Lengths).await.unwrap();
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

/// Lets 200 clients send `requests` to a server with 16 MiB for them, until it has closed 50 of
/// them. They read nothing, and an ordinary client is served among them.
#[tokio::main(flavor = "current_thread")]
async fn crowd(requests: &[u8]) {
    let site = Site::new(1);
    let node = site.node(1).node(|it| it.max_outstanding(8192));
    let (_server, client) = start(&site, node.client_memory(16 << 20)).await;
    let mut idle = send(&site, &[]).await;
    let mut streams = Vec::new();
    for _ in 0..200 {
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

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's limit on memory")]
fn many_watchers_stay_within_the_memory_for_clients() {
    under_memory_cap(64, || crowd(&watch().repeat(200)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's limit on memory")]
fn many_slow_senders_stay_within_the_memory_for_clients() {
    let mut part = vec![0; 40 << 10];
    part[..4].copy_from_slice(&(4_u32 << 20).to_le_bytes());
    under_memory_cap(64, || crowd(&part));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's limit on memory")]
fn many_stalled_readers_stay_within_the_memory_for_clients() {
    // The node has 64 MiB for answers, too. These are too short to wait for a budget.
    let requests = query(16_000, ReadLevel::Stale).repeat(200);
    under_memory_cap(64 + 64, || crowd(&requests));
}

#[tokio::test]
async fn idle_connections_keep_no_buffers() {
    let site = Site::new(1);
    let _running = start(&site, site.node(1).client_memory(16 << 20)).await;
    let request = query(50_000, ReadLevel::Stale);
    let mut streams = Vec::new();
    for _ in 0..400 {
        let mut stream = send(&site, &request).await;
        stream.read_exact(&mut [0]).await.unwrap();
        streams.push(stream);
    }
    for stream in &mut streams {
        stream.write_all(&request).await.unwrap();
        stream.read_exact(&mut vec![0; 100_000]).await.unwrap();
    }
}

#[tokio::test]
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

#[tokio::test]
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

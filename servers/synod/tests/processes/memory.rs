//! Clients that stall inside a request, or read no responses.

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use futures::stream::FuturesUnordered;
use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};
use synod::core::client::{ClientCall, ClientRequest, RequestId};
use synod::core::frame::write_frame;
use synod::core::{Encode as _, GroupId};
use synod::node::stream::{BoxStream, TokioTcp};
use synod::{Client, ReadLevel, Replicated, Server};
use tokio::time::timeout;

use crate::support::Site;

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

async fn start(site: &Site) -> (Server<Lengths>, Client<Lengths>) {
    let server = site.node(1).found(true).start(Lengths).await.unwrap();
    let client = site.client::<Lengths>().await.with_timeout(SOON);
    assert_eq!(client.submit("a".into()).await, Ok(1));
    (server, client)
}

async fn send(site: &Site, bytes: &[u8]) -> BoxStream {
    let mut stream = TokioTcp::dial(site.server(1)).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

#[tokio::test]
async fn stalled_requests_make_room_for_other_clients() {
    let site = Site::new(1);
    let (_server, client) = start(&site).await;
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
    let (server, _) = start(&site).await;
    let mut requests = BytesMut::new();
    // The first answers fill the socket, and the last one fills `max_response_bytes` of the node.
    for (id, mebibytes) in (0..).zip([3_usize, 3, 3, 3, 51]) {
        let call = ClientCall::Read {
            query: synod::encoding::encode(&(mebibytes << 20)).unwrap(),
            level: ReadLevel::Linearizable,
        };
        let request = ClientRequest {
            id: RequestId(id),
            attempt: 1,
            call,
        };
        write_frame(GroupId(0), &mut requests, |out| {
            out.put_u8(0);
            request.encode(out);
        });
    }
    let mut deaf = send(&site, &requests).await;
    timeout(SOON, deaf.read_exact(&mut [0]))
        .await
        .unwrap()
        .unwrap();
    let local = server.client().with_timeout(SOON);
    assert_eq!(local.query(&(14 << 20)).await.unwrap().len(), 14 << 20);
}

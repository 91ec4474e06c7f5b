//! Records the released program: a follower returns, elects a leader, and receives a snapshot and
//! appends.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use synod_core::NodeId;
use synod_kv::KvClient;
use tokio::io::AsyncWriteExt as _;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};

use super::recording::{
    AFTER, BEFORE, FOLLOWER, KEYS, LEADER, Packet, Recording, VALUE, read_packet,
};
use crate::machine;
use crate::operator::Operator;
use crate::trial::{PEACE, Settings};

/// The bytes of entries after which the released program takes a snapshot. It has no option for this.
const SNAPSHOT_BYTES: usize = 256 << 20;

/// The number of entries that it keeps before a snapshot.
const RETAINED_ENTRIES: usize = 10_000;

/// An upper bound of the bytes of an entry without its value.
const ENTRY_OVERHEAD: usize = 100;

/// Replaces the recording of a protocol.
pub(crate) async fn run(settings: Settings, dir: &Path, released: &Path) -> Result<(), String> {
    let [logged, compacted, appended] = KEYS;
    let mut recording = Recording::default();
    let mut operator = Operator::new(settings, dir, 3);
    operator.cluster.layout.program = released.into();
    operator.start_all().await?;
    operator.put(logged, VALUE).await?;
    operator.settled().await?;
    operator.cluster.kill_all();
    for node in operator.cluster.layout.nodes() {
        recording.pack(BEFORE, &operator.cluster.layout.data(node));
    }

    for node in [NodeId(2), LEADER] {
        operator.cluster.start(node);
    }
    operator.put(compacted, VALUE).await?;
    fill_log(&operator).await?;
    operator.settled().await?;
    operator.cluster.kill_all();

    // The only connection is that of the leader through the tap: the follower dials a port that
    // does not answer.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peers = operator.cluster.layout.peers.clone();
    for (node, peer, at) in [(FOLLOWER, LEADER, &silent), (LEADER, FOLLOWER, &listener)] {
        let layout = &mut operator.cluster.layout;
        layout.peers.clone_from(&peers);
        layout
            .peers
            .insert(peer, at.local_addr().unwrap().to_string());
        operator.cluster.start(node);
        operator.serves(node).await?;
    }
    let traffic = RefCell::default();
    let steps = async {
        operator.holds(FOLLOWER, compacted, VALUE).await?;
        operator.put(appended, VALUE).await?;
        operator.holds(FOLLOWER, appended, VALUE).await
    };
    tokio::select! {
        done = steps => done?,
        ended = tap(&listener, &peers[&FOLLOWER], &traffic) => return Err(format!("the connection has ended: {ended:?}")),
    }
    operator.cluster.kill_all();
    recording.traffic = traffic.take();
    let bytes: usize = recording
        .traffic
        .iter()
        .map(|packet| packet.bytes.len())
        .sum();
    if bytes > 64 << 10 {
        return Err(format!(
            "{bytes} bytes are too many for a recording: check the release's limits for snapshots"
        ));
    }
    recording.pack(AFTER, &operator.cluster.layout.data(FOLLOWER));
    recording.save(settings.protocol);
    machine::print_line(&format!(
        "{}: {} packets recorded",
        settings.protocol,
        recording.traffic.len()
    ));
    operator.cluster.stop()
}

/// Writes until the leader has a snapshot. Only small values are written near that limit, so the
/// snapshot and the entries after it are small.
async fn fill_log(operator: &Operator) -> Result<(), String> {
    let write = async |count, length| {
        let mut client = KvClient::new(Arc::clone(&operator.shared.cluster))?;
        for _ in 0..count {
            let done = client
                .put("filler".into(), Bytes::from(vec![0; length]), PEACE)
                .await;
            done.map_err(|error| error.to_string())?;
        }
        Ok::<(), String>(())
    };
    try_join_all((0..50).map(|_| write(RETAINED_ENTRIES / 50, 0))).await?;
    write(
        512,
        (SNAPSHOT_BYTES - (RETAINED_ENTRIES + 512) * ENTRY_OVERHEAD) / 512,
    )
    .await?;
    loop {
        let (_, view) = synod_kv::views(&operator.shared.only(LEADER))
            .await
            .remove(0);
        if view.is_ok_and(|view| view.snapshot.0 > 0) {
            return Ok(());
        }
        write(1, 200).await?;
        sleep(Duration::from_millis(50)).await;
    }
}

/// Forwards one connection to `follower` until it ends, and records its packets.
async fn tap(
    listener: &TcpListener,
    follower: &str,
    traffic: &RefCell<Vec<Packet>>,
) -> io::Result<()> {
    let (from_leader, to_leader) = listener.accept().await?.0.into_split();
    let (from_follower, to_follower) = TcpStream::connect(follower).await?.into_split();
    let began = Instant::now();
    let forward = async |from, mut source: OwnedReadHalf, mut sink: OwnedWriteHalf| loop {
        let bytes = read_packet(&mut source).await?;
        traffic.borrow_mut().push(Packet {
            from,
            at: began.elapsed(),
            bytes: bytes.clone(),
        });
        sink.write_all(&bytes).await?;
    };
    tokio::select! {
        ended = forward(LEADER, from_leader, to_follower) => ended,
        ended = forward(FOLLOWER, from_follower, to_leader) => ended,
    }
}

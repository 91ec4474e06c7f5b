//! The counters of an old ensemble, which an import starts near their ends.

use bytes::BytesMut;
use synod_zookeeper::wire::{Reply, Request, Write, Xid, take_frame};

use super::*;
use crate::client::{delete, set_data};
use crate::server::cluster::{Cluster, put};

/// Returns a cluster at `zxid` that has `node` at `/a`.
fn aged(zxid: i64, node: Node) -> Cluster {
    let (state, _) = import(zxid, &snapshot(&[], &[], &[("/a", node)]), &[]).unwrap();
    let mut cluster = Cluster::new();
    for node in &mut cluster.nodes {
        let state = State::from_snapshot(state.snapshot()).unwrap();
        node.server.restore(state, cluster.now);
    }
    cluster.settle();
    cluster
}

/// ZooKeeper needs an election when the lower half of its zxid is full.
#[test]
fn zxids_and_session_ids_carry_into_their_upper_half() {
    // After the second zxid, session ids have 2^32 numbers left below those of local sessions.
    for full in [0x5_ffff_ffff, 0x7efe_fffe_ffff_ffff] {
        let mut cluster = aged(full - 1, Node::default());
        let clients = [1, 2].map(|node| cluster.connect(node));
        let [first, second] = clients.map(|it| cluster[it].resuming().session.0);
        assert_eq!(second, first + 1);
        for client in clients {
            let resumed = cluster.resume(client, 0);
            cluster.succeeds(resumed, set_data("/a", "1"));
        }
        let state = State::from_snapshot(cluster.state().snapshot()).unwrap();
        assert_eq!(state.tree().stat("/a").unwrap().mzxid, Zxid(full + 3));
        assert_eq!(state.sessions().count(), 2);
    }
}

#[test]
fn the_versions_of_children_and_of_the_acl_wrap_around() {
    let node = Node {
        creates: i32::MAX / 2,
        aversion: i32::MAX,
        ..Node::default()
    };
    let mut cluster = aged(1, node);
    let client = cluster.connect(1);
    let mut after = |request| {
        cluster.succeeds(client, request);
        cluster.state().tree().stat("/a").unwrap()
    };
    assert_eq!(after(put("/a/b", "")).cversion, i32::MAX);
    assert_eq!(after(delete("/a/b")).cversion, i32::MIN);
    let set_acl = Write::SetAcl {
        path: "/a".into(),
        acl: open(),
        version: i32::MAX,
    };
    assert_eq!(after(Request::Write(set_acl)).aversion, i32::MIN);
}

/// After its last xid, a client continues with 1 or with negative numbers.
#[test]
fn writes_keep_their_order_when_their_xids_wrap_around() {
    let (mut cluster, client) = Cluster::with_client();
    // This reply fills the socket, so the later ones stay in the server.
    cluster[client].reads = false;
    cluster.send(client, [put("/a", "")]);
    let xids = [i32::MAX, 1, i32::MAX, i32::MIN].map(Xid);
    let write = set_data("/a", "1");
    for xid in xids {
        write.encode(xid, &mut cluster[client].input);
    }
    cluster.send(client, []);

    let id = cluster[client].id;
    let output = cluster.nodes[1].server.transmit(id, cluster.now);
    let mut output = BytesMut::from(output.unwrap());
    for (version, xid) in (1..).zip(xids) {
        let frame = take_frame(&mut output, usize::MAX).unwrap().unwrap();
        let reply = Reply::decode(frame, |_| Some(write.opcode())).unwrap();
        assert_eq!(reply.xid, xid);
        assert!(matches!(reply.result, Ok(Response::SetData(stat)) if stat.version == version));
    }
}

//! The change to format 2, which the first ordered command causes.

use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _};
use synod::core::{ClusterId, Decode as _, Encode as _, GroupId};
use synod::node::stream::{Greeting, Groups, Hello, Refusal, TokioTcp};
use synod::{NodeId, Protocol};
use synod_testkit::wait::eventually;

use crate::pods::Log;
use crate::support::{Site, patient, serve, soon};

/// Greets node 1 as a node of 0.1.4 does, and returns whether it refuses that release.
async fn refuses_0_1_4(site: &Site) -> bool {
    let hello = Greeting::Hello(Hello {
        oldest: 1,
        newest: 5,
        cluster: ClusterId(site.admin().roster().await.unwrap().cluster_id),
        groups: Groups::One(GroupId(0)),
        from: NodeId(3),
        to: NodeId(1),
        boot: 1,
        max_frame: 8 << 20,
    });
    let mut stream = TokioTcp::dial(site.address(1)).await.unwrap();
    stream.write_all(&hello.to_bytes()).await.unwrap();
    stream.close().await.unwrap();
    let mut answer = Vec::new();
    soon(stream.read_to_end(&mut answer)).await.unwrap();
    let answer = Greeting::decode(&mut answer.into()).unwrap();
    matches!(answer, Greeting::Refuse(Refusal::Version { .. }))
}

#[tokio::test]
async fn format_2_waits_for_all_members_and_then_keeps_earlier_releases_out() {
    let site = Site::new(2);
    let log = Log::default();
    let alone = site.node(1).peers(format!("1={}", site.address(1)));
    let server = serve(log.of(alone.found(true), 1)).await;
    let client = patient(&server);
    client.submit("first".into()).await.unwrap();
    // The release of this learner is unknown until it runs.
    site.admin().add_learner(2, site.address(2)).await.unwrap();
    eventually(async || server.roster().len() == 2).await;
    let submit = || client.submit_all(vec!["a".into(); 3]).collect::<Vec<_>>();
    assert_eq!(submit().await, [1, 2, 3].map(Ok));
    assert!(!refuses_0_1_4(&site).await);

    let _learner = site.start(Protocol::Raft, 2).await;
    eventually(async || {
        assert!(submit().await.iter().all(Result::is_ok));
        log.has(&["uses format 2"])
    })
    .await;
    assert!(refuses_0_1_4(&site).await);
}

//! Nodes that wait: for an operator's command to found, or for a silent peer.

use std::time::Duration;

use synod::{ClientBuilder, Protocol};
use synod_testkit::wait::eventually;

use crate::pods::{Log, Pods, abort_start};
use crate::support::{Counters, PATIENCE};

/// Returns pods whose events go to the log of a scene.
fn pods(log: &Log) -> Pods {
    let mut pods = Pods::new(Protocol::Raft);
    pods.log = log.clone();
    pods
}

/// Waits for a line of `p0`, and marks it as an event.
async fn says(log: &Log, words: &str) {
    log.says(&["p0: ", words]).await;
    let text = log.text();
    let line = text.lines().find(|it| it.contains(words)).unwrap();
    log.push(format!("event: {line}"));
}

pub(super) async fn init(log: Log) {
    let mut pods = pods(&log);
    // This node would found by itself.
    pods.start(1);
    pods.adjust = Box::new(|node| node.wait_for_init(true));
    pods.start(0);
    says(&log, "only one of p1 and this node").await;
    let admin = pods.admin(0);
    let refusal = async |admin: &synod::Admin, words| {
        let error = admin.init().await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    };
    refusal(&admin, "only one of p1").await;

    abort_start(&mut pods, 1).await;
    pods.start(1);
    log.says(&["p0: ", "present and empty: p2 at"]).await;
    refusal(&admin.with_timeout(Duration::ZERO), "does not answer").await;

    // Neither failed command takes effect when the last founder arrives.
    pods.start(2);
    says(&log, "waits for `synod-ctl init`").await;
    let stranger = ClientBuilder::new("other", &pods.addresses[0][1]);
    refusal(&stranger.build_admin().unwrap(), "belongs to the cluster").await;
    let error = admin.members().await.unwrap_err().to_string();
    assert!(error.contains("p0 is empty"), "{error}");

    admin.init().await.unwrap();
    for k in 0..3 {
        pods.ready(k).await;
    }
    refusal(&admin, "exists already").await;

    // The one volume with data prevents another founding.
    for k in [0, 1] {
        pods.empty(k).await;
    }
    (0..2).for_each(|k| pods.start(k));
    let error = admin.init().await.unwrap_err();
    assert!(
        matches!(error, synod::AdminError::Refused { .. }),
        "{error}"
    );
}

pub(super) async fn silent_peer(log: Log) {
    let mut pods = pods(&log);
    (0..2).for_each(|k| pods.start(k));
    let start = pods.builder(2).start(Counters::default());
    let (hang, must_hang) = tokio::sync::oneshot::channel();
    let (resume, may_resume) = std::sync::mpsc::channel::<()>();
    let third = tokio::task::spawn_blocking(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            let server = tokio::time::timeout(PATIENCE, start).await;
            must_hang.await.unwrap();
            // This blocks all tasks of the server, and its connections stay open.
            may_resume.recv().unwrap_err();
            server.unwrap().unwrap().shutdown().await.unwrap();
        });
    });

    let node = pods.ready(0).await.node().clone();
    let admin = pods.admin(0);
    let links = async || admin.details(node.node().0).await.unwrap().links.len();
    let third_id = admin.find("p2").await.unwrap();
    eventually(async || admin.ready(third_id).await.is_ok() && links().await == 2).await;
    hang.send(()).unwrap();
    says(&log, "hears nothing from p2").await;
    eventually(async || links().await == 1).await;
    assert_eq!(node.report().await.unwrap().links.len(), 2);
    drop(resume);
    third.await.unwrap();
}

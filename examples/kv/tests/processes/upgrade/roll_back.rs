//! An upgrade from `4cfb0ae` that is taken back and repeated, and the change to names after it.

use std::path::Path;

use synod_core::NodeId;

use crate::cluster::PROGRAM;
use crate::operator::Operator;
use crate::trial::Settings;
use crate::{load, machine};

/// Rolls a cluster under load to this program, back to `released`, and forward again, with one
/// command line for each node. Then it gives the nodes names, and empties one volume.
pub(crate) async fn run(settings: Settings, dir: &Path, released: &Path) -> Result<(), String> {
    let mut operator = Operator::new(settings, dir, 3);
    let mut nodes = operator.cluster.layout.nodes();
    nodes.rotate_left(usize::try_from(settings.seed % 3).unwrap());
    for node in &nodes {
        operator.layout().configure(*node, "--snapshot-every=100");
    }
    operator.cluster.layout.program = released.into();
    operator.start_all().await?;
    let clients = load::start(&operator.shared, settings.seed, false);
    operator.wait_for_writes().await?;
    let began = operator.shared.recorder.elapsed();

    for program in [Path::new(PROGRAM), released, Path::new(PROGRAM)] {
        operator.cluster.layout.program = program.into();
        for node in &nodes {
            operator.cluster.terminate(*node).await?;
            operator.wait_for_writes().await?;
            operator.cluster.start(*node);
            lead_and_take_snapshot(&mut operator, *node).await?;
        }
    }
    for node in &nodes {
        operator.cluster.terminate(*node).await?;
        start_named(&mut operator, *node);
        // The node answers under its number.
        lead_and_take_snapshot(&mut operator, *node).await?;
    }
    for node in &nodes {
        operator
            .says("members", &format!("kv-{}: votes", node.0))
            .await?;
    }
    // With a name, a node that was numbered can lose its volume.
    let lost = nodes[0];
    operator.cluster.kill(lost);
    std::fs::remove_dir_all(operator.cluster.layout.data(lost)).unwrap();
    start_named(&mut operator, lost);
    operator
        .command(&format!("members replace kv-{}", lost.0))
        .await?;
    operator.wait_for_writes().await?;

    let recorder = &operator.shared.recorder;
    let pause = recorder
        .longest_pause(began, recorder.elapsed())
        .unwrap_or_default();
    operator.judge(clients).await?;
    machine::print_line(&format!(
        "roll-back: {}, seed {}, {} writes acknowledged, at most {pause:.0?} without one\n  \
         nothing lost, exactly once, linearizable, all nodes agree",
        settings.protocol,
        settings.seed,
        operator.shared.recorder.tally().acknowledged,
    ));
    operator.cluster.stop()
}

/// Makes a restarted node the leader, so that each program leads each mix of programs. Then waits
/// for its next snapshot, which the other program must read at the node's next start.
async fn lead_and_take_snapshot(operator: &mut Operator, node: NodeId) -> Result<(), String> {
    operator.settled().await?;
    operator.command(&format!("transfer {}", node.0)).await?;
    let only = operator.shared.only(node);
    let mut first = None;
    let has_snapshot = async || {
        let view = synod_kv::views(&only).await.pop()?.1.ok()?;
        (view.snapshot > *first.get_or_insert(view.applied)).then_some(())
    };
    operator
        .until(&format!("{node} takes a snapshot"), has_snapshot)
        .await?;
    operator.command("status --check").await.map(drop)
}

fn start_named(operator: &mut Operator, node: NodeId) {
    let layout = &operator.cluster.layout;
    let peers = layout
        .peers
        .iter()
        .map(|(peer, address)| format!("kv-{}={address}", peer.0));
    let arguments = [
        "serve".into(),
        format!("--name=kv-{}", node.0),
        format!("--peers={}", Vec::from_iter(peers).join(",")),
        format!("--client-addr={}", layout.clients[&node]),
        format!("--data={}", layout.data(node).display()),
    ];
    operator.cluster.start_with(node, &[], &arguments);
}

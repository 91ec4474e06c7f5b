//! An upgrade from a release that is taken back and repeated, with numbered and with named nodes.

use std::path::Path;
use std::process::Command;

use libtest_mimic::Trial;
use synod_core::NodeId;
use synod_testkit::process::Outcome;
use synod_testkit::trials::needing;

use crate::cluster::PROGRAM;
use crate::operator::{self, MACHINES, Operator};
use crate::trial::Settings;
use crate::{load, machine};

const NAME: &str = "a_cluster_goes_from_a_release_to_this_version_and_back";

pub(crate) fn trials(settings: Settings) -> [Trial; 3] {
    let find = || {
        let program = std::env::var_os("SYNOD_KV_RELEASED");
        program.ok_or("needs the absolute path of a released synod-kv in SYNOD_KV_RELEASED")
    };
    MACHINES.map(|protocol| {
        let name = format!("{NAME}_on_{}", protocol.replace('-', "_"));
        needing(name, find, move |released| {
            let steps = async |dir: &Path| run(settings.on(protocol), dir, released.as_ref()).await;
            operator::run("roll_back", steps).unwrap_or_else(|why| panic!("{why}"));
        })
    })
}

/// Rolls a cluster under load to this program, back to `released`, and forward again, with one
/// command line for each node. Then it gives the nodes names, rolls back and forward once more, and
/// empties one volume.
async fn run(settings: Settings, dir: &Path, released: &Path) -> Result<(), String> {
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

    let today = Path::new(PROGRAM);
    for program in [today, released, today] {
        roll(&mut operator, &nodes, program, start_numbered).await?;
    }
    // A node that gets a name still answers under its number.
    roll(&mut operator, &nodes, today, start_named).await?;
    let mut forms = "numbers";
    if knows_names(released) {
        roll(&mut operator, &nodes, released, start_named).await?;
        roll(&mut operator, &nodes, today, start_named).await?;
        forms = "numbers and names";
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
        "roll-back with {forms}: {}, seed {}, {} writes acknowledged, at most {pause:.0?} without one\n  \
         nothing lost, exactly once, linearizable, all nodes agree",
        settings.protocol,
        settings.seed,
        operator.shared.recorder.tally().acknowledged,
    ));
    operator.cluster.stop()
}

/// Restarts the nodes on `program`, one at a time. Writes must continue while each one is down.
async fn roll(
    operator: &mut Operator,
    nodes: &[NodeId],
    program: &Path,
    start: fn(&mut Operator, NodeId),
) -> Result<(), String> {
    operator.cluster.layout.program = program.into();
    for node in nodes {
        operator.cluster.terminate(*node).await?;
        operator.wait_for_writes().await?;
        start(operator, *node);
        lead_and_take_snapshot(operator, *node).await?;
    }
    Ok(())
}

/// Returns whether a program has named nodes, which late 0.1.0 lacks.
fn knows_names(program: &Path) -> bool {
    let help = Outcome::of(Command::new(program).args(["serve", "--help"]));
    help.says(0, "--data").contains("--name")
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

fn start_numbered(operator: &mut Operator, node: NodeId) {
    operator.cluster.start(node);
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

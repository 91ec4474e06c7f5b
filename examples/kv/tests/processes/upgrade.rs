//! Upgrades from the released program: trials with its recorded bytes, and a command that upgrades
//! a running cluster.

pub(crate) mod record;
mod recording;
pub(crate) mod replay;
pub(crate) mod roll_back;
pub(crate) mod tables;
pub(crate) mod tables_node;

use std::path::Path;

use crate::cluster::PROGRAM;
use crate::operator::Operator;
use crate::trial::Settings;
use crate::{load, machine};

/// Upgrades a cluster of `released` node by node under load. In each mix of versions the leader is
/// killed once, so that the versions elect each other.
pub(crate) async fn live(settings: Settings, dir: &Path, released: &Path) -> Result<(), String> {
    let mut operator = Operator::new(settings, dir, 3);
    operator.cluster.layout.program = released.into();
    operator.start_all().await?;
    let clients = load::start(&operator.shared, settings.seed, false);
    operator.wait_for_writes().await?;
    let mut outdated = operator.cluster.layout.nodes();
    outdated.rotate_left(usize::try_from(settings.seed % 3).unwrap());
    let mut leaders = Vec::new();
    while let Some(node) = outdated.pop() {
        operator.cluster.terminate(node).await?;
        operator.wait_for_writes().await?;
        operator.cluster.layout.program = PROGRAM.into();
        operator.cluster.start(node);
        let killed = operator.settled().await?;
        operator.wait_for_writes().await?;
        let version = if outdated.is_empty() {
            "counters"
        } else {
            "an earlier one"
        };
        operator.says("status --verbose", version).await?;

        operator.cluster.kill(killed);
        operator.wait_for_writes().await?;
        if outdated.contains(&killed) {
            operator.cluster.layout.program = released.into();
        }
        operator.cluster.start(killed);
        let version = |node| {
            if outdated.contains(&node) {
                "old"
            } else {
                "new"
            }
        };
        leaders.push(
            [killed, operator.settled().await?]
                .map(version)
                .join(" then "),
        );
    }
    operator.judge(clients).await?;
    // The released client works with the upgraded nodes.
    operator.cluster.layout.program = released.into();
    operator.command("put client released").await?;
    operator.command("status").await?;
    machine::print_line(&format!(
        "upgrade: {}, seed {}, {} writes acknowledged\n  leaders with 1, 2 and 3 new nodes: {}\n  \
         nothing lost, exactly once, linearizable, all nodes agree",
        settings.protocol,
        settings.seed,
        operator.shared.recorder.tally().acknowledged,
        leaders.join(", ")
    ));
    operator.cluster.stop()
}

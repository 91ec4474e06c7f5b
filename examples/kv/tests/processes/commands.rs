//! Commands that are not tests, because they measure time or need the released program.

use std::num::NonZeroU64;
use std::path::Path;

use crate::measure::{self, Interruption};
use crate::operator::{self, MACHINES};
use crate::trial::Settings;
use crate::upgrade;

const USAGE: &str = "\
cargo test -p synod-kv --test long_processes -- COMMAND

  --upgrade PROGRAM   upgrade a cluster of the released program under load
  --record PROGRAM    record the released program in tests/released
  --measure baseline|hung-leader|transfer|graceful-stop ROUNDS
  --measure sync-stalls SECONDS";

/// Runs the command in `words`; `None` if they are arguments of the test harness.
pub(crate) fn run(words: &[&str], settings: Settings) -> Option<Result<(), String>> {
    Some(match words {
        ["--upgrade", program] => with_released(program, settings, upgrade::live),
        ["--record", program] => with_released(program, settings, upgrade::record::run),
        ["--measure", what, count] => measure(what, count, settings),
        ["--upgrade" | "--record" | "--measure", ..] => Err(USAGE.into()),
        _ => return None,
    })
}

/// Runs `steps` on the protocol in `SYNOD_PROTOCOL`, or else on each one.
fn with_released(
    program: &str,
    settings: Settings,
    steps: impl AsyncFn(Settings, &Path, &Path) -> Result<(), String>,
) -> Result<(), String> {
    // Cargo runs tests in the directory of the package.
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let released = workspace.join(program).canonicalize();
    let released = released.map_err(|error| format!("cannot find {program}: {error}"))?;
    let protocols = match std::env::var_os("SYNOD_PROTOCOL") {
        Some(_) => &[settings.protocol][..],
        None => &MACHINES,
    };
    protocols.iter().try_for_each(|protocol| {
        let settings = Settings {
            protocol,
            ..settings
        };
        operator::run("released", async |dir| {
            steps(settings, dir, &released).await
        })
    })
}

fn measure(what: &str, count: &str, settings: Settings) -> Result<(), String> {
    let count = count.parse().map(NonZeroU64::get).map_err(|_| USAGE)?;
    let interruption = match what {
        "baseline" => Interruption::Baseline,
        "hung-leader" => Interruption::HungLeader,
        "transfer" => Interruption::Transfer,
        "graceful-stop" => Interruption::GracefulStop,
        "sync-stalls" => {
            return operator::run(what, async |dir| {
                measure::stalls(settings, dir, count).await
            });
        }
        _ => return Err(USAGE.into()),
    };
    operator::run(what, async |dir| {
        measure::gaps(settings, dir, interruption, count).await
    })
}

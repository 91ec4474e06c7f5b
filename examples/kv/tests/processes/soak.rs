//! A soak: three processes under a steady load and seeded faults, for any length of time. The
//! same clients and checks also run against servers on virtual time.
//!
//! | module | has |
//! |---|---|
//! | `run` | the settings, and the record of what has happened |
//! | `node` | the program of a node, which is this test program |
//! | `state`, `database` | the replicated state in memory, in tables and in a database |
//! | `rounds`, `hosts` | the faults and the work of an operator, on processes and on virtual time |
//! | `oversight` | the questions that both ask of the nodes |
//! | `campaign` | many seeds on virtual time |
//! | `registers` | the histories, and their check by Porcupine |
//! | `service`, `changes`, `keeper` | the clients of each subject, with our own checks |
//! | `growth`, `page` | the curves with their check, and their picture |

pub(crate) mod campaign;
mod changes;
mod database;
mod growth;
mod hosts;
mod keeper;
mod node;
mod oversight;
mod page;
mod registers;
mod rounds;
mod run;
mod service;
mod state;

use std::num::NonZeroU32;
use std::path::Path;

use futures::{StreamExt as _, TryFutureExt as _};
use libtest_mimic::Trial;
use synod::LogIndex;
use tokio::time::sleep;

use crate::cluster::{Cluster, Layout};
use crate::proxy::Proxies;
use crate::trial::{self, Settings};
use crate::{machine, operator};
pub(crate) use node::serve;
use registers::Windows;
use rounds::Rounds;
use run::{Bug, ENDURANCE, Result, Run, Soak, Subject};

/// Each planted bug with the name of its test, and the texts that the failure must contain.
const PLANTED: [(Bug, &str, &[&str]); 7] = [
    (Bug::StaleReads, "stale_reads", &["Porcupine says Illegal"]),
    (Bug::LostWrite, "a_lost_write", &["Porcupine says Illegal"]),
    (
        Bug::AppliedTwice,
        "a_command_applied_twice",
        &["not exactly once"],
    ),
    (Bug::Unfenced, "an_ignored_fence", &["an old fence"]),
    (Bug::SecondCounter, "a_repeated_id", &["was issued twice"]),
    (Bug::SecondLimit, "an_exceeded_limit", &["has granted"]),
    (
        Bug::Leak,
        "a_leak",
        &[
            "heap of node 1",
            "memory of node 1",
            "disk of node 1",
            "files of node 1",
            "threads of node 1",
        ],
    ),
];

/// Runs a soak from the command line, and keeps its directory for the page.
pub(crate) fn command(subject: &str, minutes: &str, settings: Settings) -> Result<(), String> {
    let subject = subject.parse()?;
    let count: NonZeroU32 = (minutes.parse()).map_err(|_| {
        format!(
            "the minutes ({minutes}) must be a whole number from 1 to {}",
            u32::MAX
        )
    })?;
    let Settings { protocol, seed, .. } = settings;
    if subject == Subject::Keeper && !["raft", "zab"].contains(&protocol) {
        return Err(format!(
            "SYNOD_PROTOCOL ({protocol}) must be raft or zab for keeper"
        ));
    }
    let soak = Soak::new(subject, 60 * u64::from(count.get()), settings);
    let dir = trial::directory("soak").keep();
    let page = dir.join(page::FILE);
    machine::print_line(&format!(
        "{protocol}, seed {seed}; the page is {}",
        page.display()
    ));
    trial::runtime().block_on(play(soak, &dir))
}

pub(crate) fn trials(settings: Settings) -> impl Iterator<Item = Trial> {
    let short = |name, subject, seconds, settings| {
        operator::named(name, settings, async move |settings, dir: &Path| {
            play(Soak::new(subject, seconds, settings), dir).await
        })
    };
    let sound = [
        short("a_soak_passes_on_tables", Subject::Tables, 40, settings),
        short(
            "a_soak_passes_on_keeper",
            Subject::Keeper,
            20,
            settings.on("zab"),
        ),
    ];
    let planted = PLANTED.map(|(bug, name, evidence)| {
        let steps = async move |settings, dir: &Path| {
            // Only a leak is judged at the end. The other bugs end the run when they show.
            let seconds = if bug == Bug::Leak { 8 } else { 300 };
            let mut soak = Soak::new(Subject::Memory, seconds, settings);
            soak.bug = Some(bug);
            match play(soak, dir).await {
                Err(why) if evidence.iter().all(|text| why.contains(text)) => Ok(()),
                other => Err(format!("{bug:?} went unnoticed: {other:?}")),
            }
        };
        operator::named(&format!("a_soak_finds_{name}"), settings.on("raft"), steps)
    });
    let curves = Trial::test("a_soak_tells_a_slow_leak_from_cycles", || {
        growth::a_slow_leak_shows_under_cycles_that_pass();
        Ok(())
    });
    sound
        .into_iter()
        .chain(planted)
        .chain([curves])
        .chain(campaign::trials(settings))
}

async fn play(soak: Soak, dir: &Path) -> Result<(), String> {
    let Settings { protocol, seed, .. } = soak.settings;
    let mut layout = Layout::loopback(dir, 3, protocol);
    // This link stays valid if a build replaces the file during the run.
    layout.program = format!("/proc/{}/exe", std::process::id()).into();
    let run = Run::new(soak, layout.clone());
    layout.env = node::environment(&run);
    let proxies = Proxies::new(&layout.peers, seed).await.unwrap();
    let mut rounds = Rounds::new(&run, Cluster::new(layout, Some(proxies)));
    let windows = Windows::new(&run);

    let outcome = tokio::select! {
        outcome = under_load(&run, &mut rounds, &windows) => outcome,
        () = sleep(soak.length + 5 * ENDURANCE) => Err("the run hangs".into()),
        () = page::refresh(&run) => unreachable!("the page is refreshed forever"),
        () = trial::interrupted() => Err("a signal has ended the run before its verdict".into()),
    };
    let stopped = rounds.stop();
    let outcome = outcome.and(stopped).and_then(|()| growth::check(&run));
    let verdict = match &outcome {
        Ok(curves) => format!(
            "Passed: Porcupine accepts each window, our own checks hold, and the replicas agree. {curves}"
        ),
        Err(why) => format!("Failed: {why}"),
    };
    let summary = page::write(&run, &verdict);
    if outcome.is_err() {
        windows.keep();
        return Err(format!(
            "{summary}\nto try again, run the same command with SYNOD_PROTOCOL={protocol} SYNOD_SEED={seed}"
        ));
    }
    machine::print_line(&summary);
    for node in run.layout.nodes() {
        std::fs::remove_dir_all(run.layout.data(node)).unwrap();
    }
    Ok(())
}

async fn under_load(run: &Run, rounds: &mut Rounds<'_>, windows: &Windows<'_>) -> Result {
    rounds.found().await?;
    let mut clients = match run.soak.subject {
        Subject::Tables | Subject::Memory | Subject::Database => {
            service::clients(run, windows, LogIndex::START)
        }
        Subject::Keeper => keeper::clients(run, windows).await?,
    };
    tokio::select! {
        done = rounds.follow().and_then(|()| windows.finish()) => done,
        Some(ended) = clients.next() => ended.and(Err("a client has ended".into())),
        () = growth::sample(run) => unreachable!("samples are taken forever"),
    }
}

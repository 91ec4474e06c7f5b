//! Tests of the service with real processes and real faults: kills, pauses, bad networks and bad
//! disks. Clients record all operations, and the checker of `synod-sim` verifies the history.
//!
//! `cargo test -p synod-kv --test processes -- --include-ignored`; see `examples/README.md`.
//! `SYNOD_SEED` repeats a schedule, `SYNOD_SECONDS` makes the load of each trial longer,
//! `SYNOD_PROTOCOL` chooses what the nodes run.
//!
//! | modules | have |
//! |---|---|
//! | `trial` | a trial from the start to its checks |
//! | `plan`, `schedule`, `faults` | the schedule of faults, its pace, and their execution |
//! | `proxy`, `network`, `machine` | the means for faults: proxies, packet filters, namespaces and file systems |
//! | `cluster`, `load` | the processes and the clients |
//! | `syncs` | the check of acknowledgements after a failed sync |
//! | `planted_bugs` | trials that must detect a planted bug |
//! | `demo`, `disaster`, `limits`, `names`, `pods`, `replace`, `slow`, `snapshots`, `storages`, `tls`, `upgrade`, `witness` | trials with a schedule of their own |
//! | `monitoring` | the checks of the metrics, the alerts and the dashboard |
//! | `soak` | runs of any length, which Porcupine judges |
//! | `operator` | the steps that such trials share |
//! | `commands`, `measure` | commands that are not tests |
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

#[path = "../../../../servers/synod/tests/processes/cables.rs"]
mod cables;
mod cluster;
mod commands;
mod demo;
mod disaster;
mod faults;
mod limits;
mod load;
mod machine;
mod measure;
mod monitoring;
mod names;
mod network;
mod operator;
mod plan;
mod planted_bugs;
mod pods;
mod proxy;
mod replace;
mod schedule;
#[path = "../../../signals.rs"]
mod signals;
mod slow;
mod snapshots;
mod soak;
mod storages;
mod syncs;
mod tls;
mod trial;
mod upgrade;
mod witness;

use std::hash::{BuildHasher as _, RandomState};
use std::process::ExitCode;
use std::sync::atomic::Ordering;

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use synod_core::machine::mix;
use synod_testkit::trials::{ignored, needing};

use plan::Kind;
use planted_bugs::{PLANTED_BUGS, PlantedBug};
use proxy::Shot;
use trial::{INTERRUPTED, Place, Settings, Spec};

/// How long the load of a trial lasts, in seconds, unless `SYNOD_SECONDS` says otherwise.
const SECONDS: u64 = 7;

/// The values of `SYNOD_PROTOCOL`; the first one is the default.
const PROTOCOLS: [&str; 4] = ["raft", "multi-paxos", "fast-paxos", "zab"];

const LINKS: &[Kind] = &[
    Kind::Cut,
    Kind::IsolateLeader,
    Kind::KillIsolated,
    Kind::Silence,
    Kind::DeafLeader,
    Kind::MuteLeader,
    Kind::Delay,
    Kind::Trickle,
];

const BYTES: &[Kind] = &[
    Kind::Shoot(Shot::Flip),
    Kind::Shoot(Shot::Duplicate),
    Kind::Shoot(Shot::Repeat),
    Kind::Shoot(Shot::Hole),
    Kind::Shoot(Shot::Close),
];

const ALL: &[Kind] = &[
    Kind::Kill,
    Kind::KillLeader,
    Kind::KillAll,
    Kind::Pause,
    Kind::PauseLeader,
    Kind::Cut,
    Kind::IsolateLeader,
    Kind::KillIsolated,
    Kind::Silence,
    Kind::DeafLeader,
    Kind::MuteLeader,
    Kind::Delay,
    Kind::Trickle,
    Kind::Shoot(Shot::Flip),
    Kind::Shoot(Shot::Duplicate),
    Kind::Shoot(Shot::Close),
];

/// The faults for a single node, whose disk alone has all acknowledged writes.
const FAILED_SYNC: Spec = Spec {
    name: "a_failed_sync_is_never_acknowledged",
    nodes: 1,
    kinds: &[Kind::FailOnlySync],
    share: 160,
    least: &[("FailOnlySync", 2)],
    place: Place::Loopback,
};

/// ZAB alone rests on the order of links: what breaks it must end the link, and what ends the link
/// or the leader costs nothing but time.
const ZAB: Spec = Spec {
    name: "zab_loses_nothing_with_a_link_or_a_leader",
    nodes: 3,
    kinds: &[
        Kind::KillLeader,
        Kind::PauseLeader,
        Kind::Cut,
        Kind::Shoot(Shot::Duplicate),
        Kind::Shoot(Shot::Repeat),
        Kind::Shoot(Shot::Hole),
    ],
    share: 60,
    least: &[
        ("KillLeader", 1),
        ("PauseLeader", 1),
        ("Hole", 1),
        ("Repeat", 1),
    ],
    place: Place::Proxies,
};

/// All trials of the usual form. Each kind of fault must happen at least as often as a load of
/// [`SECONDS`] guarantees.
const TRIALS: &[Spec] = &[
    Spec {
        name: "killed_nodes_lose_nothing_acknowledged",
        nodes: 3,
        kinds: &[Kind::Kill, Kind::KillLeader, Kind::KillAll],
        share: 70,
        least: &[("Kill", 1), ("KillLeader", 1), ("KillAll", 1)],
        place: Place::Loopback,
    },
    Spec {
        name: "a_paused_leader_serves_nothing_stale",
        nodes: 3,
        kinds: &[Kind::PauseLeader, Kind::Pause],
        share: 80,
        least: &[("PauseLeader", 1), ("Pause", 1)],
        place: Place::Loopback,
    },
    Spec {
        name: "broken_links_cost_nothing_but_time",
        nodes: 3,
        kinds: LINKS,
        share: 60,
        least: &[
            ("connections cut", 2),
            ("chunks held back", 2),
            ("chunks delayed", 2),
            ("pieces trickled", 2),
        ],
        place: Place::Proxies,
    },
    Spec {
        name: "damaged_bytes_break_a_connection_and_nothing_else",
        nodes: 3,
        kinds: BYTES,
        share: 100,
        least: &[
            ("Flip", 2),
            ("Duplicate", 2),
            ("Repeat", 2),
            ("Hole", 2),
            ("Close", 2),
            ("damage noticed", 4),
        ],
        place: Place::Proxies,
    },
    Spec {
        name: "everything_at_once",
        nodes: 5,
        kinds: ALL,
        share: 25,
        least: &[("faults", 10)],
        place: Place::Proxies,
    },
    Spec {
        name: "a_full_disk_ends_a_node_and_loses_nothing",
        nodes: 3,
        kinds: &[Kind::FillDisk],
        share: 110,
        least: &[("FillDisk", 1)],
        place: Place::Disks,
    },
    Spec {
        name: "a_kill_at_any_sync_loses_nothing",
        nodes: 3,
        kinds: &[Kind::KillAtSync],
        share: 110,
        least: &[("KillAtSync", 1)],
        place: Place::Loopback,
    },
    Spec {
        name: "a_failed_sync_ends_a_node_and_loses_nothing",
        nodes: 3,
        kinds: &[Kind::FailSync],
        share: 110,
        least: &[("FailSync", 1)],
        place: Place::Loopback,
    },
    FAILED_SYNC,
    Spec {
        name: "dropped_packets_cost_nothing_but_time",
        nodes: 3,
        kinds: &[Kind::Drop, Kind::DropLeader, Kind::Lose],
        share: 80,
        least: &[
            ("Drop", 1),
            ("DropLeader", 1),
            ("Lose", 1),
            ("packets dropped", 10),
        ],
        place: Place::Namespaces,
    },
];

fn settings() -> Result<Settings, String> {
    let number = |name: &str| {
        let parse = |text: String| {
            text.trim()
                .parse()
                .map_err(|_| format!("{name} ({text}) must be a whole number"))
        };
        let text = std::env::var(name).ok().filter(|text| !text.is_empty());
        text.map(parse).transpose()
    };
    let base = std::env::var("SYNOD_SEED_BASE").ok();
    let base = base.map(|base| {
        base.bytes()
            .fold(0, |seed, byte| mix(seed, u64::from(byte)))
    });
    let fresh = || RandomState::new().hash_one(std::process::id());
    Ok(Settings {
        seed: number("SYNOD_SEED")?.or(base).unwrap_or_else(fresh),
        protocol: protocol()?,
        seconds: number("SYNOD_SECONDS")?.map_or(SECONDS, |seconds: u64| seconds.max(SECONDS)),
    })
}

fn protocol() -> Result<&'static str, String> {
    let Ok(wanted) = std::env::var("SYNOD_PROTOCOL") else {
        return Ok(PROTOCOLS[0]);
    };
    let known = PROTOCOLS.into_iter().find(|name| *name == wanted);
    known.ok_or_else(|| format!("SYNOD_PROTOCOL ({wanted}) must be one of {PROTOCOLS:?}"))
}

fn one(spec: &Spec, settings: Settings) -> Result<Completion, Failed> {
    if INTERRUPTED.load(Ordering::Relaxed) {
        return Err("interrupted".into());
    }
    if spec.is_traced()
        && let Err(why) = machine::may_trace()
    {
        return Ok(Completion::ignored_with(why));
    }
    match spec.place {
        Place::Loopback | Place::Proxies => {
            machine::print_line(&trial::run(spec, settings, &[])?.summary);
            Ok(Completion::Completed)
        }
        Place::Namespaces | Place::Disks => machine::run_inside(spec.name, spec.place, settings),
    }
}

fn main() -> ExitCode {
    let settings = match settings() {
        Ok(settings) => settings,
        Err(why) => return exit_code(Err(why)),
    };
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [first, name] = &words[..]
        && first == machine::INSIDE
    {
        return exit_code(match TRIALS.iter().find(|spec| spec.name == name) {
            Some(spec) => machine::inside(spec, settings),
            None if name == pods::NAME => pods::inside(name, settings, pods::play),
            None if name == pods::EMPTY_VOLUMES => {
                pods::inside(name, settings, pods::empty_volumes)
            }
            None if name == pods::tls::NAME => pods::inside(name, settings, pods::tls::play),
            None if name == pods::backups::NAME => {
                pods::inside(name, settings, pods::backups::play)
            }
            None => Err("no such trial".into()),
        });
    }
    if words.first().is_some_and(|first| first == "serve") {
        return exit_code(soak::serve(&words));
    }
    if let Some(upgrade::program::NODE | upgrade::program::CLIENT) = words.first().map(|it| &**it) {
        return exit_code(upgrade::program::main().map_err(|it| it.to_string()));
    }
    std::thread::spawn(until_interrupted);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    if let Some(done) = commands::run(&words, settings) {
        return exit_code(done);
    }
    let mut args = Arguments::from_args();
    // A trial mostly waits, so more of them run at the same time.
    args.test_threads.get_or_insert(2);
    libtest_mimic::run(&args, trials(settings)).exit_code()
}

fn exit_code(done: Result<(), String>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            machine::complain(&why);
            ExitCode::FAILURE
        }
    }
}

fn trials(settings: Settings) -> Vec<Trial> {
    let run = |spec: &'static Spec| move || one(spec, settings);
    let detect = |bug: &'static PlantedBug| move || planted_bugs::detect(bug, settings);
    let usual = TRIALS
        .iter()
        .map(|spec| Trial::ignorable_test(spec.name, run(spec)));
    let zab = Trial::ignorable_test(ZAB.name, move || one(&ZAB, settings.on("zab")));
    let planted_bugs = PLANTED_BUGS
        .iter()
        .map(|bug| Trial::ignorable_test(bug.name, detect(bug)));
    let raft = settings.on("raft");
    let own = [
        Trial::ignorable_test("idle_clients_keep_nothing_from_a_node", move || {
            limits::idle_clients(settings)
        }),
        operator::named(
            "a_log_pipe_that_is_not_read_stops_nothing",
            settings,
            limits::stalled_logs,
        ),
        operator::trial(snapshots::NAME, raft, snapshots::run),
        operator::named(witness::NAME, raft, witness::run),
        operator::named(names::NAME, settings, names::run),
        operator::named(slow::NAME, settings, slow::run),
    ];
    // The longest trial starts first.
    pods::trials(settings)
        .chain(soak::trials(settings))
        .chain(usual)
        .chain([zab])
        .chain(own)
        .chain(demo::trials())
        .chain(replace::trials(settings))
        .chain(upgrade::trials())
        .chain(disaster::trials(settings))
        .chain(storages::trials(settings))
        .chain(planted_bugs)
        .chain(tls::trials(raft))
        .map(|trial| match cfg!(target_os = "linux") {
            true => trial,
            false => needing(trial.name(), || Err("needs Linux"), |()| {}),
        })
        .map(|trial| {
            ignored(
                "runs a cluster under faults; these trials take 5 minutes",
                trial,
            )
        })
        .chain(monitoring::trials())
        .collect()
}

/// Ctrl-C and SIGTERM end a trial as a failure does.
fn until_interrupted() {
    trial::runtime().block_on(async { signals::stop_requested().unwrap().await });
    INTERRUPTED.store(true, Ordering::Relaxed);
}

//! The counts that do not vary: those of all roles in lockstep, under valgrind.

use std::fs;
use std::process::Command;

use serde::Deserialize;
use synod_bench::{Bench, Metric, Recorder, Result, directory, ensure};

use crate::build::{Build, run};
use crate::{Case, ROLES, Site};

type Counts = [u64; 3];

const TUNABLES: [&str; 3] = [
    // Valgrind would count each byte of these instructions.
    "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff",
    "glibc.cpu.x86_rep_stosb_threshold=0x7fffffff",
    // Beyond this cache, the cost of `malloc` depends on the history of the heap by several percent.
    "glibc.malloc.tcache_count=65535",
];

pub(crate) fn instructions(bench: &Bench, builds: &[Build], cases: &[Case], keep: bool) -> Result {
    let allocations = bench.table("allocations", "Allocations for one request, in lockstep");
    let instructions = bench.table("instructions", "Instructions for one request, in lockstep");
    let options = [
        "--tool=callgrind",
        "--callgrind-out-file=counts",
        "--compress-strings=no",
    ];
    for case in cases {
        let mut sums = Vec::new();
        for build in builds {
            let (output, profile) = under_valgrind(&options, build, case)?;
            let counts = Result::from_iter(output.split_whitespace().map(|it| Ok(it.parse()?)));
            let counts = Vec::try_into(counts?).map_err(|_| format!("no counts in {output:?}"))?;
            record(&allocations, build, case, counts)?;
            let counts = calls_of_turns(&profile)?;
            record(&instructions, build, case, counts)?;
            sums.push(sum(counts));
            if keep {
                let Case {
                    form, work, batch, ..
                } = case;
                let name = format!("callgrind.{}.{form}-{work}-{batch}", build.name);
                let path = directory().join(name);
                fs::write(&path, profile)?;
                eprintln!("kept {}: {} requests", path.display(), batch * case.batches);
            }
        }
        // Two runs of one build agree within 1 %.
        if let [ours, theirs] = sums[..]
            && ours > theirs + theirs / 50
        {
            let other = &builds[1].name;
            bench.fail(
                &case.name(),
                format!("{ours} instructions, and {theirs} at {other}"),
            );
        }
    }
    Ok(())
}

pub(crate) fn copies(bench: &Bench, builds: &[Build], cases: &[Case]) -> Result {
    /// The file of DHAT: the stacks that have copied, and the text of their frames.
    #[derive(Deserialize)]
    struct Profile {
        pps: Vec<Stack>,
        ftbl: Vec<String>,
    }

    #[derive(Deserialize)]
    struct Stack {
        /// The bytes.
        tb: u64,
        fs: Vec<usize>,
    }

    let table = bench.table(
        "copies",
        "Bytes that memcpy copies for one request, in lockstep",
    );
    let options = [
        "--tool=dhat",
        "--mode=copy",
        "--dhat-out-file=counts",
        "--num-callers=200",
    ];
    for case in cases {
        for build in builds {
            let (_, profile) = under_valgrind(&options, build, case)?;
            let profile: Profile = serde_json::from_str(&profile)?;
            let mut counts = [0; 3];
            for stack in &profile.pps {
                if let Some(role) = stack.fs.iter().find_map(|&at| role_of(&profile.ftbl[at])) {
                    counts[role] += stack.tb;
                }
            }
            record(&table, build, case, counts)?;
        }
    }
    Ok(())
}

/// Returns the output of the subject, and the file of the tool.
fn under_valgrind(options: &[&str], build: &Build, case: &Case) -> Result<(String, String)> {
    let site = Site::new()?;
    let mut command = Command::new("valgrind");
    command.current_dir(&site.directory).args(options);
    command.env("GLIBC_TUNABLES", TUNABLES.join(":"));
    command.arg(&build.program).args(["lockstep", case.form]);
    let output = run(site.describe(&mut command).args(case.load()))?;
    Ok((
        output,
        fs::read_to_string(site.directory.path().join("counts"))?,
    ))
}

/// Returns the instructions within the turns of each role. In the file of callgrind, `cfn=` names
/// a called function, and the line after `calls=` ends with the whole cost of those calls.
fn calls_of_turns(profile: &str) -> Result<Counts> {
    let mut counts = [0; 3];
    let mut lines = profile.lines();
    while let Some(line) = lines.next() {
        if let Some(role) = line.strip_prefix("cfn=").and_then(role_of) {
            let cost = lines.nth(1).and_then(|line| line.rsplit(' ').next());
            counts[role] += cost.ok_or("a call has no cost")?.parse::<u64>()?;
        }
    }
    Ok(counts)
}

fn role_of(function: &str) -> Option<usize> {
    let (_, name) = function.split_once("count_subject::lockstep::")?;
    let (role, _) = name.split_once("_turn")?;
    ROLES.iter().position(|it| *it == role)
}

/// Returns the count of a client and a cluster of three.
const fn sum([client, leader, follower]: Counts) -> u64 {
    client + leader + 2 * follower
}

fn record(table: &Recorder<'_>, build: &Build, case: &Case, counts: Counts) -> Result {
    ensure!(
        !counts.contains(&0),
        "{}: a role has no count in {counts:?}",
        case.name()
    );
    let all = ("all", sum(counts));
    let figures = [all].into_iter().chain(ROLES.into_iter().zip(counts));
    let figures = figures.map(|(role, count)| (Metric::lower(role), case.each(count)));
    table.record(case.name(), build.name.as_str(), figures);
    Ok(())
}

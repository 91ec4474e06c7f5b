//! `cargo compare`: builds and runs the parts, and joins their results in one report.

mod process;
mod publish;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;
use std::{env, fs};

use clap::Parser;
use synod_bench::data::{Part, Report};
use synod_bench::{Result, directory, ensure, exit_code, write_page};

use process::Supervisor;

const WORKSPACE: &str = env!("CARGO_MANIFEST_DIR");

/// Each is a program. The names of its helper programs begin with its own.
const PARTS: [&str; 12] = [
    EMBEDDED,
    "service",
    "count",
    "consensus",
    "io",
    "lock",
    "outbox",
    "placement",
    "gossip",
    "limit",
    "id",
    "cache",
];

/// This part has a workspace of its own.
const EMBEDDED: &str = "embedded";

/// These build the server, which takes longer than all other parts. `--quick` runs them only if
/// they are named.
const SLOW_TO_BUILD: [&str; 5] = [EMBEDDED, "service", "count", "lock", "outbox"];

const LEGEND: &str = "A figure is a median, with the range of the passes in parentheses. \
    `× peer` says how many times better a row is than that peer at its best.";

/// Compares synod with its peers, and writes the results as JSON and as a page with plots.
#[derive(Parser)]
#[command(bin_name = "cargo compare")]
struct Options {
    /// The parts to run [default: all]
    #[arg(value_parser = PARTS)]
    parts: Vec<String>,
    /// Fewer passes and cases; the parts that take longest to build run only if they are named
    #[arg(long)]
    quick: bool,
    /// Passes over all subjects
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    passes: Option<u16>,
    /// The results, with the page beside them. A run replaces only its own parts
    #[arg(
        long,
        value_name = "FILE",
        default_value = "target/compare/report.json"
    )]
    json: PathBuf,
    /// Builds the `raft` crate with its other codec, as it does without protoc
    #[arg(long)]
    rust_protobuf: bool,
    /// Builds without optimisation, to try a bench
    #[arg(long)]
    unoptimised: bool,
    /// Only writes the page of FILE
    #[arg(long, group = "action")]
    redraw: bool,
    /// Only copies the parts from FILE to bench/results/figures.json, and rewrites the documents
    #[arg(long, group = "action")]
    publish: bool,
    /// Only checks that the documents agree with bench/results/figures.json
    #[arg(long, group = "action")]
    check: bool,
    /// Options of a single part, which `cargo compare PART -- --help` lists
    #[arg(last = true, value_name = "OPTIONS OF THE PART")]
    own: Vec<String>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    exit_code(if options.check {
        publish::check()
    } else if options.publish {
        publish::publish(&options.json, &options.parts)
    } else if options.redraw {
        Report::read(&options.json).and_then(|report| write_page(&report, &options.json))
    } else {
        compare(&options)
    })
}

fn compare(options: &Options) -> Result {
    let is_wanted = |name: &&str| match options.parts.is_empty() {
        true => !(options.quick && SLOW_TO_BUILD.contains(name)),
        false => options.parts.iter().any(|it| it == name),
    };
    let (names, others): (Vec<_>, Vec<_>) = PARTS.into_iter().partition(is_wanted);
    let own = options.own.join(" ");
    let has_owner = own.is_empty() || names.len() == 1;
    ensure!(has_owner, "`-- {own}` needs exactly one part before it");
    let is_json = options.json.extension().is_some_and(|it| it == "json");
    ensure!(is_json, "--json ({:?}) must end with .json", options.json);

    // A file that cannot be read or written should be known before the build.
    let mut report = read_if_present(&options.json)?;
    report.write(&options.json)?;

    let are_built = build(options, &names)?;
    let supervisor = Supervisor::new()?;
    let mut summary = String::new();
    let mut failed = Vec::new();
    let mut has_results = false;
    for (number, &name) in (1..).zip(&names) {
        if supervisor.is_interrupted() {
            break;
        }
        eprintln!("\n[{number}/{}] {name}", names.len());
        let start = Instant::now();
        let outcome = match are_built || build(options, &[name])? {
            true => run(options, name, &supervisor),
            false => Err("it did not build".into()),
        };
        let part = outcome.unwrap_or_else(|error| Part {
            name: name.into(),
            failure: Some(error.to_string()),
            ..Part::default()
        });

        summary += &format!("\n{name}: {} s", start.elapsed().as_secs());
        summary.extend(part.warnings().iter().map(|text| format!("\n  {text}")));
        failed.extend(part.failure.is_some().then_some(name));
        // `--help`, `--list` and a mistyped option do not replace results.
        if options.own.is_empty() || !part.tables.is_empty() {
            report.insert(part);
            report.write(&options.json)?;
            has_results = true;
        }
    }

    if has_results {
        eprintln!("\n{LEGEND}\n{summary}");
        if options.quick && options.parts.is_empty() {
            eprintln!("\nNot run, unless you name them: {}", others.join(", "));
        }
        write_page(&report, &options.json)?;
    } else if !failed.is_empty() {
        eprintln!("{summary}");
    }
    ensure!(!supervisor.is_interrupted(), "interrupted");
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// Returns the profile of a part. Servers are built as for a deployment, and libraries as in a new
/// project. A quick run saves the time of the second profile.
fn profile(options: &Options, name: &str) -> &'static str {
    match name {
        _ if options.unoptimised => "dev",
        "service" if !options.quick => "dist",
        _ => "release",
    }
}

/// Builds parts, and returns whether all of them compiled.
fn build(options: &Options, names: &[&str]) -> Result<bool> {
    let mut are_built = true;
    let kind = |name: &str| (name == EMBEDDED, profile(options, name));
    for names in names.chunk_by(|a, b| kind(a) == kind(b)) {
        are_built &= build_with(options, profile(options, names[0]), names)?;
    }
    Ok(are_built)
}

fn build_with(options: &Options, profile: &str, names: &[&str]) -> Result<bool> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With `--workspace`, the features do not depend on the parts, so no crate is built twice.
    cargo.args(["build", "--workspace", "--keep-going"]);
    cargo.arg("--target-dir").arg(directory().join(".."));
    cargo.args(names.iter().map(|name| format!("--bin={name}*")));
    cargo.arg(format!("--profile={profile}"));

    let protoc = env::var_os("PROTOC").unwrap_or_else(|| "protoc".into());
    if names == [EMBEDDED] {
        cargo.arg(format!("--manifest-path={WORKSPACE}/{EMBEDDED}/Cargo.toml"));
    } else {
        cargo.arg(format!("--manifest-path={WORKSPACE}/Cargo.toml"));
        if options.rust_protobuf || Command::new(protoc).arg("--version").output().is_err() {
            cargo.args(["--no-default-features", "--features=raft-rust-protobuf"]);
        }
    }

    // `cargo run` has set these. Build scripts watch them, and would run again after a plain build.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    Ok(cargo.status()?.success())
}

/// Runs a part, and returns what it has saved, however it ended.
fn run(options: &Options, name: &str, supervisor: &Supervisor) -> Result<Part> {
    let built = match profile(options, name) {
        "dev" => "debug",
        profile => profile,
    };
    let json = options
        .json
        .with_extension(format!("{}.part", std::process::id()));
    let mut command = Command::new(directory().join("..").join(built).join(name));
    command.arg(format!("--json={}", json.display()));
    command.args(options.quick.then_some("--quick"));
    command.args(options.passes.map(|passes| format!("--passes={passes}")));
    let status = supervisor.run(command.args(&options.own))?;

    let saved = read_if_present(&json);
    let _ = fs::remove_file(&json);
    let mut part = saved?.parts.pop().unwrap_or_default();
    part.name = name.into();
    if !status.success() {
        part.failure
            .get_or_insert_with(|| format!("it ended with {status}"));
    }
    Ok(part)
}

fn read_if_present(path: &Path) -> Result<Report> {
    if path.exists() {
        Report::read(path)
    } else {
        Ok(Report::default())
    }
}

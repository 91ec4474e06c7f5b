//! Unmodified clients of ZooKeeper against real processes:
//! `cargo test -p synod-keeper --test clients -- --include-ignored`.
//!
//! They need Debian's `zookeeper`, `zookeeper-bin` and `libcurator-recipes-java`. A test
//! reports itself as ignored where its client is missing.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]

#[path = "../../../../examples/http/tests/it/browser.rs"]
#[allow(dead_code, reason = "the tests of the example use the rest")]
mod browser;
#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
mod curator;
mod dialogue;
mod disk;
mod migration;
mod page;
#[path = "../it/process.rs"]
mod process;
mod reconfig;
mod security;
mod shells;
#[path = "../it/support.rs"]
mod support;
mod words;

use std::path::Path;
use std::process::{Command, ExitCode};

use synod_testkit::trials;
use synod_testkit::trials::{needing, on_server};

const JARS: &str = "/usr/share/java";

/// Options that halve the processor time of a short run.
const JVM_OPTIONS: [&str; 3] = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

fn main() -> ExitCode {
    let with = |find: fn() -> Result<(), String>| {
        move |name: &str, test: fn()| {
            on_server("ZooKeeper's programs", name, find, move |()| test())
        }
    };
    let mut all = trials![with(curator::find);
        curator::lock_and_latch_never_have_two_holders_on_zab,
        curator::lock_and_latch_never_have_two_holders_on_raft,
        curator::two_holders_on_a_split_ensemble_are_caught,
        curator::the_recipes_work,
        migration::a_client_keeps_its_lock_while_its_ensemble_moves_in_grows_and_goes_back,
    ];
    all.extend(trials![with(find_zookeeper);
        reconfig::zkcli_changes_the_members_and_sets_quotas,
        reconfig::zkcli_reads_without_a_quorum,
        security::zkcli_logs_in_by_sasl_and_by_a_certificate,
        shells::zkcli_works,
        shells::zkserver_tells_the_mode,
        words::the_words_have_zookeepers_forms,
    ]);
    all.extend(trials![with(shells::find_c_client); shells::the_c_client_works,]);
    all.push(needing(
        "disk::a_full_disk_refuses_new_data_and_keeps_sessions",
        disk::find,
        disk::a_full_disk_refuses_new_data_and_keeps_sessions,
    ));
    all.push(needing(
        "page::any_text_stays_text",
        page::find_browser,
        |()| page::any_text_stays_text(),
    ));
    all.extend(trials![with(page::commands::find); page::commands::have_zookeepers_fields,]);
    trials::run(all)
}

fn find_zookeeper() -> Result<(), String> {
    find_file(&format!("{JARS}/zookeeper.jar"), "zookeeper")?;
    find_file(shells::ZKCLI, "zookeeper")
}

fn find_file(path: &str, package: &str) -> Result<(), String> {
    let reason = || format!("{path} is missing (Debian's package {package})");
    Path::new(path).exists().then_some(()).ok_or_else(reason)
}

/// Returns the JVM with these of Debian's jars.
fn java(jars: &str) -> Command {
    let paths = Vec::from_iter(jars.split(' ').map(|jar| format!("{JARS}/{jar}.jar")));
    let mut command = Command::new("java");
    command.args(JVM_OPTIONS).arg("-cp").arg(paths.join(":"));
    command
}

/// Starts a real ZooKeeper on the files of a standalone server.
fn start_zookeeper(jars: &str, one: &process::Ensemble) -> dialogue::Dialogue {
    let mut command = java(jars);
    command.arg("org.apache.zookeeper.server.ZooKeeperServerMain");
    command.arg(one.file(0, "zoo.cfg"));
    let mut server = dialogue::Dialogue::start(command);
    // ZooKeeper may never answer a word that arrives during its start. This line ends the start.
    server.expect(&["Using checkIntervalMs"]);
    server
}

//! The transaction manager on a real PostgreSQL and a real MariaDB.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

extern crate alloc;

mod excerpts;
mod gates;
#[path = "../../src/servers.rs"]
mod servers;
mod steps;

use std::process::{Command, ExitCode};

use synod_testkit::trials::{self, Trial};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    trials::run(vec![
        trial("the_total_never_changes", || demo(&["demo"], 6)),
        trial("the_log_can_be_on_a_synod_cluster", || {
            demo(&["demo", "--store"], 9)
        }),
        trial("a_kill_at_any_step_is_all_or_nothing", steps::run),
        trials::plain(
            "the_readme_has_these_excerpts",
            excerpts::the_readme_has_these_excerpts,
        ),
    ])
}

fn trial(name: &str, test: fn()) -> Trial {
    let find =
        || synod_postgres::TestServer::programs().and_then(|_| synod_mysql::TestServer::program());
    let name = format!("mariadb::and_postgres::{name}");
    trials::needing(name, find, move |_| test())
}

fn demo(arguments: &[&str], audits: u32) {
    let output = Command::new(env!("CARGO_BIN_EXE_synod-bank"))
        .args(arguments)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.success()
            && text.contains(&format!("audits={audits} total=40000 halves=0 wrong=0")),
        "{text}"
    );
}

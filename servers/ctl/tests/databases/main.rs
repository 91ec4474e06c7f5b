//! The commands for databases, on real servers.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod outbox;
mod saga;
mod xa;

use std::process::{Command, ExitCode};

use synod_postgres::{Connector, TestServer};
use synod_testkit::trials::{self, block_on, needing, plain};
use tokio_postgres::{Client, NoTls};

fn main() -> ExitCode {
    let on_postgres = |_| {
        // The parts use tables of their own, so they share a server.
        let server = TestServer::start().unwrap();
        let url = server.url();
        block_on(async { tokio::join!(outbox::on_postgres(&url), saga::run(&url), xa::run(&url)) });
    };
    let on_mariadb = |_| {
        let server = synod_mysql::TestServer::start().unwrap();
        block_on(outbox::on_mysql(&server.url()));
    };
    trials::run(vec![
        needing(
            "postgres::dead_letters_sagas_and_branches_are_resolved",
            TestServer::programs,
            on_postgres,
        ),
        needing(
            "mariadb::dead_letters_are_resolved",
            synod_mysql::TestServer::program,
            on_mariadb,
        ),
        plain("a_bad_url_names_its_rule_and_hides_its_password", || {
            block_on(bad_urls())
        }),
    ])
}

async fn bad_urls() {
    let url = "postgres://app:secret@127.0.0.1/shop";
    for (url, command, rule) in [
        ("", "saga", "SYNOD_CTL_DATABASE"),
        (
            "jdbc:postgresql://app:secret@127.0.0.1/shop",
            "outbox",
            "must begin with postgres://",
        ),
        (
            "mysql://app:secret@127.0.0.1/shop",
            "saga",
            "must begin with postgres://",
        ),
        (
            "mysql://app:secret@127.0.0.1:port/shop",
            "outbox",
            "invalid port",
        ),
        (
            &format!("{url}?sslmode=verify-full"),
            "saga",
            "TLS needs --database-authorities",
        ),
        (
            url,
            "saga --database-authorities /dev/null",
            "must have a certificate",
        ),
        (url, "xa --manager orders", "--party <NAME[=URL]>"),
        (url, &format!("outbox {url}"), "misplaced"),
        (
            "postgres://127.0.0.1?password=a&secret=b",
            "saga",
            "unusable",
        ),
        (
            url,
            "xa --manager orders --party ledger",
            "SYNOD_CTL_PARTY_LEDGER",
        ),
        (
            url,
            &format!("xa --manager orders --party {url}?sslmode=disable"),
            "NAME=URL",
        ),
    ] {
        let said = ctl(url, command, 2).await;
        assert!(
            said.contains(rule) && !said.contains("secret"),
            "{command}: {said}"
        );
    }
}

/// Runs a command that must exit with `code`, and returns all its output.
async fn ctl(url: &str, command: &str, code: i32) -> String {
    let mut program = Command::new(env!("CARGO_BIN_EXE_synod-ctl"));
    program
        .args(command.split(' '))
        .env_clear()
        .env("SYNOD_CTL_DATABASE", url);
    let output = tokio::task::spawn_blocking(move || program.output());
    let output = output.await.unwrap().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command}: {said}");
    said
}

#[track_caller]
fn assert_says(said: String, text: &str) {
    assert!(said.contains(text), "{said:?} lacks {text:?}");
}

fn connector(url: &str) -> Connector<NoTls> {
    Connector::new(url.parse().unwrap(), NoTls)
}

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

//! The outbox on PostgreSQL beside plain inserts, and the rate of its relay.

mod inserts;
mod relay;

use std::process::ExitCode;

use synod_bench::{Bench, Result};
use synod_bench_servers::postgres::{self, connect};
use synod_postgres::outbox::Outbox;
use tokio_postgres::Client;

const PAYLOAD: &[u8] = &[b'x'; 200];

/// Measures the outbox on PostgreSQL.
#[derive(clap::Args)]
struct Options {
    /// Measures further cases of one kind, which takes minutes
    #[arg(value_parser = ["inserts", "relay"])]
    section: Option<String>,
}

fn main() -> ExitCode {
    synod_bench_servers::main("outbox", run)
}

async fn run(bench: &Bench, options: Options) -> Result {
    let Some(server) = postgres::start(bench)? else {
        return Ok(());
    };
    let url = server.url();
    match options.section.as_deref() {
        Some("inserts") => inserts::run(bench, &server, &inserts::SETUPS).await,
        Some(_) => relay::keys(bench, &url).await,
        None => {
            inserts::run(bench, &server, &inserts::SETUPS[..1]).await?;
            relay::backlogs(bench, &url).await
        }
    }
}

/// Returns a connection to a database with new, empty tables.
async fn reset(url: &str) -> Result<Client> {
    let db = connect(url).await?;
    let tables = "DROP SCHEMA public CASCADE; CREATE SCHEMA public;
        CREATE TABLE orders (id bigserial PRIMARY KEY, customer text NOT NULL, details bytea NOT NULL);
        CREATE TABLE plain (id bigserial PRIMARY KEY, key text NOT NULL, payload bytea NOT NULL);";
    db.batch_execute(tables).await?;
    db.batch_execute(&Outbox::default().schema()).await?;
    Ok(db)
}

//! `xa`: the prepared branches of a transaction manager whose log is in PostgreSQL.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use synod_commit::TokioClock;
use synod_commit::xa::{
    BranchState, Builder, Decision, Error, Manager, Party, Status, TransactionId, Xid,
};
use synod_mysql::MySqlXa;
use synod_postgres::xa::PostgresXa;
use synod_postgres::{LockTables, XaLogTable};
use tokio::time::{Instant, sleep};

use super::server::Options;
use super::{Bulk, failed, usage};
use crate::errors::Failure;
use crate::output::print_line;
use crate::text::seconds;

const POLL: Duration = Duration::from_millis(250);

#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    action: Option<Action>,
    /// The name of the transaction manager. --database has its log
    #[arg(long, value_name = "NAME")]
    manager: String,
    /// A party; give all of them. The URL may instead be in a variable, such as SYNOD_CTL_PARTY_LEDGER
    #[arg(long, required = true, value_name = "NAME[=URL]")]
    party: Vec<String>,
    /// A party that is gone forever. `recover` and `resolve` close the commits that wait for it
    #[arg(long, value_name = "NAME")]
    retired: Vec<String>,
    /// A further store of the log, in the order of the application
    #[arg(long, value_name = "URL")]
    acceptor: Vec<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Print the prepared branches, the seats and their incidents (the default)
    Status,
    #[command(flatten)]
    Change(Change),
}

#[derive(Subcommand, Debug)]
enum Change {
    /// Finish the transactions of dead processes as the log has decided
    Recover {
        /// How long the command waits for the leases of these processes
        #[arg(long, value_name = "SECS", default_value = "60", value_parser = seconds(86_400))]
        timeout: Duration,
    },
    /// Decide orphaned transactions by hand, after you have compared the data of their parties
    Resolve(Resolve),
}

#[derive(Args, Debug)]
struct Resolve {
    /// What the prepared branches must do
    decision: Verdict,
    /// The id of a transaction, or of one of its branches
    #[arg(value_name = "ID", value_parser = transaction)]
    #[arg(required_unless_present = "orphans_older_than")]
    transactions: Vec<TransactionId>,
    /// All orphans of this age. Younger ones may be live transactions of another deployment
    #[arg(long, value_name = "SECS", conflicts_with = "transactions")]
    #[arg(value_parser = seconds(u32::MAX.into()))]
    orphans_older_than: Option<Duration>,
    /// Who does this and why; the log keeps it
    #[arg(long)]
    note: String,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Verdict {
    Commit,
    Rollback,
}

pub(super) async fn run(program: &str, arguments: Arguments) -> Result<(), Failure> {
    // This writes nothing, so a mistyped name founds no log.
    let status = builder(program, &arguments)?
        .status(TokioClock::new())
        .await
        .map_err(failed)?;
    let action = match &arguments.action {
        None | Some(Action::Status) => return report(&status),
        Some(Action::Change(action)) => action,
    };
    // A manager would write a mistyped party into the log.
    if let Some(error) = status
        .errors
        .iter()
        .find(|it| matches!(it, Error::Invalid(_)))
    {
        return Err(usage(error));
    }
    let opened = builder(program, &arguments)?.open(TokioClock::new()).await;
    let (manager, driver) = opened.map_err(failed)?;
    let work = async move {
        match action {
            Change::Recover { timeout } => recover(&manager, &status, *timeout).await,
            Change::Resolve(arguments) => resolve(&manager, &status, arguments).await,
        }
    };
    // The driver frees its seat and ends when the manager is dropped.
    tokio::join!(work, driver.run()).0
}

fn builder(program: &str, arguments: &Arguments) -> Result<Builder, Failure> {
    let options = &arguments.options;
    let table = options.table.as_deref().unwrap_or("synod_xa_log");
    let table = XaLogTable::new(table, &LockTables::default()).map_err(usage)?;
    let store = table.store(options.database(program)?.connector()?);
    let mut builder = Builder::new(&arguments.manager, store).label(program);
    for name in &arguments.retired {
        builder = builder.retired_party(name);
    }
    for url in &arguments.acceptor {
        let server = options.server(program, "acceptor", Some(url))?;
        builder = builder.acceptor(table.store(server.connector()?));
    }
    for party in &arguments.party {
        let (name, url) = party
            .split_once('=')
            .map_or((&**party, None), |(name, url)| (name, Some(url)));
        if name.contains(':') {
            return Err(usage("--party must have the form NAME=URL"));
        }
        let option = url.map_or_else(|| format!("party-{name}"), |_| "party".into());
        let server = options.server(program, &option, url)?;
        builder = if server.is_mysql() {
            builder.party(&Party::new(name, MySqlXa::new(server.mysql()?)))
        } else {
            let (config, tls) = server.postgres()?;
            builder.party(&Party::new(name, PostgresXa::new(config, tls)))
        };
    }
    Ok(builder)
}

/// Parses the id of a transaction, or of one of its branches as a status prints it.
fn transaction(text: &str) -> Result<TransactionId, String> {
    let of_branch = text
        .trim_end_matches(',')
        .parse()
        .map(|xid: Xid| xid.transaction());
    of_branch
        .or_else(|_| text.parse())
        .map_err(|error| error.to_string())
}

/// Prints a status, and fails if it is incomplete or has incidents.
fn report(status: &Status) -> Result<(), Failure> {
    status.to_string().lines().for_each(print_line);
    let incidents = status.seats.iter().flat_map(|seat| &seat.incidents);
    match (status.errors.len(), incidents.count()) {
        (0, 0) => Ok(()),
        (0, count) => {
            Err(format!("{count} incidents: check the data of their transactions").into())
        }
        (count, _) => Err(format!("this status is incomplete: it has {count} errors").into()),
    }
}

async fn resolve(manager: &Manager, status: &Status, arguments: &Resolve) -> Result<(), Failure> {
    let mut ids = BTreeSet::from_iter(arguments.transactions.iter().copied());
    if let Some(least) = arguments.orphans_older_than {
        let orphans = status
            .branches
            .iter()
            .filter(|it| it.state == BranchState::Orphaned);
        let (old, young): (Vec<_>, _) = orphans.partition(|it| it.age >= least);
        ids.extend(old.iter().map(|it| it.xid.transaction()));
        for it in young
            .iter()
            .filter(|it| !ids.contains(&it.xid.transaction()))
        {
            print_line(&format!(
                "left {}: it is younger, or its party tells no age",
                it.xid
            ));
        }
    }
    let (decision, verb) = match arguments.decision {
        Verdict::Commit => (Decision::Commit, "committed"),
        Verdict::Rollback => (Decision::Abort, "rolled back"),
    };
    let mut bulk = Bulk::default();
    for id in ids {
        bulk.add(id, manager.resolve(id, decision, &arguments.note).await);
    }
    bulk.finish(verb)
}

/// Waits until the transactions of the `first` status have ended. Live processes begin further ones.
async fn recover(manager: &Manager, first: &Status, timeout: Duration) -> Result<(), Failure> {
    let (awaited, deadline) = (unfinished(first), Instant::now() + timeout);
    loop {
        let status = manager.status().await;
        if unfinished(&status).is_disjoint(&awaited) && status.errors.is_empty() {
            print_line(&format!("finished {}", awaited.len()));
            return report(&status);
        }
        if Instant::now() >= deadline {
            status.to_string().lines().for_each(print_line);
            return Err(format!("recovery has not ended within {timeout:?}").into());
        }
        sleep(POLL).await;
    }
}

/// Returns the transactions that a manager will finish.
fn unfinished(status: &Status) -> BTreeSet<TransactionId> {
    let branches = status
        .branches
        .iter()
        .filter(|it| it.state != BranchState::Orphaned);
    branches.map(|it| it.xid.transaction()).collect()
}

//! `outbox`: the backlog and the dead letters.

use clap::{Args, Subcommand};
use synod_commit::outbox::{DEFAULT_NAME, OutboxStore, Resolution};

use super::server::Options;
use super::{Bulk, failed, usage};
use crate::errors::Failure;
use crate::output::print_line;
use crate::text::{age, or_dash};

#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    action: Option<Action>,
    /// The topic. Without it, `status` shows all, and other commands use `default`
    #[arg(long, global = true, value_name = "NAME")]
    topic: Option<String>,
    /// The subscription whose dead letters are meant
    #[arg(long, global = true, value_name = "NAME", default_value = DEFAULT_NAME)]
    subscription: String,
    #[command(flatten)]
    options: Options,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Print a line for each subscription (the default)
    Status,
    /// List the dead letters, without their payloads
    Dead,
    /// Send dead letters again
    Retry(Selection),
    /// Delete dead letters
    Discard(Selection),
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct Selection {
    /// The numbers that `dead` shows
    #[arg(value_name = "NUMBER", value_delimiter = ',')]
    numbers: Vec<u64>,
    /// All dead letters of this key
    #[arg(long)]
    key: Option<String>,
    /// All dead letters of the subscription
    #[arg(long)]
    all: bool,
}

/// Returns the store of a topic.
type Open = Box<dyn Fn(&str) -> Result<Box<dyn OutboxStore>, Failure>>;

pub(super) async fn run(program: &str, arguments: Arguments) -> Result<(), Failure> {
    let (mut topics, open) = connect(program, &arguments.options).await?;
    let topic = arguments.topic.as_deref().unwrap_or(DEFAULT_NAME);
    let is_status = matches!(arguments.action, None | Some(Action::Status));
    if arguments.topic.is_some() || !is_status {
        if !topics.iter().any(|known| known == topic) {
            return Err(format!("--topic is {topic:?}, and the outbox has only {topics:?}").into());
        }
        topics = vec![topic.into()];
    }
    let (store, subscription) = (open(topic)?, &arguments.subscription);
    match arguments.action {
        None | Some(Action::Status) => {
            for topic in topics {
                status(&topic, &*open(&topic)?).await?;
            }
            Ok(())
        }
        Some(Action::Dead) => dead_letters(&*store, subscription).await,
        Some(Action::Retry(it)) => resolve(&*store, subscription, it, Resolution::Retry).await,
        Some(Action::Discard(it)) => resolve(&*store, subscription, it, Resolution::Discard).await,
    }
}

/// Also returns the topics.
async fn connect(program: &str, options: &Options) -> Result<(Vec<String>, Open), Failure> {
    let server = options.database(program)?;
    let table = options.table.as_deref().unwrap_or("synod_outbox");
    if server.is_mysql() {
        let outbox = synod_mysql::outbox::Outbox::new(table).map_err(usage)?;
        let pool = server.mysql_pool().await?;
        let topics = outbox.store(pool.clone()).topics().await.map_err(failed)?;
        let open: Open = Box::new(move |topic| {
            Ok(Box::new(
                outbox.topic(topic).map_err(usage)?.store(pool.clone()),
            ))
        });
        return Ok((topics, open));
    }
    let outbox = synod_postgres::outbox::Outbox::new(table).map_err(usage)?;
    let database = server.connector()?;
    let topics = outbox
        .store(database.clone())
        .topics()
        .await
        .map_err(failed)?;
    let open: Open = Box::new(move |topic| {
        Ok(Box::new(
            outbox.topic(topic).map_err(usage)?.store(database.clone()),
        ))
    });
    Ok((topics, open))
}

async fn status(topic: &str, store: &dyn OutboxStore) -> Result<(), Failure> {
    for it in store.status().await.map_err(failed)? {
        let oldest = or_dash(it.oldest_age.map(|oldest| age(oldest.as_millis() as u64)));
        print_line(&format!(
            "topic={topic} subscription={} backlog={} oldest={oldest} claimed_keys={} failing_keys={} stopped_keys={} dead_letters={}",
            it.subscription,
            it.backlog,
            it.claimed_keys,
            it.failing_keys,
            it.stopped_keys,
            it.dead_letters
        ));
        if let Some((key, reason)) = it.worst_failure {
            print_line(&format!("  the key {key:?} fails most often: {reason}"));
        }
    }
    Ok(())
}

async fn dead_letters(store: &dyn OutboxStore, subscription: &str) -> Result<(), Failure> {
    let mut after = None;
    loop {
        let page = store
            .dead_letters(subscription, after)
            .await
            .map_err(failed)?;
        if page.is_empty() {
            return Ok(());
        }
        for dead in page {
            let (message, age) = (dead.message, age(dead.age.as_millis() as u64));
            print_line(&format!(
                "{} id={} key={:?} stops_key={} age={age}: {}",
                message.number, message.id, message.key, dead.stops_key, dead.reason
            ));
            after = Some(message.number);
        }
    }
}

async fn resolve(
    store: &dyn OutboxStore,
    subscription: &str,
    selection: Selection,
    resolution: Resolution,
) -> Result<(), Failure> {
    let verb = match resolution {
        Resolution::Retry => "retried",
        Resolution::Discard => "discarded",
    };
    let mut bulk = Bulk::default();
    if selection.numbers.is_empty() {
        let resolved = store.resolve_all(subscription, selection.key.as_deref(), resolution);
        bulk.done = resolved.await.map_err(failed)?;
    }
    for number in selection.numbers {
        let existed = store
            .resolve(subscription, number, resolution)
            .await
            .map_err(failed)?;
        bulk.add(
            number,
            existed
                .then_some(())
                .ok_or("no dead letter has this number"),
        );
    }
    bulk.finish(verb)
}

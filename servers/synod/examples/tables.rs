//! The shop of `docs/using/tables.md`, and a queue of jobs in tables, each on one node.
//! `tidy` checks that the page quotes this file.
#![allow(clippy::print_stdout, reason = "an application")]

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::tables::{Error, OnTables, Schema, Table, Tables, Transaction, View};
use synod::{Client, Context, Server};

const CUSTOMERS: Table<String, Customer> = Table::new("customers");
const ORDERS: Table<u64, Order> = Table::new("orders");
/// The index: a row for each order, under the name of its customer.
const BY_CUSTOMER: Table<(String, u64), ()> = Table::new("orders_by_customer");

#[derive(Debug, Default, Serialize, Deserialize)]
struct Customer {
    credit: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    customer: String,
    price: u64,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Pay { customer: String, amount: u64 },
    Place(Order),
}

/// Asks for the next orders of a customer, from the newest to the oldest.
#[derive(Debug, Serialize, Deserialize)]
struct Page {
    customer: String,
    before: u64,
}

struct Shop;

impl OnTables for Shop {
    type Command = Command;
    /// The credit that is left.
    type Response = u64;
    type Error = String;
    type Query = Page;
    type Answer = Vec<(u64, Order)>;

    const TABLES: Schema = &[&CUSTOMERS, &ORDERS, &BY_CUSTOMER];

    fn apply(
        tx: &mut Transaction,
        command: Command,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<u64, String> {
        let (name, change) = match command {
            Command::Pay { customer, amount } => (customer, i128::from(amount)),
            Command::Place(order) => {
                let id = cx.index().0;
                ORDERS.insert(tx, &id, &order)?;
                BY_CUSTOMER.insert(tx, &(order.customer.clone(), id), &())?;
                (order.customer, -i128::from(order.price))
            }
        };
        let mut customer = CUSTOMERS.get(tx, &name)?.unwrap_or_default();
        // This error also undoes the order.
        let credit = u64::try_from(i128::from(customer.credit) + change);
        customer.credit = credit.map_err(|_| "the credit does not allow that")?;
        CUSTOMERS.insert(tx, &name, &customer)?;
        Ok(customer.credit)
    }

    fn query(view: &View, page: &Page) -> Result<Vec<(u64, Order)>, Error> {
        let index = BY_CUSTOMER.of(&page.customer);
        let mut orders = Vec::new();
        for row in index.range(view, ..page.before).rev().take(100) {
            let (id, ()) = row?;
            orders.extend(ORDERS.get(view, &id)?.map(|order| (id, order)));
        }
        Ok(orders)
    }
}

async fn total(client: &Client<Tables<Shop>>, name: &str) -> Result<u64, synod::RequestError> {
    let (customer, mut sum) = (name.into(), 0);
    let mut page = Page {
        customer,
        before: u64::MAX,
    };
    loop {
        let orders = client.query(&page).await?;
        let Some((oldest, _)) = orders.last() else {
            return Ok(sum);
        };
        page.before = *oldest;
        sum += orders.iter().map(|(_, order)| order.price).sum::<u64>();
    }
}

/// The jobs of each queue, under the index of the command that has added them.
const JOBS: Table<(String, u64), String> = Table::new("jobs");
const RESULTS: Table<u64, String> = Table::new("results");
/// A row for each result, under the second at which it expires.
const DEADLINES: Table<(u64, u64), ()> = Table::new("deadlines");

/// The most rows that one command removes.
const STEP: usize = 2000;

#[derive(Debug, Serialize, Deserialize)]
enum Work {
    Push {
        queue: String,
        job: String,
    },
    Pop {
        queue: String,
    },
    Clear {
        queue: String,
    },
    Finish {
        id: u64,
        result: String,
        keep_s: u64,
    },
    Sweep,
}

struct Jobs;

impl OnTables for Jobs {
    type Command = Work;
    /// The job that `Pop` has taken.
    type Response = Option<(u64, String)>;
    type Error = String;
    type Query = u64;
    type Answer = Option<String>;

    const TABLES: Schema = &[&JOBS, &RESULTS, &DEADLINES];

    fn apply(
        tx: &mut Transaction,
        work: Work,
        cx: &mut Context<Tables<Self>>,
    ) -> Result<Self::Response, String> {
        match work {
            Work::Push { queue, job } => JOBS.insert(tx, &(queue, cx.index().0), &job)?,
            Work::Pop { queue } => return Ok(pop(tx, &queue)?),
            Work::Clear { queue } => clear(tx, queue, cx)?,
            Work::Finish { id, result, keep_s } => {
                RESULTS.insert(tx, &id, &result)?;
                DEADLINES.insert(tx, &(seconds(cx).saturating_add(keep_s), id), &())?;
                sweep(tx, cx)?;
            }
            Work::Sweep => sweep(tx, cx)?,
        }
        Ok(None)
    }

    fn query(view: &View, id: &u64) -> Result<Option<String>, Error> {
        RESULTS.get(view, id)
    }
}

fn pop(tx: &mut Transaction, queue: &String) -> Result<Option<(u64, String)>, Error> {
    let jobs = JOBS.of(queue);
    let first = jobs.range(tx, ..).next().transpose()?;
    if let Some((id, _)) = &first {
        jobs.remove(tx, id);
    }
    Ok(first)
}

fn clear(tx: &mut Transaction, queue: String, cx: &mut Context<Tables<Jobs>>) -> Result<(), Error> {
    if JOBS.of(&queue).remove_range(tx, .., STEP)? == STEP {
        let name = format!("clear {queue}");
        cx.set_timer(name, Duration::ZERO, &Work::Clear { queue });
    }
    Ok(())
}

/// Removes the results that have expired, and sets the timer for the next one.
fn sweep(tx: &mut Transaction, cx: &mut Context<Tables<Jobs>>) -> Result<(), Error> {
    let now = seconds(cx);
    let expired = DEADLINES.range(tx, ..=(now, u64::MAX)).take(STEP);
    for (key @ (_, id), ()) in expired.collect::<Result<Vec<_>, _>>()? {
        DEADLINES.remove(tx, &key);
        RESULTS.remove(tx, &id);
    }
    if let Some(((next, _), ())) = DEADLINES.range(tx, ..).next().transpose()? {
        let after = Duration::from_secs(next.saturating_sub(now));
        cx.set_timer("sweep", after, &Work::Sweep);
    }
    Ok(())
}

fn seconds(cx: &Context<Tables<Jobs>>) -> u64 {
    let now = cx.now().duration_since(std::time::UNIX_EPOCH);
    now.unwrap_or_default().as_secs()
}

/// Runs the jobs on a node of their own.
async fn run_jobs(directory: &std::path::Path) -> Result<(), Box<dyn std::error::Error>> {
    use synod::futures::TryStreamExt as _;

    let tables = Tables::<Jobs>::open(directory.join("tables"))?;
    let server = Server::standalone("jobs", directory.join("log"));
    let server = server.start_durable(tables).await?;
    let (client, queue) = (server.client(), || String::from("mail"));
    for job in ["first", "second"].map(String::from) {
        let queue = queue();
        client.submit(Work::Push { queue, job }).await??;
    }
    let taken = client.submit(Work::Pop { queue: queue() }).await??;
    let (id, job) = taken.ok_or("the queue is empty")?;
    assert_eq!(job, "first");
    client.submit(Work::Clear { queue: queue() }).await??;
    assert_eq!(client.submit(Work::Pop { queue: queue() }).await??, None);

    for (id, keep_s) in [(0, 3600), (id, 1)] {
        let result = "sent".into();
        client.submit(Work::Finish { id, result, keep_s }).await??;
    }
    let mut watch = client.watch(&id);
    while let Some(Some(_)) = watch.try_next().await? {}
    assert!(client.query(&0).await?.is_some());
    Ok(server.shutdown().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = tempfile::tempdir()?;
    let directory = root.path();

    let tables = Tables::<Shop>::open(directory.join("tables"))?;
    let reader = tables.reader();
    let server = Server::standalone("shop", directory.join("log"))
        .start_durable(tables)
        .await?;

    let client = server.client();
    let (customer, amount) = ("ada".into(), 500);
    client.submit(Command::Pay { customer, amount }).await??;
    for _ in 0..300 {
        let (customer, price) = ("ada".into(), 2);
        if let Err(why) = client
            .submit(Command::Place(Order { customer, price }))
            .await?
        {
            assert_eq!(why, "the credit does not allow that");
        }
    }
    assert_eq!(total(&client, "ada").await?, 500);

    let view = reader.view(&server, Duration::from_secs(10)).await?;
    let count = tokio::task::spawn_blocking(move || {
        (ORDERS.range(&view, ..)).try_fold(0, |count, row| row.map(|_| count + 1))
    });
    let count = count.await??;
    assert_eq!(count, 250);
    println!("ada has {count} orders");
    server.shutdown().await?;
    run_jobs(&directory.join("jobs")).await
}

#[test]
fn the_page_runs() -> Result<(), Box<dyn std::error::Error>> {
    main()
}

#[cfg(feature = "test")]
#[test]
fn all_nodes_agree() {
    synod::test::check_durable(
        0,
        |directory| Ok(Tables::<Shop>::open(directory)?),
        |rng| {
            let (customer, price) = (rng.below(3).to_string(), rng.below(10));
            match rng.below(30) {
                amount @ 0..10 => Command::Pay { customer, amount },
                _ => Command::Place(Order { customer, price }),
            }
        },
        |rng| Page {
            customer: rng.below(3).to_string(),
            before: u64::MAX,
        },
    );
}

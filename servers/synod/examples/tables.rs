//! The code of `docs/using/tables.md`: customers and their orders in tables, on one node. `tidy`
//! checks that the page quotes this file.
#![allow(clippy::print_stdout, reason = "an application")]

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::tables::{Error, OnTables, Table, Tables, Transaction, View};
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
    Ok(server.shutdown().await?)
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

//! Transactions with a message beside those with a plain row.

use std::time::Duration;

use synod_bench::load::{self, P99, Pass, Until};
use synod_bench::{Bench, Metric, Result};
use synod_bench_servers::postgres::{connect, version};
use synod_postgres::outbox::{Outbox, SendError};
use synod_postgres::{Connector, Statements, TestServer};
use tokio::sync::Mutex;
use tokio_postgres::NoTls;

use crate::{PAYLOAD, reset};

const WINDOW: Duration = Duration::from_millis(400);
const ORDER: &str = "INSERT INTO orders (customer, details) VALUES ($1, $2)";
const PLAIN: &str = "INSERT INTO plain (key, payload) VALUES ($1, $2)";

/// The statement that follows the insert of the order.
#[derive(Clone, Copy, PartialEq)]
enum Second {
    Message,
    MessageWithRelay,
    UnpreparedMessage,
    PlainRow,
    UnpreparedRow,
}

const SUBJECTS: [(&str, Second); 5] = [
    ("synod add", Second::Message),
    ("synod add, relay runs", Second::MessageWithRelay),
    ("synod add, unprepared", Second::UnpreparedMessage),
    ("plain row", Second::PlainRow),
    ("plain row, unprepared", Second::UnpreparedRow),
];

/// The name, the clients, `synchronous_commit`, and the rows of a transaction.
type Setup = (&'static str, usize, &'static str, usize);
pub const SETUPS: [Setup; 4] = [
    ("16 clients", 16, "on", 1),
    ("16 clients, no flush", 16, "off", 1),
    ("1 client", 1, "on", 1),
    ("1 client, 100 rows", 1, "on", 100),
];

pub async fn run(bench: &Bench, server: &TestServer, setups: &[Setup]) -> Result {
    let table = bench.table("inserts", "An order with a message, or with a plain row");
    let table = table.note(version(server));
    for &setup @ (case, ..) in setups {
        let subjects = SUBJECTS.map(|(name, _)| name);
        for turn in table.turns(case, subjects, bench.passes(5, 2)) {
            let (_, second) = SUBJECTS[turn.index];
            let pass = measure(&server.url(), setup, second).await?;
            let rate = Metric::higher("transactions/s");
            turn.record([(rate, pass.rate()), (P99, pass.latency_ms(99))]);
        }
    }
    Ok(())
}

async fn measure(url: &str, (_, clients, flush, rows): Setup, second: Second) -> Result<Pass> {
    reset(url).await?;

    let mut sessions = Vec::new();
    for _ in 0..clients {
        let db = connect(url).await?;
        db.batch_execute(&format!("SET synchronous_commit = {flush}"))
            .await?;
        let statements = tokio::try_join!(db.prepare(ORDER), db.prepare(PLAIN))?;
        sessions.push(Mutex::new((db, statements, Statements::default())));
    }

    let connector = Connector::new(url.parse()?, NoTls);
    let outbox = Outbox::default();
    let relay = outbox.relay(connector, async |_| Ok::<_, SendError>(()));
    let relay = (second == Second::MessageWithRelay).then(|| tokio::spawn(relay.run()));
    let produce = async |client: usize, round| {
        let (db, (order, plain), ours) = &mut *sessions[client].lock().await;
        let key = format!("order-{client}-{round}");
        let tx = db.transaction().await?;
        tx.execute(&*order, &[&key, &PAYLOAD]).await?;
        for _ in 0..rows {
            match second {
                Second::PlainRow => _ = tx.execute(&*plain, &[&key, &PAYLOAD]).await?,
                Second::UnpreparedRow => _ = tx.execute(PLAIN, &[&key, &PAYLOAD]).await?,
                Second::UnpreparedMessage => _ = outbox.add(&tx, &key, PAYLOAD).await?,
                Second::Message | Second::MessageWithRelay => {
                    outbox.add(ours.on(&tx), &key, PAYLOAD).await?;
                }
            }
        }
        Ok(tx.commit().await?)
    };

    // The first transactions of a session fill its caches, and are not counted.
    load::run(clients, Until::Elapsed(WINDOW / 2), &produce).await?;
    let pass = load::run(clients, Until::Elapsed(WINDOW), &produce).await?;
    if let Some(relay) = relay {
        assert!(!relay.is_finished(), "the relay has failed");
        relay.abort();
        drop(relay.await);
    }
    Ok(pass)
}

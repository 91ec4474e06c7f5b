//! The rate and the latency of a relay.

use std::cell::Cell;
use std::time::{Duration, Instant};

use synod_bench::{Bench, Metric, Result};
use synod_commit::TokioClock;
use synod_postgres::Connector;
use synod_postgres::outbox::{Message, Outbox, OutboxStore as _, Relay, SendError};
use tokio::sync::{Mutex, Notify, mpsc};
use tokio::time::sleep;
use tokio_postgres::{Client, NoTls};

use crate::{PAYLOAD, reset};

const RATE: Metric = Metric::higher("messages/s");
const RELAY: &str = "synod relay";

/// Compares a backlog with one of ten times its size, and single sends with batches.
pub async fn backlogs(bench: &Bench, url: &str) -> Result {
    let table = bench.table("relay", "A relay that sends a backlog");
    let table = table.note("The slow receiver takes one call at a time, and sleeps 1 ms in each.");
    for &messages in bench.pick(&[10_000, 100_000, 10_000][..], &[10_000]) {
        for turn in table.turns(format!("{messages} messages"), [RELAY], bench.passes(1, 1)) {
            insert(&reset(url).await?, "order", messages, messages).await?;
            turn.record([(RATE, rate(url, messages).await?)]);
        }
    }

    let count = bench.pick(1000, 300);
    let subjects = [RELAY, "synod relay, batched"];
    for turn in table.turns("slow receiver", subjects, bench.passes(1, 1)) {
        let left = Mutex::new(count as usize);
        let done = Notify::new();
        let call = async |messages: usize| {
            let mut left = left.lock().await;
            sleep(Duration::from_millis(1)).await;
            *left -= messages;
            if *left == 0 {
                done.notify_one();
            }
            Ok::<_, SendError>(vec![Ok(()); messages])
        };
        insert(&reset(url).await?, "order", count, count).await?;
        let connector = Connector::new(url.parse()?, NoTls);

        let began = Instant::now();
        if turn.index == 0 {
            let relay = Outbox::default().relay(connector, async |_| call(1).await.map(drop));
            relay.run_until(done.notified()).await?;
        } else {
            let send = async |batch: Vec<Message>| call(batch.len()).await;
            let relay = Relay::batched(Outbox::default().store(connector), TokioClock::new(), send);
            relay.run_until(done.notified()).await?;
        }
        turn.record([(RATE, count as f64 / began.elapsed().as_secs_f64())]);
    }
    Ok(())
}

/// Measures few keys, and keys beside stopped ones.
pub async fn keys(bench: &Bench, url: &str) -> Result {
    let messages = bench.pick(50_000, 500);
    let backlog = 20 * messages;
    let table = bench.table("keys", format!("A relay that sends {messages} messages"));
    let table = table.note(format!("Stopped keys have {backlog} further messages."));
    for keys in [messages, 100, 1] {
        insert(&reset(url).await?, "order", keys, messages).await?;
        let rate = rate(url, messages).await?;
        table.record(format!("keys: {keys}"), RELAY, [(RATE, rate)]);
    }

    for keys in [1, backlog / 10] {
        let db = reset(url).await?;
        insert(&db, "poison", keys, backlog).await?;
        // The relay reaches this message after it has queued all others.
        insert(&db, "last", 1, 1).await?;
        let queueing = rate(url, 1).await?.recip();
        db.batch_execute("VACUUM").await?;
        insert(&db, "order", messages, messages).await?;
        let rate = rate(url, messages).await?;

        let began = Instant::now();
        let status = Outbox::default().store(db).status().await?.remove(0);
        assert_eq!(status.stopped_keys, keys);
        assert_eq!(status.backlog, backlog - keys);
        let figures = [
            (RATE, rate),
            (Metric::lower("queueing, s"), queueing),
            (Metric::lower("status, s"), began.elapsed().as_secs_f64()),
        ];
        table.record(format!("stopped keys: {keys}"), RELAY, figures);
    }
    latency(bench, url).await
}

async fn insert(db: &Client, prefix: &str, keys: u64, messages: u64) -> Result {
    let sql = format!(
        "INSERT INTO synod_outbox (key, payload) SELECT '{prefix}-' || n % {keys}, $1 FROM generate_series(1, {messages}) AS n"
    );
    db.execute(&sql, &[&PAYLOAD]).await?;
    Ok(())
}

/// Runs a relay until it has sent and settled `messages`.
async fn rate(url: &str, messages: u64) -> Result<f64> {
    let (left, done, began) = (Cell::new(messages), Notify::new(), Instant::now());
    let send = async |message: Message| {
        if message.key.starts_with("poison") {
            return Err(SendError::permanent("refused"));
        }
        if left.replace(left.get() - 1) == 1 {
            done.notify_one();
        }
        Ok(())
    };
    let relay = Outbox::default().relay(Connector::new(url.parse()?, NoTls), send);
    relay.run_until(done.notified()).await?;
    Ok(messages as f64 / began.elapsed().as_secs_f64())
}

async fn latency(bench: &Bench, url: &str) -> Result {
    let (mut db, outbox) = (reset(url).await?, Outbox::default());
    let (sender, mut arrivals) = mpsc::unbounded_channel();
    let connector = Connector::new(url.parse()?, NoTls);
    let relay = outbox.relay(connector, async move |_| sender.send(Instant::now()));
    tokio::spawn(relay.run());

    let table = bench.table("latency", "From COMMIT to the send");
    for turn in table.turns("idle relay", [RELAY], bench.passes(41, 5)) {
        sleep(Duration::from_millis(200)).await;
        let tx = db.transaction().await?;
        outbox.add(&tx, "order", PAYLOAD).await?;
        let began = Instant::now();
        tx.commit().await?;
        let arrival = arrivals.recv().await.ok_or("the relay has failed")?;
        turn.record([(Metric::lower("ms"), (arrival - began).as_secs_f64() * 1e3)]);
    }
    Ok(())
}

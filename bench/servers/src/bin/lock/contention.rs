//! Tasks that acquire and release locks in a loop.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::OptionFuture;
use synod_bench::load::{self, CLIENT, P50, P99, SERVERS, Until, percentile_ms};
use synod_bench::own_cpu;
use synod_bench::{Metric, Recorder, Result, Turn};
use tokio::sync::{RwLock, watch};
use tokio::time::sleep;

use crate::counted::Clients;
use crate::stores::Store;

pub const RATE: Metric = Metric::higher("cycles/s");

/// The work of a case.
#[derive(Clone, Copy)]
pub struct Work {
    pub clients: usize,
    /// The tasks of all clients together.
    pub tasks: usize,
    pub locks: usize,
    pub window: Duration,
    pub passes: usize,
}

struct Grant {
    at: Instant,
    wait: Duration,
    client: usize,
}

impl Work {
    /// Returns the work of clients that contend for one lock, each with one task.
    pub const fn new(clients: usize, millis: u64, passes: usize) -> Self {
        Self {
            clients,
            tasks: clients,
            locks: 1,
            window: Duration::from_millis(millis),
            passes,
        }
    }

    /// Adds a case to a table.
    pub async fn compare(self, table: &Recorder<'_>, case: &str, stores: &[Store<'_>]) -> Result {
        for turn in table.turns(case, stores.iter().map(|it| it.name()), self.passes) {
            let store = stores[turn.index];
            let result = self.measure(&turn, store).await;
            result.map_err(|error| format!("{}, {case}: {error}", store.name()))?;
        }
        Ok(())
    }

    async fn measure(self, turn: &Turn<'_>, store: Store<'_>) -> Result {
        let transactions = store.transactions().await?;
        let mut clients = Clients::default();
        let mut contenders = Vec::new();
        for _ in 0..self.clients {
            contenders.push(store.open(&mut clients).await?);
        }

        // An earlier pass may have left its locks held.
        let new_lock = |_| (fastrand::u64(..).to_string(), Default::default());
        let locks = Vec::from_iter((0..self.locks).map(new_lock));
        let (grants, observed) = watch::channel(Vec::new());
        let cycles = RwLock::new(());
        let cycle = async |task: usize, _| {
            let _running = cycles.read().await;
            let client = task % self.clients;
            let (name, seen) = &locks[task % self.locks];
            let asked = Instant::now();
            let at = contenders[client].cycle(name, seen).await?;
            let wait = at - asked;
            grants.send_modify(|all| all.push(Grant { at, wait, client }));
            Ok(())
        };
        let pass = async {
            self.observe(turn, store, &clients, observed).await?;
            // etcd 3.4 granted no more locks after a hundred waiters had left at once.
            let drains = matches!(store, Store::Etcd(_)).then(|| cycles.write());
            Result::Ok(OptionFuture::from(drains).await)
        };
        // The load is dropped, because a grant to each of 10,000 waiters could take a minute.
        tokio::select! {
            result = load::run(self.tasks, Until::Rounds(usize::MAX), cycle) => drop(result?),
            result = pass => drop(result?),
        }

        drop(contenders);
        clients.close().await;
        if let Some((before, after)) = transactions.zip(store.transactions().await?) {
            let each = (after - before) / grants.borrow().len() as f64;
            turn.record([(Metric::lower("transactions a cycle"), each)]);
        }
        Ok(())
    }

    /// Records a window that begins and ends with a cycle, so that low rates are not rounded.
    async fn observe(
        self,
        turn: &Turn<'_>,
        store: Store<'_>,
        clients: &Clients,
        mut grants: watch::Receiver<Vec<Grant>>,
    ) -> Result {
        // A session of PostgreSQL plans its statements in its first seven cycles.
        let plans = matches!(store, Store::Postgres(_) | Store::Advisory(_));
        let rounds = if plans { 7 } else { 1 };
        sleep(self.window / 4).await;
        let warm = grants.borrow().len().max(rounds * self.clients);
        let first = grants.wait_for(|all| all.len() > warm).await?.len();

        clients.take_counts();
        let servers_cpu = store.cpu()?;
        let client_cpu = own_cpu();
        let began = Instant::now();
        sleep(self.window).await;
        grants.mark_unchanged();
        grants.changed().await?;

        let elapsed = began.elapsed();
        let [requests, wakeups] = clients.take_counts();
        let totals = [
            (CLIENT, (own_cpu() - client_cpu) * 1e6),
            (SERVERS, (store.cpu()? - servers_cpu) * 1e6),
            (Metric::lower("requests a cycle"), requests),
            (Metric::lower("wake-ups a cycle"), wakeups),
        ];

        let grants = &grants.borrow()[first..];
        let waits = grants.iter().map(|grant| grant.wait);
        let times = BTreeSet::from_iter(grants.iter().map(|grant| grant.at));
        let gaps = times.iter().skip(1).zip(&times).map(|(&b, &a)| b - a);
        let served = BTreeSet::from_iter(grants.iter().map(|grant| grant.client));
        turn.record([
            (RATE, grants.len() as f64 / elapsed.as_secs_f64()),
            (P50, percentile_ms(waits.clone(), 50)),
            (P99, percentile_ms(waits, 99)),
            (Metric::lower("gap p50"), percentile_ms(gaps.clone(), 50)),
            (Metric::lower("gap p99"), percentile_ms(gaps, 99)),
            (Metric::higher("clients served"), served.len() as f64),
        ]);
        // The requests of a peer are not counted.
        let known = totals.into_iter().filter(|(_, total)| *total > 0.0);
        turn.record(known.map(|(metric, total)| (metric, total / grants.len() as f64)));
        Ok(())
    }
}

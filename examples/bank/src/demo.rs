//! Two tellers offer twice the load that two temporary servers can take. Each process is killed or
//! stopped in turn, and an auditor checks the promises after each fault.

use core::time::Duration;
use std::io::{Write as _, stdout};
use std::process::Command;

use tokio::time::{Instant, sleep, timeout};

use crate::Result;
use crate::bank::{Bank, LEASE};
use crate::checks::{self, Prepared, TOTAL, Violations};
use crate::servers::{Savings, Servers};
use crate::signals::Signal;
use crate::store::{Cluster, NODES};
use crate::tellers::{Journal, Teller};

/// The time within which a branch that a fault has left prepared must end (`commit/docs/xa.md`).
const RECOVERY_TIME: Duration = LEASE.saturating_mul(3);
const TIME_LIMIT: Duration = Duration::from_secs(90);

pub(crate) struct Options {
    pub(crate) savings: Savings,
    /// Whether the log is on a synod cluster.
    pub(crate) has_store: bool,
    /// The time that recovery may take beyond [`RECOVERY_TIME`], for a machine with other work.
    pub(crate) slack: Duration,
    pub(crate) rounds: u64,
}

struct Demo {
    /// They come first, so that they end before their servers.
    tellers: Vec<Teller>,
    options: Options,
    servers: Servers,
    /// The addresses of the cluster that has the log, unless PostgreSQL has it.
    store: Option<String>,
    auditor: Bank,
    journal: Journal,
    tellers_started: u64,
    /// The transfers a second that each teller offers, or 0 for a closed loop.
    rate: u64,
    audits: u64,
}

/// The transfers of one second, on average.
struct Rates {
    offered: f64,
    /// Those that the managers have not refused.
    served: f64,
}

pub(crate) async fn run(options: Options) -> Result {
    let mut cluster = options.has_store.then(Cluster::start).transpose()?;
    let mut demo = Demo::start(options, cluster.as_ref().map(Cluster::servers)).await?;
    limited(demo.overload()).await?;
    for _ in 0..demo.options.rounds {
        let (prepared, stop) = limited(demo.stop_within_commit(&demo.tellers[0])).await?;
        demo.tellers.remove(0);
        demo.start_teller()?;
        demo.await_recovery("killed a teller", prepared, stop)
            .await?;
        demo.audit().await?;

        let (prepared, stop) = limited(demo.stop_within_commit(&demo.tellers[0])).await?;
        demo.await_recovery("stopped a teller", prepared, stop)
            .await?;
        demo.tellers[0].signal(Signal::CONT)?;
        demo.audit().await?;

        demo.servers.mysql.kill()?;
        demo.servers.mysql.restart(&[])?;
        demo.recover(&format!("killed {}", demo.options.savings))
            .await?;
        demo.audit().await?;

        // The server of the log comes last. One node of a cluster is its leader.
        if let Some(cluster) = &mut cluster {
            for node in 0..NODES {
                cluster.kill(node).await?;
                demo.recover(&format!("killed node {} of the store", node + 1))
                    .await?;
                demo.audit().await?;
                cluster.restart(node)?;
            }
        } else {
            demo.servers.postgres.kill()?;
            demo.servers.postgres.restart(&[])?;
            demo.recover("killed PostgreSQL").await?;
            demo.audit().await?;
        }
    }
    demo.tellers.clear();
    demo.recover("killed both tellers").await?;
    limited(demo.close_books()).await
}

impl Demo {
    async fn start(options: Options, store: Option<String>) -> Result<Self> {
        let servers = Servers::start(options.savings)?;
        let postgres = servers.postgres.url();
        let mysql = servers.mysql.url();
        Bank::create(&postgres, &mysql).await?;
        Ok(Self {
            auditor: Bank::open(&postgres, &mysql, store.as_deref()).await?,
            options,
            servers,
            store,
            journal: Journal::default(),
            tellers_started: 0,
            rate: 0,
            tellers: Vec::new(),
            audits: 0,
        })
    }

    /// Measures the capacity with two tellers that wait for each outcome. Then raises their rate
    /// until they offer at least twice the capacity, and twice as much as is served.
    async fn overload(&mut self) -> Result {
        self.start_teller()?;
        self.start_teller()?;
        self.await_commits().await?;
        let capacity = self.measure().await?.served;
        let mut load = 2.0 * capacity;
        let Rates { offered, served } = loop {
            self.rate = (load / 2.0).ceil() as u64;
            self.tellers
                .iter()
                .try_for_each(|teller| teller.set_rate(self.rate))?;
            let rates = self.measure().await?;
            if rates.offered >= 2.0 * rates.served.max(capacity) {
                break rates;
            }
            load = f64::max(1.1 * load, 2.1 * rates.served);
        };
        let savings = self.options.savings;
        writeln!(
            stdout(),
            "PostgreSQL and {savings} take {capacity:.0} transfers a second; of {offered:.0}, they serve {served:.0}"
        )?;
        if served < capacity / 2.0 && self.options.slack.is_zero() {
            return Err("the overload has more than halved the rate".into());
        }
        Ok(())
    }

    /// Counts the outcomes for a time that grows with the rounds.
    async fn measure(&self) -> Result<Rates> {
        let count = || {
            let reports = self.journal.lock();
            [reports.outcomes.len(), reports.refused]
        };
        let [outcomes_before, refused_before] = count();
        let began = Instant::now();
        sleep(Duration::from_millis(300) * self.options.rounds.min(10) as u32).await;
        self.await_commits().await?;
        let [outcomes, refused] = count();
        let rate = |number: usize| number as f64 / began.elapsed().as_secs_f64();
        let offered = rate(outcomes - outcomes_before);
        Ok(Rates {
            offered,
            served: offered - rate(refused - refused_before),
        })
    }

    fn start_teller(&mut self) -> Result {
        self.tellers_started += 1;
        let seed = self.tellers_started.to_string();
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["teller", &seed])
            .args((self.rate > 0).then(|| self.rate.to_string()))
            .env("POSTGRES_URL", self.servers.postgres.url())
            .env("MYSQL_URL", self.servers.mysql.url())
            .env_remove("STORE_SERVERS")
            .envs(self.store.iter().map(|servers| ("STORE_SERVERS", servers)));
        let teller = Teller::spawn(&mut command, seed, self.journal.clone())?;
        self.tellers.push(teller);
        Ok(())
    }

    /// Stops a teller while it has prepared branches. Returns these, and the time of the stop.
    async fn stop_within_commit(&self, teller: &Teller) -> Result<(Prepared, Instant)> {
        let label = format!("process {} ", teller.id());
        loop {
            let mut seats = self.auditor.manager.status().await.seats;
            seats.retain(|seat| {
                seat.holder
                    .as_ref()
                    .is_some_and(|holder| holder.starts_with(&label))
            });
            let seats = Vec::from_iter(seats.iter().map(|seat| format!("{:x}", seat.number)));
            teller.signal(Signal::STOP)?;
            let stopped = Instant::now();
            let mut prepared = Prepared::list(&self.servers).await?;
            // A branch is named `synod-LOG-SEAT-...`.
            prepared.branches.retain(|name| {
                seats
                    .iter()
                    .any(|seat| name.split('-').nth(2) == Some(seat))
            });
            // The servers still execute the requests that the teller has sent.
            for _ in 0..3 {
                prepared.poll().await?;
            }
            if !prepared.branches.is_empty() {
                return Ok((prepared, stopped));
            }
            teller.signal(Signal::CONT)?;
        }
    }

    /// Checks that the branches which are prepared now end in time.
    async fn recover(&self, fault: &str) -> Result {
        let now = Instant::now();
        let prepared = Prepared::list(&self.servers).await?;
        self.await_recovery(fault, prepared, now).await
    }

    async fn await_recovery(&self, fault: &str, prepared: Prepared, since: Instant) -> Result {
        let count = prepared.branches.len();
        let limit = RECOVERY_TIME + self.options.slack;
        let result = limited(prepared.await_recovery(since, limit)).await;
        result.map_err(|error| format!("{fault}: {error}"))?;
        let time = since.elapsed();
        Ok(writeln!(
            stdout(),
            "{fault}: {count} prepared branches have ended after {time:.1?}"
        )?)
    }

    /// Adds up the accounts, and then waits until the tellers are busy again.
    async fn audit(&mut self) -> Result {
        self.audits += 1;
        limited(checks::total(&self.auditor)).await?;
        limited(self.await_commits()).await
    }

    /// Waits until each teller has made further commits.
    async fn await_commits(&self) -> Result {
        let before: Result<Vec<_>> = self.tellers.iter().map(Teller::commits).collect();
        for (teller, before) in self.tellers.iter().zip(before?) {
            while teller.commits()? < before + 10 {
                sleep(Duration::from_millis(10)).await;
            }
        }
        Ok(())
    }

    async fn close_books(&self) -> Result {
        let Self {
            servers,
            auditor,
            journal,
            audits,
            ..
        } = self;
        checks::total(auditor).await?;
        let violations = checks::books(servers, auditor, journal).await?;
        if violations != Violations::default() {
            return Err(format!("the books are wrong: {violations:?}").into());
        }
        checks::incidents(auditor).await?;
        let [outcomes, refused, committed] = {
            let reports = journal.lock();
            [
                reports.outcomes.len(),
                reports.refused,
                reports.messages.len(),
            ]
        };
        writeln!(
            stdout(),
            "outcomes={outcomes} refused={refused} committed={committed} audits={audits} total={TOTAL} violations=0 incidents=0"
        )?;
        checks::plant_faults(servers, auditor, journal).await
    }
}

async fn limited<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(TIME_LIMIT, step)
        .await
        .map_err(|_| format!("a step has not ended within {TIME_LIMIT:?}"))?
}

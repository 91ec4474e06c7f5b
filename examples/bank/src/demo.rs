//! Two tellers on temporary servers. Each is killed or stopped in turn, while an auditor adds up the accounts.

use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use core::cell::RefCell;
use core::time::Duration;
use std::io::{Write as _, stdout};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use synod_commit::xa::{Answer, Outcome};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use crate::Result;
use crate::bank::Bank;
use crate::servers::Servers;
use crate::store::{Cluster, NODES};
use crate::teller::ACCOUNTS;

const TOTAL: i64 = 2 * 1000 * ACCOUNTS as i64;
const TIME_LIMIT: Duration = Duration::from_secs(90);

struct Demo {
    servers: Servers,
    /// The cluster that has the log, unless PostgreSQL has it.
    store: Option<Cluster>,
    auditor: Bank,
    audits: u64,
    tellers_started: u64,
    /// The outcome that a teller has printed for each transfer.
    reports: Rc<RefCell<BTreeMap<String, String>>>,
}

pub(crate) async fn run(rounds: u64, store: Option<Cluster>) -> Result {
    let servers = Servers::start(ACCOUNTS).await?;
    let addresses = store.as_ref().map(Cluster::servers);
    let auditor = Bank::open(
        &servers.postgres.url(),
        &servers.mariadb.url(),
        addresses.as_deref(),
    )
    .await?;
    let mut demo = Demo {
        servers,
        store,
        auditor,
        audits: 0,
        tellers_started: 0,
        reports: Rc::default(),
    };
    let mut tellers = [demo.start_teller()?, demo.start_teller()?];
    demo.audit("started PostgreSQL, MariaDB and two tellers")
        .await?;
    for _ in 0..rounds {
        tellers[0].kill().await?;
        tellers[0] = demo.start_teller()?;
        demo.audit("killed a teller").await?;

        signal(&tellers[1], Signal::STOP)?;
        sleep(Duration::from_secs(2)).await;
        signal(&tellers[1], Signal::CONT)?;
        demo.audit("stopped a teller for two leases").await?;

        demo.servers.postgres.kill()?;
        demo.servers.postgres.restart(&[])?;
        demo.audit("killed PostgreSQL").await?;

        demo.servers.mariadb.kill()?;
        demo.servers.mariadb.restart(&[])?;
        demo.audit("killed MariaDB").await?;

        if let Some(mut store) = demo.store.take() {
            // One of them is the leader.
            for node in 0..NODES {
                store.kill(node).await?;
                demo.audit(&format!("killed node {} of the store", node + 1))
                    .await?;
                store.restart(node)?;
            }
            demo.store = Some(store);
        }
    }
    for teller in &mut tellers {
        teller.kill().await?;
    }
    limited(demo.compare_reports()).await
}

impl Demo {
    fn start_teller(&mut self) -> Result<Child> {
        self.tellers_started += 1;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["teller", &self.tellers_started.to_string()])
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        let mut teller = command
            .env("POSTGRES_URL", self.servers.postgres.url())
            .env("MARIADB_URL", self.servers.mariadb.url())
            .env_remove("STORE_SERVERS")
            .envs(
                self.store
                    .iter()
                    .map(|store| ("STORE_SERVERS", store.servers())),
            )
            .spawn()?;
        let (mut lines, reports) = (
            BufReader::new(teller.stdout.take().expect("the output is piped")).lines(),
            Rc::clone(&self.reports),
        );
        tokio::task::spawn_local(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                reports.borrow_mut().extend(
                    line.split_once(' ')
                        .map(|(name, outcome)| (name.into(), outcome.into())),
                );
            }
        });
        Ok(teller)
    }

    /// Adds up the accounts, and then waits until the tellers are busy again.
    async fn audit(&mut self, fault: &str) -> Result {
        let began = Instant::now();
        let total = limited(self.total()).await?;
        writeln!(
            stdout(),
            "{fault}: the total is {total}, and all accounts were free after {:.1?}",
            began.elapsed()
        )?;
        let wanted = self.committed() + 50;
        limited(async {
            while self.committed() < wanted {
                sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        })
        .await
    }

    async fn total(&mut self) -> Result<i64> {
        self.audits += 1;
        loop {
            // Only a commit shows that the locks were held until the end.
            match self.auditor.total().await {
                Outcome::Committed(TOTAL) => return Ok(TOTAL),
                Outcome::Committed(total) => {
                    return Err(format!("the total is {total}, and must be {TOTAL}").into());
                }
                Outcome::RolledBack(_) | Outcome::InDoubt(_) => {
                    sleep(Duration::from_millis(50)).await
                }
            }
        }
    }

    fn committed(&self) -> usize {
        self.reports
            .borrow()
            .values()
            .filter(|outcome| *outcome == "committed")
            .count()
    }

    /// Checks that both databases have the same transfers, and that each outcome that a teller has printed is true.
    async fn compare_reports(&mut self) -> Result {
        let total = self.total().await?;
        let [checking, savings] = self.servers.transfers().await?;
        let (mut rolled_back, mut in_doubt, mut wrong) = (0, 0, 0);
        for (name, outcome) in self.reports.take() {
            let answer = match &*outcome {
                "committed" => Answer::Committed,
                "rolled-back" => Answer::RolledBack,
                id => {
                    in_doubt += 1;
                    self.auditor.manager.ask(id.parse()?).await?
                }
            };
            rolled_back += u64::from(answer == Answer::RolledBack);
            wrong += u64::from(
                answer
                    != if checking.contains(&name) {
                        Answer::Committed
                    } else {
                        Answer::RolledBack
                    },
            );
        }
        let (committed, halves, audits) = (
            checking.len(),
            checking.symmetric_difference(&savings).count(),
            self.audits,
        );
        writeln!(
            stdout(),
            "committed={committed} rolled_back={rolled_back} in_doubt={in_doubt} audits={audits} total={total} halves={halves} wrong={wrong}"
        )?;
        if halves > 0 || wrong > 0 {
            return Err("a transfer was not atomic, or not as reported".into());
        }
        Ok(())
    }
}

fn signal(process: &Child, signal: Signal) -> Result {
    let pid = process
        .id()
        .and_then(|id| Pid::from_raw(id.try_into().ok()?));
    Ok(kill_process(pid.ok_or("a teller has ended")?, signal)?)
}

async fn limited<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(TIME_LIMIT, step)
        .await
        .map_err(|_| format!("a step has not ended within {TIME_LIMIT:?}"))?
}

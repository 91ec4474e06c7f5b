//! The demonstration: five processes, three faults, and users who must not notice them.

mod users;

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use axum::BoxError;
use axum::http::Request;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::http;
use users::Traffic;

/// The pause is long enough for gossip to notice it, and ends within the grace period.
const PAUSE: Duration = Duration::from_secs(3);
const GRACE_SECONDS: &str = "6";

/// The running nodes. Dropping them kills them, and deletes their data.
struct Nodes {
    running: Vec<Node>,
    directory: TempDir,
}

struct Node {
    name: String,
    http: String,
    gossip: String,
    process: Child,
}

pub(crate) async fn run(stay: bool) -> Result<(), BoxError> {
    let mut nodes = Nodes {
        running: Vec::new(),
        directory: TempDir::with_prefix("synod-sessions-")?,
    };
    for number in 1..=5 {
        nodes.start(number)?;
    }
    nodes.settle().await?;
    // The load balancer is not told of the faults.
    let traffic = Traffic::start(nodes.running.iter().map(|node| node.http.clone()).collect());
    sleep(Duration::from_secs(1)).await;

    println!("kill web-1; after a grace period the others copy its keys");
    drop(nodes.running.remove(0));
    nodes.settle().await?;

    println!("pause web-2 for {PAUSE:?}; it keeps its keys, and catches up");
    let paused = Pid::from_child(&nodes.running[0].process);
    kill_process(paused, Signal::STOP)?;
    sleep(PAUSE).await;
    kill_process(paused, Signal::CONT)?;
    nodes.settle().await?;

    println!("add web-6; it takes over a share of the keys");
    nodes.start(6)?;
    nodes.settle().await?;

    let tally = traffic.finish().await;
    println!("\n{tally}");
    if !tally.is_clean() {
        return Err(nodes.explain("users have noticed the faults"));
    }
    if stay {
        println!("The nodes run until Ctrl-C.");
        std::future::pending::<()>().await;
    }
    Ok(())
}

impl Nodes {
    fn start(&mut self, number: usize) -> Result<(), BoxError> {
        let name = format!("web-{number}");
        let log = self.directory.path().join("log");
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["node", "--name", &name, "--port", "0"])
            .args(["--expect", "5", "--grace", GRACE_SECONDS, "--data"])
            .arg(self.directory.path().join(&name))
            .stdout(Stdio::piped())
            .stderr(File::options().create(true).append(true).open(log)?);
        if let Some(seed) = self.running.last() {
            command.args(["--seeds", &seed.gossip]);
        }
        let mut process = command.spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.take().ok_or("no pipe")?).read_line(&mut line)?;
        let ["http", http, "gossip", gossip] = Vec::from_iter(line.split_whitespace())[..] else {
            return Err(self.explain(&format!("{name} has not started")));
        };
        println!("  {name}  http://{http}/  process {}", process.id());
        self.running.push(Node {
            name,
            http: http.into(),
            gossip: gossip.into(),
            process,
        });
        Ok(())
    }

    /// Waits until each node has exactly the running nodes in its layout, and moves no data.
    async fn settle(&self) -> Result<(), BoxError> {
        let start = Instant::now();
        let settled = format!("settled with {} members", self.running.len());
        for node in &self.running {
            while node.health().await.trim() != settled {
                if start.elapsed() > Duration::from_secs(60) {
                    return Err(self.explain(&format!("{} has not {settled}", node.name)));
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
        println!("  {settled} after {:.1?}", start.elapsed());
        Ok(())
    }

    fn explain(&self, error: &str) -> BoxError {
        let log = std::fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
        format!("{error}; the nodes have logged:\n{log}").into()
    }
}

impl Node {
    async fn health(&self) -> String {
        let request = Request::get("/health").body("".into());
        let request = request.expect("the path is valid");
        let response = http::send(&self.http, request, Duration::from_secs(1)).await;
        response.map(|it| it.into_body()).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The process may have ended by itself.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

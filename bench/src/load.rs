//! The load generator: each worker sends a request when its last one was answered.

use std::cell::RefCell;
use std::ops::Range;
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;

use crate::{Metric, Result, own_cpu, percentile};

/// The median latency.
pub const P50: Metric = Metric::lower("p50, ms");
/// The latency that 99 % of the requests stay below.
pub const P99: Metric = Metric::lower("p99, ms");
/// The CPU time of all nodes for one request.
pub const SERVERS: Metric = Metric::lower("servers, µs");
/// The CPU time of this process for one request.
pub const CLIENT: Metric = Metric::lower("client, µs");

/// A pass fails after this time without any answer.
const STALL: Duration = Duration::from_secs(60);

/// The end of a pass. A request that has begun is always awaited.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// No request begins after this time.
    Elapsed(Duration),
    /// Each worker sends this many requests.
    Rounds(usize),
}

/// The result of a load.
#[derive(Debug)]
pub struct Pass {
    /// The start and the end of each request, in the order of the ends.
    pub requests: Vec<Range<Duration>>,
    /// The time until the last answer.
    pub elapsed: Duration,
    /// The CPU seconds of this process.
    pub own_cpu: f64,
}

/// Calls `request` with the number of a worker and that of its round, and stops at the first error.
pub async fn run(
    workers: usize,
    until: Until,
    request: impl AsyncFn(usize, usize) -> Result,
) -> Result<Pass> {
    let requests = RefCell::new(Vec::new());
    let cpu_before = own_cpu();
    let start = Instant::now();

    let work = async |worker| {
        for round in 0.. {
            let sent = start.elapsed();
            match until {
                Until::Elapsed(end) if sent >= end => break,
                Until::Rounds(end) if round >= end => break,
                Until::Elapsed(_) | Until::Rounds(_) => request(worker, round).await?,
            }
            requests.borrow_mut().push(sent..start.elapsed());
        }
        Result::Ok(())
    };
    let stall = async {
        let mut answered = None;
        while answered.replace(requests.borrow().len()) != answered {
            tokio::time::sleep(STALL).await;
        }
    };

    let all = FuturesUnordered::from_iter((0..workers).map(work)).try_collect::<()>();
    tokio::select! {
        // With tokio's budget, a task with many workers would poll most of them in vain.
        result = tokio::task::unconstrained(all) => result?,
        () = stall => return Err(format!("no request was answered for {STALL:?}").into()),
    }
    Ok(Pass {
        requests: requests.take(),
        elapsed: start.elapsed(),
        own_cpu: own_cpu() - cpu_before,
    })
}

impl Pass {
    /// Returns the requests a second.
    pub fn rate(&self) -> f64 {
        self.requests.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// Returns a percentile of the latencies.
    pub fn latency_ms(&self, percent: usize) -> f64 {
        percentile_ms(self.requests.iter().map(|it| it.end - it.start), percent)
    }

    /// Returns the share of one request in a time, in µs.
    pub fn micros_each(&self, seconds: f64) -> f64 {
        seconds * 1e6 / self.requests.len() as f64
    }
}

/// Returns a percentile of some times, in milliseconds.
pub fn percentile_ms(times: impl IntoIterator<Item = Duration>, percent: usize) -> f64 {
    percentile(times.into_iter().map(|time| time.as_secs_f64()), percent) * 1e3
}

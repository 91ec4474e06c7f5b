//! Throughput and latency.

use synod_bench::{Bench, Metric, Recorder, Result};
use synod_bench_servers::load::{CLIENT, P50, P99, SERVERS};

use crate::options::Options;
use crate::side::{Side, Work, note};

pub async fn writes(bench: &Bench, options: &Options, sides: &[&Side]) -> Result {
    const RATE: Metric = Metric::higher("writes/s");
    let table = bench.table("writes", "Durable writes").curve(RATE, P99);
    let text = "All but Redis have three nodes, and the client has one connection.";
    let table = table.note(note(text, sides));
    fill(bench, options, sides, table, RATE, 0, &[1]).await
}

pub async fn reads(bench: &Bench, options: &Options, sides: &[&Side]) -> Result {
    const RATE: Metric = Metric::higher("reads/s");
    let table = bench.table("reads", "Reads on the leader").curve(RATE, P99);
    let table = table.note(note("ZooKeeper and Redis ask no quorum.", sides));
    fill(bench, options, sides, table, RATE, 100, &[1]).await
}

pub async fn keeper(bench: &Bench, options: &Options, sides: &[&Side]) -> Result {
    const RATE: Metric = Metric::higher("requests/s");
    let tables = [("keeper-writes", 0), ("keeper-reads", 90)];
    for &(id, reads) in &tables[..bench.pick(2, 1)] {
        let title = format!("Clients of ZooKeeper, {reads} % reads");
        let note = note("Requests are on one session, or on many.", sides);
        let table = bench.table(id, title).note(note);
        fill(bench, options, sides, table, RATE, reads, &options.sessions).await?;
    }
    Ok(())
}

async fn fill(
    bench: &Bench,
    options: &Options,
    sides: &[&Side],
    table: Recorder<'_>,
    rate: Metric,
    reads: u8,
    session_limits: &[usize],
) -> Result {
    // Writes vary most, by snapshots and rewrites of logs.
    let millis = if reads == 0 { 800 } else { 400 };
    let mut works = Vec::new();
    for in_flight in options.in_flight(&[1, 64, 1000])? {
        works.extend(session_limits.iter().map(|&sessions| Work {
            read_percent: reads,
            in_flight,
            sessions: sessions.min(in_flight),
            duration: options.duration(bench.pick(millis, 300)),
        }));
    }
    works.dedup();

    for work in works {
        let case = match work.sessions {
            1 => format!("{} in flight", work.in_flight),
            sessions => format!("{} in flight on {sessions}", work.in_flight),
        };
        for turn in table.turns(case, sides, bench.passes(3, 2)) {
            let side = sides[turn.index];
            let (pass, servers_cpu) = side.cluster.explain(side.pass(work).await)?;
            turn.record([
                (rate.clone(), pass.rate()),
                (P50, pass.latency_ms(50)),
                (P99, pass.latency_ms(99)),
                (SERVERS, pass.micros_each(servers_cpu)),
                (CLIENT, pass.micros_each(pass.own_cpu)),
                (Metric::lower("MiB"), side.cluster.usage()?.resident_mib),
            ]);
        }
    }
    Ok(())
}

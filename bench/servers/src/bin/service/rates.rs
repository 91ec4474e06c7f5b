//! Throughput and latency.

use synod_bench::load::{CLIENT, P50, P99, SERVERS};
use synod_bench::{Bench, Metric, Recorder, Result, Turn};
use synod_bench_servers::System::*;

use crate::options::Options;
use crate::side::{KEY_BYTES, Side, VALUE_BYTES, Work, note};

pub const WRITES: Metric = Metric::higher("writes/s");

/// The most data of a variant, unless it needs more keys for its requests in flight.
const DATA_BYTES: usize = 16 << 20;

pub async fn writes(bench: &Bench, options: &Options, sides: &[&Side]) -> Result {
    let table = bench.table("writes", "Durable writes").curve(WRITES, P99);
    let text = "All but Redis have three nodes, and the client has one connection.";
    let table = table.note(note(text, sides));
    fill(bench, options, sides, table, WRITES, 0, &[1]).await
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
        let mut sides = sides.to_vec();
        sides.retain(|side| reads == 0 || !side.is_bare());
        let sides = &sides;

        let title = format!("Clients of ZooKeeper, {reads} % reads");
        let note = note("Requests are on one session, or on many.", sides);
        let table = bench.table(id, title).note(note);
        fill(bench, options, sides, table, RATE, reads, &options.sessions).await?;
    }
    Ok(())
}

pub async fn variants(bench: &Bench, options: &Options) -> Result {
    let table = bench.table("variants", "Durable writes in other settings");
    let text = "synod-typed is a map on synod::Server and tokio's default runtime.";
    let table = table.note(Etcd.version() + text);
    let counts = options.in_flight(&[1, 64])?;

    for (name, family, system, value_bytes) in [
        ("default", Synod, Synod, VALUE_BYTES),
        ("five nodes", Synod, FiveSynod, VALUE_BYTES),
        ("4 KiB", Synod, Synod, 4 << 10),
        ("256 KiB", Synod, Synod, 256 << 10),
        ("TLS", Synod, SynodTls, VALUE_BYTES),
        ("serde types", Typed, Typed, VALUE_BYTES),
        ("syncs of 2 ms", Typed, TypedSlowDisk, VALUE_BYTES),
    ] {
        let most_keys = counts
            .iter()
            .fold(DATA_BYTES / value_bytes, |a, &b| a.max(b));
        let keys = options.keys.unwrap_or(Options::KEYS).min(most_keys);
        let mut sides = Vec::new();
        for build in options.builds(system).filter(|_| options.includes(family)) {
            sides.push(Side::start(system, build, options, keys, value_bytes).await?);
        }
        for (family, peer) in [(Etcd, Etcd), (Bare, BareOf(KEY_BYTES + value_bytes))] {
            if value_bytes > VALUE_BYTES && options.includes(family) && peer.is_installed(bench) {
                sides.push(Side::start(peer, None, options, keys, value_bytes).await?);
            }
        }

        for &in_flight in &counts {
            let work = Work {
                read_percent: 0,
                in_flight,
                sessions: 1,
                duration: options.duration(bench.pick(500, 300)),
            };
            let case = format!("{name}, {in_flight} in flight");
            for turn in table.turns(case, &sides, bench.passes(3, 2)) {
                measure(&sides[turn.index], work, WRITES, &turn).await?;
            }
        }
    }
    Ok(())
}

pub async fn distant(bench: &Bench, options: &Options) -> Result {
    let table = bench.table("distant", "Durable writes on five sites, 20 ms apart");
    let table = table.note("Raft keeps five copies, and N/W/R three.");
    let keys = options.keys.unwrap_or(Options::KEYS);
    let mut sides = Vec::new();
    for (family, system) in [(Synod, DistantSynod), (Nwr, DistantNwr)] {
        if options.includes(family) {
            sides.push(Side::start(system, None, options, keys, VALUE_BYTES).await?);
        }
    }

    for (name, sites) in [("all sites", 5), ("leader's site", 1)] {
        sides.iter_mut().for_each(|side| side.client_sites = sites);
        for in_flight in options.in_flight(&[1, 64, 1000])? {
            let work = Work {
                read_percent: 0,
                in_flight,
                sessions: 1,
                duration: options.duration(bench.pick(1700, 500)),
            };
            let case = format!("{name}, {in_flight} in flight");
            for turn in table.turns(case, &sides, bench.passes(3, 2)) {
                measure(&sides[turn.index], work, WRITES, &turn).await?;
            }
        }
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
            measure(sides[turn.index], work, rate.clone(), &turn).await?;
        }
    }
    Ok(())
}

pub async fn measure(side: &Side, work: Work, rate: Metric, turn: &Turn<'_>) -> Result {
    let (pass, [before, after]) = side.cluster.explain(side.pass(work).await)?;
    let [p50, p99] = [50, 99].map(|percent| pass.latency_ms(percent));
    let cpu = after.cpu_seconds - before.cpu_seconds;
    let switches = (after.switches - before.switches) / pass.requests.len() as f64;
    turn.record([
        (rate, pass.rate()),
        (P50, p50),
        (P99, p99),
        (Metric::lower("p99 ÷ p50"), p99 / p50),
        (SERVERS, pass.micros_each(cpu)),
        (CLIENT, pass.micros_each(pass.own_cpu)),
        (Metric::lower("switches"), switches),
        (Metric::lower("MiB"), after.resident_mib),
    ]);
    Ok(())
}

//! The memory of many keys, and the cost of many idle sessions.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::{Resource, getrlimit};
use synod_bench::load::{self, Until};
use synod_bench::{Bench, Metric, Result, Turn};
use synod_bench_servers::Cluster;
use synod_bench_servers::System::Synod;
use synod_zookeeper::wire::Request;

use crate::options::Options;
use crate::session::{Session, TIMEOUT};
use crate::side::{KEY_BYTES, Side, VALUE_BYTES, note};

const MIB: Metric = Metric::lower("MiB");

/// Measures the nodes of synod-kv while the data stays and the log grows.
pub async fn memory(bench: &Bench, options: &Options) -> Result {
    let keys = options.keys.unwrap_or(1_000_000);
    let data = (keys * (KEY_BYTES + VALUE_BYTES)) as f64 / f64::from(1 << 20);
    let table = bench.table("memory", "The memory of a node of synod-kv");
    let table = table.note(format!(
        "{keys} keys with values have {data:.0} MiB. The range is over the nodes."
    ));
    eprintln!("writing {keys} keys");
    let side = Side::start(Synod, None, options, keys, VALUE_BYTES).await?;
    let record = |case: &str| {
        (0..3).try_for_each(|node| {
            let usage = side.cluster.usage_of(node)?;
            let figures = [
                (MIB, usage.resident_mib),
                (Metric::lower("÷ data"), usage.resident_mib / data),
                (Metric::lower("peak ÷ data"), usage.peak_mib / data),
            ];
            table.record(case, &side, figures);
            Result::Ok(())
        })
    };

    record(&format!("after {keys} writes"))?;
    for pass in 2..=bench.passes(2, 2) {
        side.each_key(side.connect().await?, Side::write).await?;
        record(&format!("after {} writes", pass * keys))?;
    }

    side.cluster.restart(&[0, 1, 2]).await?;
    side.each_key(side.connect().await?, Side::read).await?;
    record("after a kill of all nodes")
}

pub async fn idle(bench: &Bench, sides: &[&Side]) -> Result {
    let count = bench.pick(10_000, 1000);
    let files = count as u64 + 100;
    if getrlimit(Resource::Nofile).current.unwrap_or(files) < files {
        bench.leave_out("idle sessions", format!("raise `ulimit -n` to {files}"));
        return Ok(());
    }

    let table = bench.table("idle", "Idle sessions of ZooKeeper's clients");
    let table = table.note(note("CPU time is that of all three nodes.", sides));
    for turn in table.turns(format!("{count} sessions"), sides, bench.passes(1, 1)) {
        let cluster = &sides[turn.index].cluster;
        cluster.explain(ping(cluster, count, &turn).await)?;
    }
    Ok(())
}

async fn ping(cluster: &Cluster, count: usize, turn: &Turn<'_>) -> Result {
    let empty = cluster.usage()?;
    let sessions = Session::open_many(cluster, count).await?;
    // The Java client pings after a third of its time-out. The sessions spread over that interval.
    let ping = async |session: usize, _| {
        tokio::time::sleep(TIMEOUT / 3 * session as u32 / count as u32).await;
        sessions[session].call(Request::Ping).await.map(drop)
    };

    // In the first interval, a JVM compiles the path of pings and collects the handshakes.
    load::run(count, Until::Rounds(1), &ping).await?;
    let before = cluster.usage()?;
    let pass = load::run(count, Until::Rounds(1), &ping).await?;
    let after = cluster.usage()?;

    let cores = (after.cpu_seconds - before.cpu_seconds) / pass.elapsed.as_secs_f64();
    turn.record([
        (Metric::lower("% of a core"), cores * 100.0),
        (MIB, after.resident_mib),
        (Metric::lower("MiB without them"), empty.resident_mib),
    ]);
    let sessions = stream::iter(sessions).map(Ok);
    sessions.try_for_each_concurrent(1000, Session::close).await
}

//! Writes while the nodes save and compare a large typed state.

use synod_bench::load::P50;
use synod_bench::{Bench, Metric, Result};
use synod_bench_servers::System::Typed;

use crate::options::Options;
use crate::side::{KEY_BYTES, Side, Work};

const PAIR_BYTES: usize = 2 << 10;

pub async fn run(bench: &Bench, options: &Options) -> Result {
    let keys = options.keys.unwrap_or(128_000);
    let mib = (keys * PAIR_BYTES) >> 20;
    let table = bench.table(
        "freezes",
        "Writes while a large typed state is saved and compared",
    );
    let table = table.note(format!(
        "{keys} keys with values have {mib} MiB. A node saves them after as many bytes of \
         commands, and the nodes compare them about once a minute."
    ));

    // One cluster at a time, because a cluster without load still saves and compares.
    for build in options.builds(Typed) {
        eprintln!("writing {keys} keys");
        let side = Side::start(Typed, build, options, keys, PAIR_BYTES - KEY_BYTES).await?;
        for in_flight in options.in_flight(&[8])? {
            let work = Work {
                read_percent: 0,
                in_flight,
                sessions: 1,
                duration: options.duration(75_000),
            };
            let (pass, _) = side.cluster.explain(side.pass(work).await)?;
            let times = pass.requests.iter().map(|it| it.end - it.start);
            let slow = times.filter(|it| it.as_millis() >= 50).count();
            let figures = [
                (Metric::higher("writes/s"), pass.rate()),
                (P50, pass.latency_ms(50)),
                (Metric::lower("longest write, ms"), pass.latency_ms(100)),
                (Metric::lower("writes over 50 ms"), slow as f64),
            ];
            table.record(format!("{in_flight} in flight"), &side, figures);
        }
    }
    Ok(())
}

//! Writes while a node is killed or hangs.

use std::cell::Cell;
use std::time::Duration;

use synod_bench::load::{self, Pass, Until};
use synod_bench::{Bench, Metric, Result, Turn};
use synod_bench_servers::System::{Keeper, Nwr, Synod, SynodPaxos, SynodZab, ZooKeeper};
use tokio::time::{sleep, timeout};

use crate::client::{Client, WrongVersion};
use crate::options::Options;
use crate::session::RETRY;
use crate::side::{Side, note};

const NOTE: &str = "A kill closes connections, on which synod and ZooKeeper act. etcd waits for its \
    time-out, as all do if a machine is lost. etcd-tuned has the time-outs of synod-kv.";

/// The load before the kill.
const LEAD: Duration = Duration::from_millis(250);

/// The distance between the points of a timeline.
const STEP: Duration = Duration::from_millis(25);

/// The shortest wait before a client of etcd repeats a write.
const ATTEMPT: Duration = Duration::from_millis(50);

/// The node that fails. The leader of N/W/R is the client's coordinator.
#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Leader,
    /// The client is connected to a follower, and not to the leader.
    LeaderViaFollower,
    Follower,
    /// The leader is stopped, and keeps its connections.
    HungLeader,
}

pub async fn run(bench: &Bench, options: &Options, sides: &[&Side]) -> Result {
    let table = bench.table("failover", "Writes while a node is killed or hangs");
    let table = table.note(note(NOTE, sides));
    let faults = [
        ("leader", Fault::Leader),
        ("leader via follower", Fault::LeaderViaFollower),
        ("follower", Fault::Follower),
        ("hung leader", Fault::HungLeader),
    ];

    for &(name, fault) in &faults[..bench.pick(4, 1)] {
        let mut sides = sides.to_vec();
        sides.retain(|side| match fault {
            Fault::Leader => true,
            Fault::LeaderViaFollower => matches!(side.cluster.system, Keeper | ZooKeeper),
            Fault::Follower => matches!(side.cluster.system, Synod | Nwr),
            Fault::HungLeader => matches!(side.cluster.system, Synod | SynodPaxos | SynodZab),
        });
        // A pass awaits its writes, so only a timeline must be longer than an election.
        let duration = options.duration(if fault == Fault::Leader { 1700 } else { 300 });
        for in_flight in options.in_flight(&[64])? {
            let case = format!("{name}, {in_flight} in flight");
            for turn in table.turns(case, &sides, bench.passes(3, 2)) {
                let side = sides[turn.index];
                let result = measure(side, fault, in_flight, duration, &turn).await;
                side.cluster.explain(result)?;
            }
        }
    }
    Ok(())
}

async fn measure(
    side: &Side,
    fault: Fault,
    in_flight: usize,
    duration: Duration,
    turn: &Turn<'_>,
) -> Result {
    let cluster = &side.cluster;
    let leader = cluster.leader().await?;
    let follower = (leader + 1 + turn.pass % 2) % 3;
    let (victim, entry) = match fault {
        Fault::Leader | Fault::HungLeader => (leader, leader),
        Fault::LeaderViaFollower => (leader, follower),
        Fault::Follower => (follower, leader),
    };
    let client = Client::connect(cluster, entry, &[victim + 1, victim + 2]).await?;

    let write = |worker, round| side.write(&client, side.key_of(worker, in_flight, round));
    load::run(in_flight, Until::Rounds(1), &write).await?;
    let calm = load::run(in_flight, Until::Elapsed(LEAD), &write).await?;

    // A follower of etcd forwards writes to the dead leader, and then waits for 7 s.
    let attempt = ATTEMPT.max(Duration::from_secs_f64(3e-3 * calm.latency_ms(50)));
    let repeated = Cell::new(0.0);
    let persist = async |worker, round| loop {
        let write = write(worker, round);
        let result = match client {
            Client::Etcd(..) => timeout(attempt, write).await,
            Client::ZooKeeper(_) => Ok(write.await),
            // The other clients repeat writes themselves, so no write may fail.
            _ => return write.await,
        };
        match result {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) if error.is::<WrongVersion>() => return Err(error),
            Ok(Err(_)) | Err(_) => sleep(RETRY).await,
        }
        repeated.update(|count| count + 1.0);
    };
    let kill = async {
        sleep(LEAD).await;
        match fault {
            Fault::HungLeader => cluster.hang(victim),
            Fault::Leader | Fault::LeaderViaFollower | Fault::Follower => cluster.kill(victim),
        }
    };
    let load = load::run(in_flight, Until::Elapsed(LEAD + duration), persist);
    let (pass, ()) = tokio::try_join!(load, kill)?;

    // The survivors alone must have every acknowledged write.
    side.each_key(client, Side::read).await?;
    turn.record([
        (Metric::lower("longest write, ms"), pass.latency_ms(100)),
        (Metric::lower("without a fault, ms"), calm.latency_ms(100)),
        (Metric::lower("failed attempts"), repeated.get()),
    ]);
    if fault == Fault::Leader {
        turn.timeline(timeline(&pass));
    }

    cluster.restart(&[victim]).await?;
    side.warm_up(Duration::from_secs(2)).await
}

/// Returns the middle of each whole step in milliseconds since the kill, and the rate in that step.
fn timeline(pass: &Pass) -> impl Iterator<Item = (f64, f64)> {
    let answered = |step| pass.requests.partition_point(|it| it.end < STEP * step) as f64;
    (0..pass.elapsed.div_duration_f64(STEP) as u32).map(move |step| {
        let middle = (STEP * step + STEP / 2).as_micros() as f64 - LEAD.as_micros() as f64;
        let rate = (answered(step + 1) - answered(step)) / STEP.as_secs_f64();
        (middle / 1e3, rate)
    })
}

//! The clients of a server. All but the visitors live as long as the run.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{FutureExt as _, StreamExt as _, stream};
use synod::id::{Segments, TokioClock};
use synod::limit::Quota;
use synod::limit::distributed::{Distributed, Outage};
use synod::lock::Locks;
use synod::{LogIndex, NodeId, ReadLevel, RequestError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::changes;
use super::registers::{Registers, Windows, Written};
use super::run::{BALLAST_ROWS, Bug, Clients, ENDURANCE, Result, Run, ensure};
use super::state::{Command, ORDERED, Register, State, TIMER};
use crate::cables::{self, Cables, Fault};
use crate::trial::PATIENCE;

type Client = synod::Client<State>;

/// The register of the weaker reads.
pub(super) const LEVELS: &str = "levels";

/// Returns the clients of a cluster that has had no other ones from the entry `first` on.
pub(super) fn clients<'a>(run: &'a Run, windows: &'a Windows<'_>, first: LogIndex) -> Clients<'a> {
    let mut clients = Clients::from_iter([
        windows.judge(Hasty(run, connect(run))).boxed_local(),
        joined(run, windows).boxed_local(),
        visitors(run, windows).boxed_local(),
    ]);
    clients.extend(
        (1..=run.soak.replicas).map(|node| reads(run, windows, NodeId(node)).boxed_local()),
    );
    if !run.soak.tests_porcupine() {
        clients.extend([
            ordered(run).boxed_local(),
            weaker_reads(run).boxed_local(),
            watch(run).boxed_local(),
            feed(run, first).boxed_local(),
            changes::last_change(run, connect(run)).boxed_local(),
            changes::failed_calls(run, connect(run)).boxed_local(),
            fenced(run, "fenced commands of one holder").boxed_local(),
            fenced(run, "fenced commands of the other").boxed_local(),
            limits(run).boxed_local(),
            ids(run).boxed_local(),
            ballast_and_timers(run).boxed_local(),
        ]);
    }
    clients
}

/// Returns a client that waits out each outage.
pub(super) fn connect(run: &Run) -> Client {
    let client = run.client(1..=3).build();
    client.unwrap().with_timeout(ENDURANCE)
}

/// A client that gives up early, so that the histories have writes of unknown outcome.
struct Hasty<'a>(&'a Run, Client);

impl Registers for Hasty<'_> {
    async fn write(&self, key: &str, value: u64) -> Result<Written> {
        match self
            .1
            .with_timeout(PATIENCE)
            .submit(Command::Write(key.into(), value))
            .await
        {
            Ok(writes) => Ok(Written::Applied(writes?)),
            Err(RequestError::Unknown { .. }) => Ok(Written::Unknown),
            Err(RequestError::Unavailable { .. }) => Ok(Written::NoEffect),
            Err(error) => Err(format!("a write: {error}").into()),
        }
    }

    async fn read(&self, key: &str) -> Result<Option<Register>> {
        let level = match self.0.below(2) {
            _ if self.0.has(Bug::StaleReads) => ReadLevel::Stale,
            0 if self.0.soak.has_leases() => ReadLevel::Lease,
            _ => ReadLevel::Linearizable,
        };
        match self.1.with_timeout(PATIENCE).query_at(key, level).await {
            Ok(register) => Ok(Some(register)),
            Err(RequestError::Unavailable { .. }) => Ok(None),
            Err(error) => Err(format!("a read: {error}").into()),
        }
    }

    async fn remove(&self, key: &str) -> Result {
        self.1.submit(Command::Remove(key.into())).await??;
        Ok(())
    }
}

/// Sends several writes at once, which the client joins.
async fn joined(run: &Run, windows: &Windows<'_>) -> Result {
    let client = Hasty(run, connect(run));
    loop {
        try_join_all((0..4).map(|_| windows.write(&client, "writes"))).await?;
        run.pause(100).await;
    }
}

/// Lets clients come and go. Each is followed by one that crashes with an open session.
async fn visitors(run: &Run, windows: &Windows<'_>) -> Result {
    loop {
        let client = Hasty(run, connect(run));
        let mut watch = client.1.watch(ORDERED);
        watch.next().await.ok_or("a watch has ended")??;
        for _ in 0..=run.below(8) {
            windows.write(&client, "writes of visitors").await?;
            run.pause(200).await;
        }
        client.1.close().await;

        let cables = run
            .cables
            .as_ref()
            .map(|it| Cables::new(it.cluster.clone()));
        let builder = cables
            .as_ref()
            .map_or_else(|| run.client(1..=3), |it| it.client(1..=3));
        let crashes = async {
            let client: Client = builder.build().unwrap().with_timeout(PATIENCE);
            _ = client.submit(Command::Write("crashed".into(), 0)).await;
        };
        // The runtime or the network ends before the dropped client can close its session.
        if let Some(cables) = cables {
            crashes.await;
            cables.surround(cables::CLIENTS, 1..=3, Some(Fault::Cut));
        } else {
            tokio::task::spawn_blocking(|| crate::trial::runtime().block_on(crashes)).await?;
        }
        run.count("clients that came and went", 2);
    }
}

async fn reads(run: &Run, windows: &Windows<'_>, node: NodeId) -> Result {
    let builder = run.client([node.0]);
    let client = Hasty(run, builder.discover(false).build()?);
    loop {
        // The client joins reads that begin together.
        try_join_all((0..=run.below(2)).map(|_| windows.read(&client, node))).await?;
        run.pause(if run.soak.tests_porcupine() { 10 } else { 100 })
            .await;
    }
}

/// Sends one stream of commands through the whole run. Command N must be the N-th write.
async fn ordered(run: &Run) -> Result {
    let answered = run.activity("ordered commands");
    let commands = stream::iter(1..).then(async |number| {
        if number % 16 == 0 {
            run.pause(400).await;
        }
        Command::Write(ORDERED.into(), number)
    });
    let mut results = connect(run).submit_stream(commands).zip(stream::iter(1..));
    while let Some((result, number)) = results.next().await {
        let writes = result.map_err(|error| format!("ordered command {number}: {error}"))??;
        ensure!(
            writes == number,
            "not exactly once: command {number} was write {writes}"
        );
        answered();
    }
    Ok(())
}

/// Checks the promise of each weaker level, through another client than the writer.
async fn weaker_reads(run: &Run) -> Result {
    let answered = run.activity("weaker reads");
    let [writer, reader] = [connect(run), connect(run)];
    let bound = Duration::from_millis(200);
    let mut value = 0;
    loop {
        value += 1;
        writer
            .submit(Command::Write(LEVELS.into(), value))
            .await??;
        let (least, seen) = match value % 3 {
            0 => (0, reader.query_at(LEVELS, ReadLevel::Stale).await?),
            1 => (
                value,
                reader
                    .query_at(LEVELS, ReadLevel::Session(writer.token()))
                    .await?,
            ),
            _ => {
                sleep(bound).await;
                (value, reader.query_within(LEVELS, bound).await?)
            }
        };
        let is_right = seen.writes == seen.value && (least..=value).contains(&seen.value);
        ensure!(is_right, "a read after write {value} has seen {seen:?}");
        answered();
        run.pause(300).await;
    }
}

async fn watch(run: &Run) -> Result {
    let answered = run.activity("answers of a watch");
    let mut answers = connect(run).watch(ORDERED);
    let mut last = None;
    while let Some(answer) = answers.next().await {
        let value = Some(answer?.value);
        ensure!(value > last, "a watch went from {last:?} to {value:?}");
        last = value;
        answered();
    }
    Ok(())
}

/// Follows all commands: none is missing or repeated, tokens never fall, and each timer fires once
/// and no lease early.
async fn feed(run: &Run, first: LogIndex) -> Result {
    let answered = run.activity("commands in the feed");
    let fired = run.activity("timers and leases");
    let mut feed = connect(run).feed(first);
    let mut ordered = 0;
    let mut armed = BTreeSet::new();
    while let Some(applied) = feed.next().await {
        let applied = applied?;
        applied.response?;
        match applied.command {
            Command::Write(key, number) if key == ORDERED => {
                ordered += 1;
                ensure!(
                    number == ordered,
                    "the feed has {number} in place of {ordered}"
                );
            }
            Command::Fenced(token) => {
                let newest = run.token.replace(token);
                ensure!(
                    token >= newest,
                    "an old fence, {token}, has passed after {newest}"
                );
            }
            Command::Arm(number) => {
                armed.insert(number);
                let oldest = armed.first().unwrap();
                ensure!(number - oldest < 100, "timer {oldest} does not fire");
            }
            Command::Fire(number, due) => {
                ensure!(armed.remove(&number), "timer {number} has fired twice");
                let took = run.armed.borrow_mut().remove(&number).unwrap().elapsed();
                ensure!(
                    due.is_some() || took >= TIMER,
                    "lease {number} has ended early, after {took:?}"
                );
                fired();
            }
            _ => {}
        }
        answered();
    }
    Ok(())
}

/// Contends for a lock. A holder also tries the fence of its last grant, which must be refused.
async fn fenced(run: &Run, activity: &'static str) -> Result {
    let applied = run.activity(activity);
    let refused = run.activity("old fences refused");
    let client = connect(run);
    let locks = Locks::start(client.locks())?;
    let mut former = None;
    loop {
        run.pause(1000).await;
        let Ok(held) = locks.acquire("job", Duration::from_secs(3)).await else {
            continue;
        };
        let fence = held.fence();
        match client
            .submit_fenced(fence, Command::Fenced(fence.token().0))
            .await
        {
            Ok(_) => applied(),
            Err(RequestError::Fenced { .. }) => run.count("grants that expired", 1),
            Err(error) => return Err(error.into()),
        }
        if let Some(old) = former.replace(fence.clone()) {
            let command = Command::Fenced(old.token().0);
            let result = match run.has(Bug::Unfenced) {
                true => client.submit(command).await,
                false => client.submit_fenced(&old, command).await,
            };
            ensure!(
                matches!(result, Err(RequestError::Fenced { .. })),
                "an old fence got {result:?}"
            );
            refused();
        }
        run.pause(500).await;
        // If this fails, the grant expires.
        _ = held.release().await;
    }
}

/// Lets two limiters use up one key after the other. The servers must forget the old keys.
async fn limits(run: &Run) -> Result {
    let allowed = run.activity("grants of a limit");
    let limiter = |name| {
        let store = connect(run).limits();
        Distributed::new(
            name,
            store,
            Quota::per_minute(3),
            Outage::Refuse,
            TokioClock::new(),
        )?
        .timeout(PATIENCE)
    };
    let second = if run.has(Bug::SecondLimit) {
        "other"
    } else {
        "api"
    };
    let limiters = [limiter("api")?, limiter(second)?];
    loop {
        let key = run.unique().to_string();
        let since = Instant::now();
        let mut granted = 0;
        for limiter in limiters.iter().cycle().take(6) {
            if limiter.check(&key).await.is_ok() {
                granted += 1;
                allowed();
            }
            run.pause(300).await;
        }
        let time = since.elapsed();
        ensure!(
            granted <= 3 + (time.as_secs() + 2) / 20,
            "3 a minute has granted {granted} in {time:?}"
        );
    }
}

/// Draws ids from two generators, each of which is replaced now and then.
async fn ids(run: &Run) -> Result {
    let answered = run.activity("ids");
    let issued = &run.ids;
    let generate = async |name| -> Result {
        let segments = Segments::new(connect(run).store(), TokioClock::new()).min_size(4);
        while segments.start_at(name, 1).await.is_err() {
            run.pause(500).await;
        }
        loop {
            run.pause(500).await;
            let Ok((counter, refills)) = segments.take(name).await else {
                continue;
            };
            let _refills = JoinSet::from_iter([refills.run()]);
            for _ in 0..=run.below(40) {
                let id = u64::from(counter.next_within(ENDURANCE).await?);
                ensure!(
                    issued.borrow_mut().insert(id),
                    "the id {id} was issued twice"
                );
                // The memory of the clients must not grow either.
                if issued.borrow().len() > 50_000 {
                    issued.borrow_mut().pop_first();
                }
                answered();
                run.pause(300).await;
            }
        }
    };
    let second = if run.has(Bug::SecondCounter) {
        "other"
    } else {
        "ids"
    };
    futures::try_join!(generate("ids"), generate(second)).map(drop)
}

async fn ballast_and_timers(run: &Run) -> Result {
    let answered = run.activity("large writes");
    let client = connect(run);
    let bytes = Bytes::from(run.ballast());
    let mut timer = 0;
    loop {
        timer += 1;
        run.armed.borrow_mut().insert(timer, Instant::now());
        client.submit(Command::Arm(timer)).await??;
        for _ in 0..5 {
            client
                .submit(Command::Ballast(run.below(BALLAST_ROWS), bytes.clone()))
                .await??;
            answered();
            run.pause(120).await;
        }
    }
}

//! The clients of keeper, which use the crate `zookeeper-client`.

#[path = "../../../../../servers/keeper/examples/queue/mod.rs"]
mod queue;

use std::cell::Cell;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use synod_core::NodeId;
use zookeeper_client::{Acls, Client, CreateMode, Error, Stat};

use super::registers::{Registers, Windows, Written};
use super::run::{BALLAST_ROWS, Clients, ENDURANCE, Result, Run, ensure, list};
use super::state::Register;
use queue::{Contender, retry};

pub(super) async fn clients<'a>(run: &'a Run, windows: &'a Windows<'_>) -> Result<Clients<'a>> {
    let client = connect(run).await?;
    let rows = (0..BALLAST_ROWS).map(|row| format!("/ballast-{row}"));
    let paths = Vec::from_iter(rows.chain(["/ordered", "/lock", "/visitors"].map(String::from)));
    try_join_all(paths.iter().map(|path| queue::create(&client, path))).await?;
    let mut clients = Clients::from_iter([
        windows.judge(client).boxed_local(),
        writes(run, windows).boxed_local(),
        visitors(run, windows).boxed_local(),
        ordered(run).boxed_local(),
        watch(run).boxed_local(),
        lock(run).boxed_local(),
        ballast(run).boxed_local(),
    ]);
    clients.extend(
        run.zookeeper
            .keys()
            .map(|node| reads(run, windows, *node).boxed_local()),
    );
    Ok(clients)
}

/// Opens a session that must last for the whole run.
async fn connect(run: &Run) -> Result<Client, Error> {
    session(&list(&run.zookeeper), ENDURANCE).await
}

async fn session(servers: &str, timeout: Duration) -> Result<Client, Error> {
    Client::connector()
        .with_session_timeout(timeout)
        .connect(servers)
        .await
}

/// Returns whether a request has ended without an answer.
const fn is_lost(error: &Error) -> bool {
    matches!(
        error,
        Error::ConnectionLoss | Error::Custom(_) | Error::SessionExpired | Error::SessionMoved
    )
}

async fn latest(client: &Client, path: &str) -> Result<(Vec<u8>, Stat), Error> {
    client.sync("/").await?;
    client.get_data(path).await
}

/// A register is a znode. Its first write creates it, with version 0.
impl Registers for Client {
    async fn write(&self, key: &str, value: u64) -> Result<Written> {
        let data = value.to_le_bytes();
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        let result = match self.set_data(key, &data, None).await {
            Err(Error::NoNode) => self
                .create(key, &data, &options)
                .await
                .map(|(stat, _)| stat),
            other => other,
        };
        match result {
            Ok(stat) => Ok(Written::Applied(u64::try_from(stat.version)? + 1)),
            Err(Error::NodeExists) => Ok(Written::NoEffect),
            Err(error) if is_lost(&error) => Ok(Written::Unknown),
            Err(error) => Err(error.into()),
        }
    }

    async fn read(&self, key: &str) -> Result<Option<Register>> {
        match latest(self, key).await {
            Ok((data, stat)) => Ok(Some(Register {
                writes: u64::try_from(stat.version)? + 1,
                value: u64::from_le_bytes(data[..].try_into()?),
            })),
            Err(Error::NoNode) => Ok(Some(Register::default())),
            Err(error) if is_lost(&error) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn remove(&self, key: &str) -> Result {
        match retry(|| self.delete(key, None)).await {
            Ok(()) | Err(Error::NoNode) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

async fn writes(run: &Run, windows: &Windows<'_>) -> Result {
    let client = connect(run).await?;
    while !client.state().is_terminated() {
        try_join_all((0..4).map(|_| windows.write(&client, "writes"))).await?;
        run.pause(100).await;
    }
    Err("the session of the writer has expired".into())
}

async fn reads(run: &Run, windows: &Windows<'_>, node: NodeId) -> Result {
    let client = session(&run.zookeeper[&node], ENDURANCE).await?;
    while !client.state().is_terminated() {
        windows.read(&client, node).await?;
        run.pause(100).await;
    }
    Err(format!("the session on {node} has expired").into())
}

/// Lets sessions come and go, each with a watch and a sequential, ephemeral znode. Half of them are
/// left to expire.
async fn visitors(run: &Run, windows: &Windows<'_>) -> Result {
    let answered = run.activity("ids");
    let options = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    let mut last = -1;
    loop {
        run.pause(1000).await;
        let mut connector = Client::connector().with_session_timeout(Duration::from_secs(6));
        if run.below(2) == 0 {
            connector = connector.with_detached();
        }
        let Ok(client) = connector.connect(&list(&run.zookeeper)).await else {
            continue;
        };
        let Ok((_, id)) = client.create("/visitors/", &[], &options).await else {
            continue;
        };
        let id = id.into_i64();
        ensure!(id > last, "the id {id} has followed {last}");
        last = id;
        answered();

        let Ok((names, _watcher)) = client.list_and_watch_children("/visitors").await else {
            continue;
        };
        let oldest: i64 = names.iter().min().map_or(Ok(id), |name| name.parse())?;
        ensure!(
            id - oldest < 200,
            "the znode of visitor {oldest} outlives its session"
        );
        windows.write(&client, "writes of visitors").await?;
        run.count("clients that came and went", 1);
    }
}

/// Sends writes without waiting. Each needs the version of the one before, so it fails after a hole.
async fn ordered(run: &Run) -> Result {
    let answered = run.activity("ordered commands");
    let client = connect(run).await?;
    let mut possible = 0..=0;
    loop {
        let first = retry(|| latest(&client, "/ordered")).await?.1.version;
        ensure!(
            possible.contains(&first),
            "not exactly once: version {first}, not {possible:?}"
        );
        let end = first + 16;
        possible = first..=end;
        let writes = (first..end).map(|version| client.set_data("/ordered", &[], Some(version)));
        for result in join_all(writes).await {
            match result {
                Ok(stat) => possible = stat.version..=end,
                Err(error) if is_lost(&error) => break,
                Err(error) => return Err(format!("an ordered write after {first}: {error}").into()),
            }
            answered();
        }
        run.pause(400).await;
    }
}

/// Sets one watch after the other. If an event is lost, this activity never succeeds again.
async fn watch(run: &Run) -> Result {
    let answered = run.activity("answers of a watch");
    let client = connect(run).await?;
    let mut last = 0;
    loop {
        let (_, stat, watcher) = retry(|| client.get_and_watch_data("/ordered")).await?;
        ensure!(
            stat.version >= last,
            "a watch went from {last} to {}",
            stat.version
        );
        last = stat.version;
        watcher.changed().await;
        answered();
    }
}

/// Lets two sessions take turns by ZooKeeper's recipe for a lock.
async fn lock(run: &Run) -> Result {
    let answered = run.activity("grants of a lock");
    let newest = Cell::new(0);
    let contend = async || -> Result {
        let client = connect(run).await?;
        loop {
            let contender = Contender::enter(&client, "/lock", &[]).await?;
            let token = contender.turn().await?;
            ensure!(
                token > newest.replace(token),
                "the fence {token} has followed a later one"
            );
            run.pause(500).await;
            ensure!(token == newest.get(), "the lock had two holders");
            contender.leave().await?;
            answered();
        }
    };
    futures::try_join!(contend(), contend()).map(drop)
}

async fn ballast(run: &Run) -> Result {
    let answered = run.activity("large writes");
    let client = connect(run).await?;
    let bytes = run.ballast();
    loop {
        let path = format!("/ballast-{}", run.below(BALLAST_ROWS));
        retry(|| client.set_data(&path, &bytes, None)).await?;
        answered();
        run.pause(120).await;
    }
}

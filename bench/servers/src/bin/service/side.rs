//! A running system, and the values that it must have.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use futures::future::try_join_all;
use synod_bench::Usage;
use synod_bench::load::{self, Pass, Until};
use synod_bench::{Result, ensure};
use synod_bench_servers::{Cluster, System};

use crate::bare;
use crate::client::{Client, History};
use crate::options::Options;
use crate::session::{RETRY, Session};

pub const KEY_BYTES: usize = 12;
pub const VALUE_BYTES: usize = System::PAIR_BYTES - KEY_BYTES;

pub struct Side {
    pub cluster: Cluster,
    /// The number of distant sites from which requests come in turn. The first has the leader.
    pub client_sites: usize,
    name: String,
    keys: Vec<History>,
    value_bytes: usize,
}

/// The requests of a pass.
#[derive(Clone, Copy, PartialEq)]
pub struct Work {
    pub read_percent: u8,
    pub in_flight: usize,
    /// The sessions of ZooKeeper's clients, on all nodes from the leader on, or the connections
    /// to the bare leader.
    pub sessions: usize,
    pub duration: Duration,
}

impl Side {
    /// Starts a system, from an `old` build if there is one, and writes each key.
    pub async fn start(
        system: System,
        old: Option<PathBuf>,
        options: &Options,
        keys: usize,
        value_bytes: usize,
    ) -> Result<Self> {
        let prefix = if old.is_some() { "old " } else { "" };
        let side = Self {
            cluster: Cluster::start(system, &options.data, old).await?,
            name: format!("{prefix}{}", system.name()),
            client_sites: 1,
            value_bytes,
            keys: (0..keys).map(|_| History::default()).collect(),
        };
        side.each_key(side.connect().await?, Self::write).await?;
        Ok(side)
    }

    /// Returns a pass, and the usage of the servers before and after it.
    pub async fn pass(&self, work: Work) -> Result<(Pass, [Usage; 2])> {
        let clients = if [System::Keeper, System::ZooKeeper].contains(&self.cluster.system) {
            let sessions = Session::open_many(&self.cluster, work.sessions).await?;
            Vec::from_iter(sessions.into_iter().map(Client::ZooKeeper))
        } else if self.is_bare() {
            let mut clients = Vec::new();
            for _ in 0..work.sessions {
                clients.push(Client::connect(&self.cluster, 0, &[]).await?);
            }
            clients
        } else {
            vec![self.connect().await?]
        };
        let request = async |worker: usize, round: usize| {
            // A client of Raft must reach the leader. In N/W/R, its own site has a coordinator.
            let site = (worker + round) % self.client_sites;
            if site != 0 && self.cluster.system == System::DistantSynod {
                tokio::time::sleep(System::ROUND_TRIP).await;
            }

            let client = &clients[worker % clients.len()];
            let key = self.key_of(worker, work.in_flight, round);
            match fastrand::u8(..100) < work.read_percent {
                true => self.read(client, key).await,
                false => self.write(client, key).await,
            }
        };

        // Some clients connect or open their sessions with the first requests.
        load::run(work.in_flight, Until::Rounds(1), &request).await?;
        let before = self.cluster.usage()?;
        let pass = load::run(work.in_flight, Until::Elapsed(work.duration), &request).await?;
        let after = self.cluster.usage()?;

        try_join_all(clients.into_iter().map(Client::close)).await?;
        if self.is_bare() {
            self.check_files().await?;
        } else if work.read_percent < 100 {
            self.each_key(self.connect().await?, Self::read).await?;
        }
        Ok((pass, [before, after]))
    }

    pub fn is_bare(&self) -> bool {
        matches!(self.cluster.system, System::Bare | System::BareOf(_))
    }

    /// Checks that the file of each bare node has the latest writes, and ends where all writes end.
    async fn check_files(&self) -> Result {
        let versions = Vec::from_iter(self.keys.iter().map(|it| it.acknowledged.get()));
        let count = versions.iter().sum::<u64>() as usize;
        let pair_bytes = KEY_BYTES + self.value_bytes;
        let is_complete = |requests: &[u8]| {
            let mut versions = versions.clone();
            requests.rchunks(pair_bytes).all(|request| {
                let (found_name, found) = request.split_at(KEY_BYTES);
                let key = (&found[8..]).get_u64() as usize;
                let Some(version @ 1..) = versions.get_mut(key) else {
                    return false;
                };
                *version -= 1;
                found_name == name(key).as_bytes() && found == self.value(key, *version + 1)
            })
        };

        // The slower follower may still be writing.
        let end = Instant::now() + Duration::from_secs(5);
        for home in self.cluster.homes() {
            while !is_complete(&bare::stored(&home, count, pair_bytes)?) {
                ensure!(Instant::now() < end, "the file in {home:?} lacks a write");
                tokio::time::sleep(RETRY).await;
            }
        }
        Ok(())
    }

    /// Writes and reads, for as long as `jvm` if the nodes must compile their code.
    pub async fn warm_up(&self, jvm: Duration) -> Result {
        let is_jvm = self.cluster.system == System::ZooKeeper;
        let work = Work {
            read_percent: if self.is_bare() { 0 } else { 50 },
            in_flight: self.keys.len().min(300),
            sessions: 30,
            duration: if is_jvm { jvm } else { jvm / 40 },
        };
        self.pass(work).await.map(drop)
    }

    /// Returns the key of a request. A key has one worker, so its last value is known.
    pub fn key_of(&self, worker: usize, workers: usize, round: usize) -> usize {
        worker + round % (self.keys.len() - worker).div_ceil(workers) * workers
    }

    /// Sends a request for each key, and closes the client.
    pub async fn each_key(
        &self,
        client: Client,
        call: impl AsyncFn(&Self, &Client, usize) -> Result,
    ) -> Result {
        const WORKERS: usize = 1000;
        let request = async |worker, round| match round * WORKERS + worker {
            key if key < self.keys.len() => call(self, &client, key).await,
            _ => Ok(()),
        };
        let rounds = self.keys.len().div_ceil(WORKERS);
        load::run(WORKERS, Until::Rounds(rounds), request).await?;
        client.close().await
    }

    pub async fn write(&self, client: &Client, key: usize) -> Result {
        let history = &self.keys[key];
        let version = history.acknowledged.get() + 1;
        let value = self.value(key, version);
        client.put(name(key), value, history).await?;
        history.acknowledged.set(version);
        Ok(())
    }

    /// Returns the next write of each key in turn. The caller must submit all that it takes.
    pub fn pairs(&self) -> impl Iterator<Item = (String, Bytes)> {
        self.keys.iter().enumerate().cycle().map(|(key, history)| {
            history.acknowledged.update(|version| version + 1);
            (name(key), self.latest(key))
        })
    }

    /// Returns the value of a key's last acknowledged write.
    pub fn latest(&self, key: usize) -> Bytes {
        self.value(key, self.keys[key].acknowledged.get())
    }

    /// Checks that a key has the value of its last acknowledged write.
    pub async fn read(&self, client: &Client, key: usize) -> Result {
        let version = self.keys[key].acknowledged.get();
        let found = client.get(name(key)).await?;
        if found != Some(self.value(key, version)) {
            return Err(format!("{} has lost write {version}: it is {found:?}", name(key)).into());
        }
        Ok(())
    }

    pub async fn connect(&self) -> Result<Client> {
        Client::connect(&self.cluster, self.cluster.leader().await?, &[]).await
    }

    fn value(&self, key: usize, version: u64) -> Bytes {
        let mut value = vec![b'v'; self.value_bytes];
        value[..8].copy_from_slice(&version.to_be_bytes());
        value[8..16].copy_from_slice(&(key as u64).to_be_bytes());
        value.into()
    }
}

/// The name in tables.
impl AsRef<str> for Side {
    fn as_ref(&self) -> &str {
        &self.name
    }
}

/// Returns the note of a table, with the versions of its peers.
pub fn note(text: &str, sides: &[&Side]) -> String {
    String::from_iter(sides.iter().map(|side| side.cluster.system.version())) + text
}

/// Returns the name of a key. The names are scattered, because ascending ones favour ordered maps.
pub fn name(key: usize) -> String {
    format!("/key{:08x}", (key as u32).wrapping_mul(0x9e37_79b9))
}

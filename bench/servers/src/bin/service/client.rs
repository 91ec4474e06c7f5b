//! One interface to the clients of all systems.

use std::cell::Cell;

use bytes::{Bytes, BytesMut};
use futures::future::try_join_all;
use futures::stream::{LocalBoxStream, StreamExt as _, TryStreamExt as _};
use redis::AsyncCommands as _;
use synod::core::{Decode as _, Encode as _};
use synod::tables::Tables;
use synod::{ClientBuilder, ReadLevel};
use synod_bench::{Result, ensure};
use synod_bench_servers::{Cluster, System, etcd};
use synod_replicate::Seen;

use crate::map::{Command::Put, DiskMap, Map};
use crate::session::Session;
use crate::{bare, nwr};

// The tags of synod-kv's command, response and query.
const PUT: u8 = 0;
const DONE: u8 = 0;
const GET: u8 = 0;

/// One connection, which concurrent requests share.
pub enum Client {
    Synod(synod::RawClient),
    Typed(synod::Client<Map>),
    Tables(synod::Client<Tables<DiskMap>>),
    Bare(bare::Client),
    Nwr(nwr::Client),
    NwrOverwrite(nwr::Client),
    /// The members, and the position of the one in use.
    Etcd(Vec<etcd::Client>, Cell<usize>),
    ZooKeeper(Session),
    Redis(redis::aio::MultiplexedConnection),
}

/// The earlier writes of a key.
#[derive(Default)]
pub struct History {
    pub acknowledged: Cell<u64>,
    /// ZooKeeper's version of the node after the last acknowledged write.
    version: Cell<i32>,
    /// The attempts since then, each of which may have raised that version.
    attempts: Cell<i32>,
    /// The context that N/W/R has returned.
    context: Cell<Seen>,
}

/// An answer that proves a fault of the system, so that a second attempt must not hide it.
#[derive(Debug, thiserror::Error)]
#[error("a write is lost or repeated: version {after} follows version {before}")]
pub struct WrongVersion {
    before: i32,
    after: i32,
}

impl Client {
    /// Connects to the node at a position, and moves to the `spares` if that node fails. The clients
    /// of synod-kv and N/W/R choose their nodes themselves.
    pub async fn connect(cluster: &Cluster, node: usize, spares: &[usize]) -> Result<Self> {
        let address = cluster.address(node);
        let spares = spares.iter().map(|&spare| cluster.address(spare));
        Ok(match cluster.system {
            System::Synod
            | System::SynodPaxos
            | System::SynodZab
            | System::FiveSynod
            | System::DistantSynod
            | System::SynodTls
            | System::Locks
            | System::Typed
            | System::TypedSlowDisk
            | System::Tables => Self::of_synod(cluster.system, cluster.client())?,
            System::Bare | System::BareOf(_) => Self::Bare(bare::Client::connect(address).await?),
            System::Nwr | System::DistantNwr => Self::Nwr(nwr::Client::connect(cluster).await?),
            System::NwrOverwrite => Self::NwrOverwrite(nwr::Client::connect(cluster).await?),
            System::Etcd | System::EtcdTuned => {
                let members = [address].into_iter().chain(spares.take(1));
                let members = try_join_all(members.map(etcd::Client::connect)).await?;
                Self::Etcd(members, Cell::new(0))
            }
            System::Keeper | System::ZooKeeper => {
                Self::ZooKeeper(Session::open(address, spares.collect()).await?)
            }
            System::Redis | System::FiveRedis => {
                let client = redis::Client::open(format!("redis://{address}/"))?;
                let config = redis::AsyncConnectionConfig::new().set_response_timeout(None);
                let connection = client.get_multiplexed_async_connection_with_config(&config);
                Self::Redis(connection.await?)
            }
        })
    }

    pub fn of_synod(system: System, builder: ClientBuilder) -> Result<Self> {
        Ok(match system {
            System::Typed | System::TypedSlowDisk => Self::Typed(builder.build()?),
            System::Tables => Self::Tables(builder.build()?),
            _ => Self::Synod(builder.build_raw()?),
        })
    }

    pub async fn put(&self, key: String, value: Bytes, history: &History) -> Result {
        match self {
            Self::Synod(client) => {
                let mut command = BytesMut::with_capacity(9 + key.len() + value.len());
                key.encode(&mut command);
                (PUT, value).encode(&mut command);
                let response = client.submit(command.freeze()).await?;
                ensure!(response[..] == [DONE], "a put has returned {response:?}");
            }
            Self::Typed(client) => client.submit(Put { key, value }).await?,
            Self::Tables(client) => client.submit(Put { key, value }).await??,
            Self::Bare(client) => client.put(key, value).await?,
            Self::Nwr(client) => {
                let context = &history.context;
                let (_, seen) = client.call(key, Some(value), Some(context.take())).await?;
                context.set(seen.ok_or("the answer to a write has no context")?);
            }
            Self::NwrOverwrite(client) => _ = client.call(key, Some(value), None).await?,
            Self::Etcd(members, current) => {
                let result = members[current.get()].put(key, value).await;
                result.inspect_err(|_| current.set(members.len() - 1))?;
            }
            Self::ZooKeeper(session) if history.acknowledged.get() == 0 => {
                session.create(key, value).await?;
            }
            Self::ZooKeeper(session) => {
                history.attempts.update(|count| count + 1);
                let after = session.set(key, value).await?;
                let before = history.version.replace(after);
                if !(1..=history.attempts.take()).contains(&(after - before)) {
                    return Err(WrongVersion { before, after }.into());
                }
            }
            Self::Redis(client) => () = client.clone().set(key, &value[..]).await?,
        }
        Ok(())
    }

    pub async fn get(&self, key: String) -> Result<Option<Bytes>> {
        Ok(match self {
            Self::Synod(client) => {
                let query = (GET, Bytes::from(key)).to_bytes();
                Option::decode_all(client.query_at(query, ReadLevel::Linearizable).await?)?
            }
            Self::Typed(client) => client.query(&key).await?,
            Self::Tables(client) => client.query(&key).await?,
            Self::Bare(_) => return Err("the nodes have no state to read".into()),
            Self::Nwr(client) | Self::NwrOverwrite(client) => client.call(key, None, None).await?.0,
            Self::Etcd(members, current) => members[current.get()].get(key).await?,
            Self::ZooKeeper(session) => session.get(key).await?,
            Self::Redis(client) => {
                let value: Option<Vec<u8>> = client.clone().get(key).await?;
                value.map(Bytes::from)
            }
        })
    }

    /// Watches a key, and returns its changes once the first answer has arrived.
    pub async fn watch(&self, key: String) -> Result<LocalBoxStream<'_, Result<Option<Bytes>>>> {
        let mut values = match self {
            Self::Synod(client) => {
                let answers = client.watch((GET, Bytes::from(key)).to_bytes());
                answers
                    .map(|it| Result::Ok(Option::decode_all(it?)?))
                    .boxed_local()
            }
            Self::Typed(client) => client.watch(&key).err_into().boxed_local(),
            Self::Tables(client) => client.watch(&key).err_into().boxed_local(),
            _ => return Err("only the watches of synod are measured".into()),
        };
        values.try_next().await?;
        Ok(values)
    }

    /// Ends the sessions, or they would expire in a later pass.
    pub async fn close(self) -> Result {
        match self {
            Self::Synod(client) => client.close().await,
            Self::Typed(client) => client.close().await,
            Self::Tables(client) => client.close().await,
            Self::ZooKeeper(session) => session.close().await?,
            Self::Bare(_)
            | Self::Nwr(_)
            | Self::NwrOverwrite(_)
            | Self::Etcd(..)
            | Self::Redis(_) => {}
        }
        Ok(())
    }
}

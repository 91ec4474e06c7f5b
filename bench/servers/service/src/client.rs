//! One interface to the client libraries of all systems.

use bytes::{Bytes, BytesMut};
use redis::AsyncCommands as _;
use synod::ReadLevel;
use synod::core::{Decode as _, Encode as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use zookeeper_client as zk;

use crate::options::System;
use crate::{Result, nwr};

// The tags of synod-kv's command, response and query.
const PUT: u8 = 0;
const DONE: u8 = 0;
const GET: u8 = 0;

/// One connection to the leader, which all requests share.
#[derive(Clone)]
pub enum Client {
    Synod(synod::RawClient),
    Etcd(Box<etcd_client::KvClient>),
    ZooKeeper(zk::Client),
    Redis(redis::aio::MultiplexedConnection),
    Nwr(nwr::Client),
    NwrOverwrite(nwr::Client),
}

impl Client {
    /// Fails if the cluster has no leader yet.
    pub async fn connect(system: System, addresses: &[String]) -> Result<Self> {
        match system {
            System::Synod => {
                let servers = addresses
                    .iter()
                    .zip(1..)
                    .map(|(address, id)| format!("{id}={address},"));
                let client = Self::Synod(
                    synod::ClientBuilder::any_cluster(String::from_iter(servers)).build_raw()?,
                );
                client.get("/").await?;
                return Ok(client);
            }
            System::Nwr => return nwr::Client::connect(addresses).await.map(Self::Nwr),
            System::NwrOverwrite => {
                return nwr::Client::connect(addresses)
                    .await
                    .map(Self::NwrOverwrite);
            }
            System::Etcd => {
                for address in addresses {
                    let mut client = etcd_client::Client::connect([address], None).await?;
                    let status = client.status().await?;
                    if status
                        .header()
                        .is_some_and(|header| header.member_id() == status.leader())
                    {
                        return Ok(Self::Etcd(Box::new(client.kv_client())));
                    }
                }
            }
            System::ZooKeeper => {
                for address in addresses {
                    let (mut stream, mut status) = (
                        tokio::net::TcpStream::connect(address).await?,
                        String::new(),
                    );
                    stream.write_all(b"srvr").await?;
                    stream.read_to_string(&mut status).await?;
                    if status.contains("Mode: leader") {
                        // The default ends the connection when a saturated server is slow to answer.
                        let connector = zk::Client::connector()
                            .with_session_timeout(std::time::Duration::from_secs(40));
                        return Ok(Self::ZooKeeper(connector.connect(address).await?));
                    }
                }
            }
            System::Redis => {
                let client = redis::Client::open(format!("redis://{}/", addresses[0]))?;
                let config = redis::AsyncConnectionConfig::new().set_response_timeout(None);
                return Ok(Self::Redis(
                    client
                        .get_multiplexed_async_connection_with_config(&config)
                        .await?,
                ));
            }
        }
        Err("no node is the leader".into())
    }

    /// Creates a key in ZooKeeper, which sets only existing keys.
    pub async fn prepare(&self, key: &str) -> Result<()> {
        if let Self::ZooKeeper(client) = self {
            let options = zk::CreateMode::Persistent.with_acls(zk::Acls::anyone_all());
            client.create(key, b"", &options).await?;
        }
        Ok(())
    }

    pub async fn put(&self, key: String, value: Bytes) -> Result<()> {
        match self {
            Self::Synod(client) => {
                let mut command = BytesMut::with_capacity(9 + key.len() + value.len());
                key.encode(&mut command);
                (PUT, value).encode(&mut command);
                let response = client.submit(command.freeze()).await?;
                if response[..] != [DONE] {
                    return Err(format!("the response to a put is {response:?}").into());
                }
            }
            Self::Nwr(client) => client.write(key, value).await?,
            Self::NwrOverwrite(client) => client.overwrite(key, value).await?,
            Self::Etcd(client) => _ = client.clone().put(key, value, None).await?,
            Self::ZooKeeper(client) => _ = client.set_data(&key, &value, None).await?,
            Self::Redis(client) => () = client.clone().set(key, &value[..]).await?,
        }
        Ok(())
    }

    pub async fn get(&self, key: &str) -> Result<Option<Bytes>> {
        Ok(match self {
            Self::Synod(client) => {
                let query = (GET, Bytes::from(key.to_owned())).to_bytes();
                Option::decode_all(client.query_at(query, ReadLevel::Linearizable).await?)?
            }
            Self::Nwr(client) | Self::NwrOverwrite(client) => client.read(key).await?,
            Self::Etcd(client) => {
                let response = client.clone().get(key, None).await?;
                response
                    .kvs()
                    .first()
                    .map(|pair| Bytes::copy_from_slice(pair.value()))
            }
            Self::ZooKeeper(client) => Some(client.get_data(key).await?.0.into()),
            Self::Redis(client) => client
                .clone()
                .get::<_, Option<Vec<u8>>>(key)
                .await?
                .map(Bytes::from),
        })
    }
}

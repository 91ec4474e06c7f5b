//! A service as a user writes it: serde types on `synod::Server`, and tokio's default runtime.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod::{Replicated, Server};
use synod_bench::Result;

#[derive(Default, Serialize, Deserialize)]
pub struct Map(BTreeMap<String, Bytes>);

#[derive(Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: Bytes,
}

impl Replicated for Map {
    type Command = Put;
    type Response = ();
    type Query = String;
    type Answer = Option<Bytes>;

    fn apply(&mut self, put: Put) {
        self.0.insert(put.key, put.value);
    }

    fn query(&self, key: &String) -> Option<Bytes> {
        self.0.get(key).cloned()
    }
}

#[tokio::main]
pub async fn serve(id: &str, peers: &str, clients: &str, has_slow_disk: bool) -> Result {
    let server = Server::builder("map", id.parse()?).peers(peers);
    let mut server = server.clients(clients).data("db").found(true);
    if has_slow_disk {
        server = server.storage(crate::slow_disk::open("log")?);
    }
    Ok(server.start(Map::default()).await?.stopped().await?)
}

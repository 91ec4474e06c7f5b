//! A service as a user writes it: serde types on `synod::Server`.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod::tables::{self, OnTables, Schema, Table, Tables, Transaction, View};
use synod::{Context, Replicated};

pub const CLUSTER: &str = "map";

#[derive(Default, Serialize, Deserialize)]
pub struct Map(BTreeMap<String, Bytes>);

#[derive(Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: Bytes },
    PutAll(Vec<(String, Bytes)>),
}

impl Replicated for Map {
    type Command = Command;
    type Response = ();
    type Query = String;
    type Answer = Option<Bytes>;

    fn apply(&mut self, command: Command) {
        match command {
            Command::Put { key, value } => _ = self.0.insert(key, value),
            Command::PutAll(pairs) => self.0.extend(pairs),
        }
    }

    fn query(&self, key: &String) -> Option<Bytes> {
        self.0.get(key).cloned()
    }
}

/// The same map in a table on disk.
pub struct DiskMap;

const PAIRS: Table<String, Bytes> = Table::new("pairs");

impl OnTables for DiskMap {
    type Command = Command;
    type Response = ();
    type Error = tables::Error;
    type Query = String;
    type Answer = Option<Bytes>;

    const TABLES: Schema = &[&PAIRS];

    fn apply(
        tx: &mut Transaction,
        command: Command,
        _: &mut Context<Tables<Self>>,
    ) -> Result<(), tables::Error> {
        let mut put = |(key, value)| PAIRS.insert(tx, &key, &value);
        match command {
            Command::Put { key, value } => put((key, value)),
            Command::PutAll(pairs) => pairs.into_iter().try_for_each(put),
        }
    }

    fn query(view: &View, key: &String) -> Result<Option<Bytes>, tables::Error> {
        PAIRS.get(view, key)
    }
}

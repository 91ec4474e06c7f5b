//! The state of one shard. Replace this file by the state of your service.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The longest value, in bytes. An answer must fit into one frame.
const VALUE_BYTES: usize = 1 << 20;

/// The keys of one shard, with their values.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Store(BTreeMap<String, String>);

/// A change of one key.
#[derive(Serialize, Deserialize)]
pub(crate) enum Write {
    Put(String),
    Append(String),
    Delete,
}

impl synod::Replicated for Store {
    type Command = (String, Write);
    type Response = Result<(), String>;
    type Query = String;
    type Answer = Option<String>;

    fn apply(&mut self, (key, write): Self::Command) -> Self::Response {
        match write {
            Write::Put(value) => drop(self.0.insert(key, value)),
            Write::Append(text) => {
                let bytes = self.0.get(&key).map_or(0, String::len) + text.len();
                if bytes > VALUE_BYTES {
                    return Err(format!("a value ({bytes} bytes) must not exceed 1 MiB"));
                }
                self.0.entry(key).or_default().push_str(&text);
            }
            Write::Delete => drop(self.0.remove(&key)),
        }
        Ok(())
    }

    fn query(&self, key: &String) -> Option<String> {
        self.0.get(key).cloned()
    }
}

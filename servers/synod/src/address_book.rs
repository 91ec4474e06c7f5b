//! The addresses that an operator has given to a running node, in a file of its data directory. With them, a node that
//! restarts with an earlier list of peers still reaches the members that were added since. All functions block.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use synod_core::NodeId;

use crate::addresses::parse_item;
use crate::error::StartError;
use crate::files::DataDirectory;
use crate::runtime::lock;

/// The name of the file. After the header, each line is `ID=HOST:PORT`.
const FILE: &str = "addresses";

const HEADER: &str = "synod addresses 1";

/// The header of the same format in directories of `synod-kv`.
const KV_HEADER: &str = "synod-kv addresses 1";

/// Addresses by node. A node and its replacement may have the same address.
pub(crate) type Entries = BTreeMap<NodeId, String>;

/// The stored addresses of a node's peers.
pub(crate) struct AddressBook {
    directory: DataDirectory,
    entries: Mutex<Entries>,
}

impl AddressBook {
    /// Reads the file in `directory`, if there is one.
    pub(crate) fn open(directory: &DataDirectory) -> Result<Self, StartError> {
        let entries = match directory.read_to_string(FILE) {
            Ok(text) => parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Entries::new()),
            Err(error) => Err(error.to_string()),
        };
        let entries = entries.map_err(|why| StartError::StoredAddresses {
            path: directory.join(FILE),
            why,
        })?;
        Ok(Self {
            directory: directory.clone(),
            entries: Mutex::new(entries),
        })
    }

    pub(crate) fn entries(&self) -> Entries {
        lock(&self.entries).clone()
    }

    /// Changes the addresses durably.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Entries)) -> io::Result<()> {
        let mut entries = lock(&self.entries);
        let mut next = entries.clone();
        change(&mut next);
        if next != *entries {
            let lines = String::from_iter(
                next.iter()
                    .map(|(node, address)| format!("{}={address}\n", node.0)),
            );
            self.directory.replace(FILE, format!("{HEADER}\n{lines}"))?;
            *entries = next;
        }
        Ok(())
    }
}

/// Parses the file, which an operator may have edited.
fn parse(text: &str) -> Result<Entries, String> {
    let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']);
    let mut lines = lines.map(str::trim).filter(|line| !line.is_empty());
    if !matches!(lines.next(), Some(HEADER | KV_HEADER)) {
        return Err(format!("the first line must be `{HEADER}`"));
    }
    let mut addresses = Entries::new();
    for line in lines {
        let (node, address) = parse_item(line).map_err(|error| error.to_string())?;
        if addresses.insert(node, address).is_some() {
            return Err(format!("node {} has two lines", node.0));
        }
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_file_may_have_blanks_but_no_node_twice() {
        let edited = parse("\u{feff}synod-kv addresses 1 \r\n  \r\n4 = a:1\r5=b:2\n\n").unwrap();
        assert_eq!(Vec::from_iter(edited.values()), ["a:1", "b:2"]);
        let twice = parse("synod-kv addresses 1\n4=a:1\n4=b:2\n");
        assert_eq!(twice, Err("node 4 has two lines".into()));
    }
}

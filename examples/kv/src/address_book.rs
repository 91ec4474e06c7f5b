//! The addresses that `members` has given to a node, in a file of its data directory. With them, a
//! node that restarts with an earlier `--peers` still reaches the members that were added since.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use crate::args::{Addresses, one_address};

/// The name of the file. After the header, each line is `ID=HOST:PORT`.
const FILE: &str = "addresses";

const HEADER: &str = "synod-kv addresses 1";

/// The stored addresses of a node's peers.
pub(crate) struct AddressBook {
    dir: PathBuf,
    addresses: Mutex<Addresses>,
}

impl AddressBook {
    /// Reads the file in `dir`, if there is one. Returns the book and its addresses.
    pub(crate) fn open(dir: &Path) -> Result<(Self, Addresses), String> {
        let path = dir.join(FILE);
        let addresses = match fs::read_to_string(&path) {
            Ok(text) => parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Addresses::new()),
            Err(error) => Err(error.to_string()),
        };
        let addresses = addresses.map_err(|why| {
            let (path, why) = (path.display(), crate::text::printable(&why));
            format!("cannot read {path}: {why}; delete it and name all members in --peers")
        })?;
        let book = Self {
            dir: dir.into(),
            addresses: Mutex::new(addresses.clone()),
        };
        Ok((book, addresses))
    }

    /// Changes the addresses, and blocks until they are durable.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Addresses)) -> Result<(), String> {
        let mut addresses = self
            .addresses
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let mut next = addresses.clone();
        change(&mut next);
        if next != *addresses {
            let written = self.write(&next);
            written.map_err(|error| format!("cannot store the address: {error}"))?;
            *addresses = next;
        }
        Ok(())
    }

    fn write(&self, addresses: &Addresses) -> io::Result<()> {
        let staged = self.dir.join(FILE).with_extension("new");
        let mut file = File::create(&staged)?;
        writeln!(file, "{HEADER}")?;
        for (node, address) in addresses {
            writeln!(file, "{}={address}", node.0)?;
        }
        file.sync_all()?;
        fs::rename(staged, self.dir.join(FILE))?;
        File::open(&self.dir)?.sync_all()
    }
}

/// Parses the file, which an operator may have edited.
fn parse(text: &str) -> Result<Addresses, String> {
    let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']);
    let mut lines = lines.map(str::trim).filter(|line| !line.is_empty());
    if lines.next() != Some(HEADER) {
        return Err(format!("the first line must be `{HEADER}`"));
    }
    let mut addresses = Addresses::new();
    for line in lines {
        let (node, address) = one_address("a line", line)?;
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

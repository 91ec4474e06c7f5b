//! The resolver of the pods and their clients: a hosts file that only the namespaces of the trial see.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;

use crate::network::run;

/// The file with the answers. [`crate::network::set_up`] has made `/run` private.
const HOSTS: &str = "/run/hosts";

/// Makes that file the only source of addresses.
pub(super) fn set_up() -> Result<(), String> {
    for (name, text) in [("hosts", ""), ("nsswitch.conf", "hosts: files\n")] {
        fs::write(format!("/run/{name}"), text).map_err(|error| error.to_string())?;
        run(&format!("mount --bind /run/{name} /etc/{name}"))?;
    }
    Ok(())
}

/// The present IP address of each host name, behind a cache.
#[derive(Default)]
pub(super) struct Resolver {
    records: BTreeMap<String, String>,
    is_frozen: bool,
}

impl Resolver {
    pub(super) fn record(&mut self, host: String, ip: String) {
        self.records.insert(host, ip);
        if !self.is_frozen {
            self.expire();
        }
    }

    /// Keeps the present answers until [`Self::expire`].
    pub(super) const fn freeze(&mut self) {
        self.is_frozen = true;
    }

    /// Answers with the present addresses from now on.
    pub(super) fn expire(&mut self) {
        self.is_frozen = false;
        let lines = self
            .records
            .iter()
            .map(|(host, ip)| format!("{ip:15} {host}\n"));
        // The text never shrinks. A truncation would show an empty file to a reader.
        let mut file = fs::File::options().write(true).open(HOSTS).unwrap();
        file.write_all(String::from_iter(lines).as_bytes()).unwrap();
    }
}

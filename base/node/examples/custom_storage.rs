//! Puts a storage on redb through the conformance suite, then runs a cluster on it twice:
//! `cargo run -p synod-node --example custom_storage -F example-redb`.

#![allow(clippy::print_stdout, reason = "an example tells what it does")]

mod own_io {
    pub(crate) mod cluster;
    pub(crate) mod storage;
    pub(crate) mod transport;
}

use own_io::{cluster, storage::Redb};
use synod_core::{NodeId, conform};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    smol::block_on(async {
        let storages = conform::OnDisk::new(Redb::open);
        // Elsewhere the suite cannot lose power, and its report says so.
        #[cfg(not(target_os = "linux"))]
        let storages = storages.allow_unchecked_durability();
        println!("{}", conform::storage(storages, 7).await?);

        let directory = tempfile::tempdir()?;
        let open = |id: NodeId| Redb::open(&directory.path().join(id.to_string()));
        assert_eq!(cluster::count(open).await?, [100; 3]);
        assert_eq!(cluster::count(open).await?, [200; 3]);
        println!("three nodes on redb count 100 commands, restart, and count on to 200");
        Ok(())
    })
}

//! Failed writes of the small files beside the log.
#![cfg(target_os = "linux")]

use std::fs;

use synod::ClientBuilder;

use crate::support::{Counters, Site, assert_says, free_address};

/// Makes the next write of a file of node 1 fail. Returns the expected text of the error.
fn fill_disk(site: &Site, name: &str) -> String {
    let file = site.data(1).join(name);
    std::os::unix::fs::symlink("/dev/full", file.with_extension("new")).unwrap();
    format!("cannot write {file:?}: No space left on device")
}

#[tokio::test]
async fn a_start_that_cannot_store_the_name_can_be_repeated() {
    let site = Site::new(1);
    let file = site.data(1).join("cluster");
    fs::create_dir(site.data(1)).unwrap();
    // The second round has a log without the file, as after a restore that fills the disk.
    for round in [1, 2] {
        let start = || site.node(1).found(round == 1).start(Counters::default());
        let expected = fill_disk(&site, "cluster");
        assert_says(start().await, &expected);
        assert!(!file.exists());
        let server = start().await.unwrap();
        assert_eq!(server.client().submit("n".into()).await, Ok(round));
        server.shutdown().await.unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "orders\n");
        fs::remove_file(&file).unwrap();
    }
}

#[tokio::test]
async fn an_address_that_cannot_be_stored_adds_no_member_and_keeps_the_others() {
    let site = Site::new(1);
    let _servers = site.found(|builder| builder).await;
    let admin = ClientBuilder::new("orders", &site.servers)
        .build_admin()
        .unwrap();
    let stored = || fs::read_to_string(site.data(1).join("addresses")).unwrap();
    admin.add_learner(2, &free_address()).await.unwrap();
    let (before, third) = (stored(), free_address());

    let expected = fill_disk(&site, "addresses");
    assert_says(admin.add_learner(3, &third).await, &expected);
    assert_eq!(stored(), before);
    assert_eq!(admin.members().await.unwrap().learners, [synod::NodeId(2)]);

    admin.add_learner(3, &third).await.unwrap();
    assert_eq!(stored(), format!("{before}3={third}\n"));
}

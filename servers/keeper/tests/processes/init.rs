//! Servers with `synod.waitForInit`.

use std::fs;

use synod::ClientBuilder;
use synod_testkit::texts::assert_fails;
use synod_testkit::wait::until_true;

use crate::process::Ensemble;
use crate::support::{ask, data, free_port, metric, put, runtime};

#[test]
fn an_ensemble_begins_at_init_and_replaces_a_lost_disk_without_it() {
    let settings = "synod.waitForInit=true\nskipACL=yes\nsynod.ctl.portAddress=127.0.0.1\n\
        tickTime=6000";
    let mut ensemble = Ensemble::prepare(&["participant"; 3], settings);
    let ports = [(); 3].map(|()| free_port());
    for (server, port) in ports.iter().enumerate() {
        ensemble.configure(server, &format!("synod.ctl.port={port}"));
        ensemble.spawn(server);
    }
    ensemble.wait_for_log(0, "waits for `synod-ctl init`");
    assert_ne!(ask(ensemble.addresses[0], "isro"), "rw");

    let runtime = runtime();
    let client = ClientBuilder::new("zookeeper-zab", format!("127.0.0.1:{}", ports[0]));
    let admin = runtime.block_on(async { client.build_admin().unwrap() });
    runtime.block_on(admin.init()).unwrap();
    put(&mut ensemble.client(0), "/first", "1");
    assert_fails(runtime.block_on(admin.init()), "exists already");

    ensemble.stop(2);
    fs::remove_dir_all(ensemble.file(2, "synod")).unwrap();
    ensemble.spawn(2);
    assert_eq!(data(&mut ensemble.client(2), "/first"), b"1");
    until_true(|| metric(ensemble.addresses[2], "failing_tasks").is_some_and(|it| it == "0"));
    assert!(!ensemble.log(2).contains("two ensembles"));
}

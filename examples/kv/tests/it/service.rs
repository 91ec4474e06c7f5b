//! Tests of a cluster with the commands `serve`, `put`, `get`, `status` and `members`.

use synod_testkit::net::free_address;
use synod_testkit::process::{Outcome, Signal};
use synod_testkit::wait::retry;

use crate::support::{Cluster, list, program};

#[test]
fn a_cluster_serves_and_outlives_a_node() {
    let cluster = Cluster::new(3);
    let mut nodes = cluster.start_all();
    let mut put = program(&format!("put --cluster {}", list(&cluster.clients)));
    put.args(["greeting", "hello, world"]);
    assert_eq!(Outcome::of(&mut put).says(0, ""), "ok\n");
    assert_eq!(cluster.told("get greeting"), "hello, world\n");

    let status = cluster.told("status");
    assert_eq!(
        status.matches("leader ").count(),
        2,
        "a heading and one leader: {status}"
    );
    let members = cluster.told("members");
    assert_eq!(members.matches("votes").count(), 3, "{members}");
    assert_eq!(members.matches("leads").count(), 1, "{members}");

    cluster.fails(
        "members add-learner kv-2",
        "node kv-2 belongs to the cluster already",
    );
    cluster.fails("get nothing", "there is no key `nothing`");

    drop(nodes.remove(0));
    assert_eq!(cluster.told("put greeting still-here"), "ok\n");
    assert_eq!(cluster.told("get greeting"), "still-here\n");
    let status = cluster.told("status");
    assert!(status.contains("no answer from"), "{status}");
}

#[test]
fn a_learner_comes_and_goes() {
    let mut cluster = Cluster::new(3);
    let _nodes = cluster.start_all();
    assert_eq!(cluster.told("put k v"), "ok\n");

    let _learner = cluster.start_another();
    let at_learner = cluster.clients.pop().unwrap();
    cluster.told("members add-learner kv-4");
    let members = cluster.ask("members");
    members.says(0, "node kv-4: learns, does not vote");
    let read = format!("get k --stale --cluster {at_learner}");
    retry(|| cluster.ask(&read), |copy| copy.out == "v\n");

    cluster.told("members remove-learner kv-4");
    assert!(!cluster.told("members").contains("node kv-4"));
}

#[test]
fn a_second_process_on_the_same_directory_is_refused() {
    let cluster = Cluster::new(1);
    let _node = cluster.start(1);
    assert_eq!(cluster.told("put k v"), "ok\n");
    let [own, clients] = [free_address(), free_address()];
    let serve =
        format!("serve --name kv-1 --peers kv-1={own} --client-addr {clients} --data node-1");
    let again = cluster.ask(&serve);
    again.complains(1, "is in use by another process");
    again.complains(1, "node-1");
}

#[test]
fn a_node_ends_with_its_standard_input_and_keeps_what_it_has() {
    let cluster = Cluster::new(1);
    let mut node = cluster.start(1);
    assert_eq!(cluster.told("put k v"), "ok\n");
    drop(node.0.stdin.take());
    assert!(node.wait().success());
    let _node = cluster.start(1);
    assert_eq!(cluster.told("get k"), "v\n");
}

#[test]
fn a_node_at_its_disk_limit_accepts_commands_without_its_margin() {
    let cluster = Cluster::new(1);
    let serve = |margin| cluster.start_with(1, &format!("--disk-limit=8000000 {margin}"));
    let node = serve("--disk-margin=8000000");
    cluster.logged(1, "the disk is full");
    cluster.fails("put k v", "the disk is full");
    drop(node);
    let _node = serve("--disk-margin=0");
    assert_eq!(cluster.told("put k v"), "ok\n");
}

#[test]
fn the_directory_of_another_node_is_refused() {
    let cluster = Cluster::new(2);
    drop(cluster.start_all());
    let serve = format!(
        "serve --name kv-2 --data node-1 --peers {}",
        list(&cluster.peers)
    );
    let other = cluster.ask(&format!("{serve} --client-addr {}", cluster.clients[1]));
    other.complains(1, "belongs to the node kv-1, not kv-2");
}

#[test]
#[cfg_attr(windows, ignore = "needs the signals of Unix")]
fn a_node_listens_elsewhere_logs_times_and_outlives_sighup() {
    let cluster = Cluster::new(1);
    // The node cannot bind the address in its list.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let peers = format!("--peers=kv-1={}", taken.local_addr().unwrap());
    let options = format!("--name=kv-1 {peers} --listen {}", cluster.peers[0]);
    let mut node = cluster.serve(1, &options);
    cluster.logged(1, "serves clients");
    node.signal(Signal::HUP);
    assert_eq!(cluster.told("put k v"), "ok\n");
    node.signal(Signal::TERM);
    assert!(node.wait().success());
    for line in cluster.logged(1, "told to terminate").lines() {
        let form = line.replace(|c: char| c.is_ascii_digit(), "0");
        assert!(
            form.starts_with("0000-00-00T00:00:00.000Z synod-kv: "),
            "{line}"
        );
    }
}

#[test]
#[cfg_attr(windows, ignore = "needs the signals of Unix")]
fn a_node_that_waits_in_its_start_can_be_stopped() {
    let cluster = Cluster::new(3);
    let mut node = cluster.start(2);
    cluster.logged(2, "kv-1 at");
    node.signal(Signal::TERM);
    assert!(node.wait().success());
}

#[test]
fn a_node_founds_a_cluster_and_is_restored_under_another_name() {
    let cluster = Cluster::new(1);
    let address = &cluster.peers[0];
    let ask = |line| cluster.told(&format!("{line} --cluster {}", cluster.clients[0]));
    let node = cluster.serve(1, &format!("--name=a --peers=a={address} --replace-lost"));
    assert_eq!(ask("put k v"), "ok\n");
    ask("backup save saved");
    drop(node);

    std::fs::remove_dir_all(cluster.dir.path().join("node-1")).unwrap();
    let restore = "restore saved --node-name=b --data node-1";
    let other = format!("{restore} --peers=b={address} --cluster-id=2");
    cluster.ask(&other).complains(1, "--accept-backup-of 1");
    let report = cluster.told(&format!("{other} --accept-backup-of=1"));
    assert!(report.contains("--cluster-id 2"), "{report}");
    std::fs::remove_dir_all(cluster.dir.path().join("node-1")).unwrap();
    cluster.told(&format!("{restore} --peers=b={address}"));
    let mut other = cluster.serve(1, &format!("--name=b --peers=b={address} --cluster-id=2"));
    assert!(!other.wait().success());
    cluster.logged(1, "the cluster \"1\", not 2");
    let _node = cluster.serve(1, &format!("--name=b --peers=b={address}"));
    assert_eq!(ask("get k"), "v\n");
    assert_eq!(ask("ready"), "node b is ready\n");
    let foreign = cluster.ask("status --cluster-id=2");
    assert_eq!(foreign.code, Some(1), "{foreign:?}");
}

#[test]
fn the_directory_of_a_stopped_survivor_becomes_a_new_cluster() {
    let old = Cluster::new(2);
    let nodes = old.start_all();
    // Both voters have stored an acknowledged write.
    old.told("put k v");
    drop(nodes);

    let assessed = old.ask("recover --data node-2");
    assessed.complains(1, "nothing was written");
    assert!(assessed.out.starts_with("kv-2 (raft)"), "{assessed:?}");
    let new = Cluster::new(1);
    old.told("recover saved --data node-2 --accept-data-loss");
    let [from, to] = [&old, &new].map(|it| it.dir.path().join("saved"));
    std::fs::copy(from, to).unwrap();
    let restore = "restore saved --node-name kv-1 --data node-1";
    new.told(&format!("{restore} --peers {}", list(&new.peers)));
    let _node = new.start_all();
    assert_eq!(new.told("get k"), "v\n");
    assert_eq!(new.told("put k w"), "ok\n");
}

#[test]
fn a_node_without_peers_takes_a_name_later() {
    let cluster = Cluster::new(1);
    let alone = cluster.serve(1, "");
    cluster.told("put k v");
    drop(alone);

    let _named = cluster.start(1);
    assert_eq!(cluster.told("get k").trim(), "v");
}

#[test]
fn beyond_loopback_a_node_needs_tls_or_a_trusted_network() {
    let cluster = Cluster::new(1);
    // The node listens on loopback, as behind the proxy of a service mesh.
    let listen = &cluster.peers[0];
    let options = format!("--name=a --peers=a=192.0.2.1:7000 --listen={listen}");
    let clients = &cluster.clients[0];
    let serve = format!("serve --data node-1 --client-addr {clients} {options}");
    cluster.fails(&serve, "--tls-authorities, or pass --trusted-network");
    assert!(!cluster.dir.path().join("node-1").exists());

    let _node = cluster.serve(1, &format!("{options} --trusted-network"));
    cluster.logged(1, "waits for `synod-ctl init`");
    cluster.told("init");
    assert_eq!(cluster.told("put k v"), "ok\n");
}

//! The start scripts and probes of three charts, and the steps of a StatefulSet. The servers have
//! the charts' keys, but listen on loopback. Pod `n` has the `myid` `n + 1`.

use std::fs;
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use synod_testkit::wait::until_true;
use synod_zookeeper::wire::{CreateFlags, Response};

use self::Chart::{Altinity, Bitnami, Pravega};
use crate::client::{Client, create, get_children, get_data, reconfig, set_data, sync};
use crate::process::{Ensemble, program};
use crate::support::{ask, call, data, free_port, metric, put, until};

const BITNAMI: &str = "initLimit=10\nsyncLimit=5\npreAllocSize=65536\nsnapCount=100000\n\
    maxCnxns=0\nmaxClientCnxns=60\nreconfigEnabled=false\nquorumListenOnAllIPs=false\n\
    autopurge.purgeInterval=0\n4lw.commands.whitelist=srvr, mntr, ruok\nmaxSessionTimeout=40000";

const PRAVEGA: &str = "4lw.commands.whitelist=cons, envi, conf, crst, srvr, stat, mntr, ruok\n\
    standaloneEnabled=false\nreconfigEnabled=true\nskipACL=yes\ninitLimit=10\nsyncLimit=2\n\
    globalOutstandingLimit=1000\ncommitLogCount=500\nsnapSizeLimitInKb=4194304\n\
    dynamicConfigFile=DIR/zoo.cfg.dynamic";

const ALTINITY: &str = "initLimit=300\nsyncLimit=10\nmaxClientCnxns=2000\n\
    maxTimeToWaitForEpoch=2000\nmaxSessionTimeout=60000000\ndataLogDir=DIR/datalog\n\
    leaderServes=yes\nstandaloneEnabled=false\n4lw.commands.whitelist=*\nskipACL=true\n\
    fastleader.maxNotificationInterval=10000\nmetricsProvider.httpPort=0\n\
    metricsProvider.httpHost=127.0.0.1\n\
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

#[derive(Clone, Copy, PartialEq)]
enum Chart {
    /// All pods start at once, with the whole list.
    Bitnami,
    /// A pod joins as an observer, and its probe promotes it while its dynamic file says so.
    Pravega,
    /// A pod starts when the previous one serves, so the first one outweighs all others.
    Altinity,
}

#[test]
#[ignore = "runs processes for 15 s"]
fn bitnamis_chart_grows_and_shrinks() {
    grow_and_shrink(Bitnami);
}

#[test]
#[ignore = "runs processes for 30 s"]
fn pravegas_operator_grows_and_shrinks() {
    grow_and_shrink(Pravega);
}

#[test]
#[ignore = "runs processes for 20 s"]
fn altinitys_manifest_grows_and_shrinks() {
    grow_and_shrink(Altinity);
}

fn grow_and_shrink(chart: Chart) {
    let mut set = StatefulSet {
        chart,
        pods: Ensemble::prepare(&["participant"; 5], ""),
        peer_ports: [(); 5].map(|()| free_port()),
        replicas: 0,
        promotions: 0,
    };
    set.scale(3);

    let mut client = set.client(0);
    put(&mut client, "/large", "");
    put(&mut client, "/huge", vec![7; 1_000_000]);
    call(&mut client, &create("/own", "kept", CreateFlags::EPHEMERAL));
    let servers = set.pods.addresses.clone();
    let acknowledged = thread::scope(|scope| {
        let (running, stop) = mpsc::channel();
        let load = scope.spawn(|| load(&mut client, &servers, stop));
        for replicas in [5, 3] {
            let _stalled = [(); 4].map(|()| stall(set.client(0)));
            set.scale(replicas);
        }

        // All pods start again, from the files that they have now, and a removed one returns.
        (0..3).for_each(|pod| set.pods.stop(pod));
        set.replicas = 0;
        set.scale(4);
        drop(running);
        load.join().unwrap()
    });

    assert!(!acknowledged.is_empty());
    set.assert_has(&acknowledged);
    assert_eq!(set.promotions, if chart == Pravega { 5 } else { 0 });

    if chart == Pravega {
        // The first pod returns empty and alone, so it founds a second ensemble.
        (0..4).for_each(|pod| set.pods.stop(pod));
        fs::remove_dir_all(set.pods.file(0, "synod")).unwrap();
        fs::remove_file(set.pods.file(0, "zoo.cfg.dynamic")).unwrap();
        set.replicas = 0;
        set.scale(1);
        set.start(1);
        until_true(|| set.metric(0, "failing_tasks") == "1");
    }
}

/// Asks for 200 MB, and reads none of it.
fn stall(mut client: Client) -> Client {
    for _ in 0..200 {
        client.send(&get_data("/huge", false)).unwrap();
    }
    client
}

/// Writes and reads in one session until `stop` closes, and returns the nodes that it has created.
fn load(client: &mut Client, servers: &[SocketAddr], stop: mpsc::Receiver<()>) -> Vec<String> {
    let round = [
        create("/n", "", CreateFlags::PERSISTENT_SEQUENTIAL),
        set_data("/large", vec![7; 64 << 10]),
        get_data("/large", false),
        get_children("/", false),
    ];
    let mut round = round.iter().cycle();
    let mut servers = servers.iter().cycle();
    let mut created = Vec::new();
    while stop.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
        match client.call(round.next().unwrap()).map(Result::unwrap) {
            Ok(Response::Create(path)) => created.push(path),
            Ok(_) => {}
            Err(_) => *client = until(|| client.resume(*servers.next().unwrap()).ok()),
        }
    }
    created
}

struct StatefulSet {
    chart: Chart,
    pods: Ensemble,
    peer_ports: [u16; 5],
    replicas: usize,
    promotions: usize,
}

impl StatefulSet {
    /// Adds or deletes pods, and only then restarts the others if their template has the list.
    fn scale(&mut self, replicas: usize) {
        let earlier = std::mem::replace(&mut self.replicas, replicas);
        for pod in earlier..replicas {
            self.start(pod);
            until_true(|| self.chart == Bitnami || self.is_ready(pod));
        }
        for pod in (replicas..earlier).rev() {
            if self.chart == Pravega {
                let connections = ask(self.pods.addresses[pod], "cons");
                let is_local = |line: &str| line.is_empty() || line.contains("/127.0.0.1:");
                assert!(connections.lines().all(is_local), "{connections}");
                self.reconfig("", &(pod + 1).to_string());
                // A probe in the meantime must not promote the pod again.
                until_true(|| self.metric(pod, "server_state") == "observer");
                assert!(self.is_ready(pod));
            }
            self.pods.stop(pod);
        }
        if self.chart != Pravega {
            for pod in (0..earlier.min(replicas)).rev() {
                self.pods.stop(pod);
                self.start(pod);
                until_true(|| self.is_ready(pod));
            }
        }

        for pod in 0..replicas {
            let has = |name, value: usize| self.metric(pod, name) == value.to_string();
            until_true(|| has("quorum_size", replicas) && has("failing_tasks", 0));
            if self.chart == Pravega {
                let lines = (0..replicas).map(|it| self.line(it, ":participant") + "\n");
                let lines = String::from_iter(lines);
                until_true(|| self.dynamic_file(pod) == lines);
            }
            until_true(|| self.is_ready(pod));
        }
    }

    fn start(&mut self, pod: usize) {
        let lines = String::from_iter((0..self.replicas).map(|it| self.line(it, "") + "\n"));
        let keys = match self.chart {
            Bitnami => format!("{BITNAMI}\n{lines}"),
            Pravega => {
                self.register(pod);
                PRAVEGA.into()
            }
            // The manifest fixes the group at three. ZooKeeper, too, needs it extended for five.
            Altinity => {
                let ids = Vec::from_iter((1..=self.replicas).map(|id| id.to_string()));
                let port = self.pods.addresses[pod].port();
                let clients = format!("clientPort={port}\nclientPortAddress=127.0.0.1");
                let flags = r#"JVMFLAGS="-Xmx4G -Djute.maxbuffer=8388608""#;
                fs::write(self.pods.file(pod, "java.env"), flags).unwrap();
                format!(
                    "{ALTINITY}\n{clients}\n{lines}group.1={}\nweight.1=10",
                    ids.join(":")
                )
            }
        };
        let text = format!("dataDir=DIR\ntickTime=2000\nadmin.enableServer=false\n{keys}");
        let text = text.replace("DIR", self.pods.file(pod, "").to_str().unwrap());
        fs::write(self.pods.file(pod, "zoo.cfg"), text).unwrap();
        fs::write(self.pods.file(pod, "myid"), format!("{}\n", pod + 1)).unwrap();

        // An allocation beyond 512 MiB ends the process.
        let mut limited = synod_testkit::process::with_memory_cap(program().get_program(), 512);
        // Windows has no sockets without this variable.
        let system = std::env::var_os("SystemRoot").map(|it| ("SystemRoot", it));
        limited.env_clear().envs(system);
        self.pods.spawn_by(pod, limited);
    }

    /// Writes the first dynamic file of a pod.
    fn register(&self, pod: usize) {
        let file = self.pods.file(pod, "zoo.cfg.dynamic");
        let lines = match pod {
            _ if file.exists() => return,
            0 => self.line(0, ":participant"),
            _ => self.reconfig(&self.line(pod, ":observer"), ""),
        };
        fs::write(file, lines + "\n").unwrap();
    }

    fn is_ready(&mut self, pod: usize) -> bool {
        if ask(self.pods.addresses[pod], "ruok") != "imok" {
            return false;
        }
        let is_listed_as = |role| self.dynamic_file(pod).contains(&self.line(pod, role));
        match self.chart {
            Bitnami => true,
            Pravega if is_listed_as(":observer") => {
                self.reconfig("", &(pod + 1).to_string());
                // This pause is a step of the script.
                thread::sleep(Duration::from_secs(1));
                self.reconfig(&self.line(pod, ":participant"), "");
                self.promotions += 1;
                true
            }
            Pravega => is_listed_as(":participant"),
            Altinity => {
                let lists = || self.client(pod).call(&get_children("/", false)).is_ok();
                match &*self.metric(pod, "server_state") {
                    "leader" => self.metric(pod, "synced_followers") == "0" || lists(),
                    "follower" => {
                        self.metric(pod, "peer_state") == "following - broadcast" && lists()
                    }
                    _ => false,
                }
            }
        }
    }

    /// Sends one request, as the scripts do, and returns the lines of the new list.
    fn reconfig(&self, joining: &str, leaving: &str) -> String {
        let reply = call(&mut self.client(0), &reconfig(joining, leaving, "", -1));
        let Response::GetData { data, .. } = reply else {
            panic!("{reply:?}");
        };
        let text = String::from_utf8(data.unwrap().into()).unwrap();
        text.split_once("\nversion=").unwrap().0.into()
    }

    /// Asserts that each pod has these nodes, and the session of their writer.
    fn assert_has(&self, paths: &[String]) {
        for pod in 0..self.replicas {
            let mut client = self.client(pod);
            call(&mut client, &sync());
            assert_eq!(data(&mut client, "/own"), b"kept");
            let listing = format!("{:?}", call(&mut client, &get_children("/", false)));
            let lost = paths.iter().find(|path| !listing.contains(&path[1..]));
            assert_eq!(lost, None);
        }
    }

    fn line(&self, pod: usize, role: &str) -> String {
        let port = self.peer_ports[pod];
        let clients = match self.chart {
            Bitnami | Pravega => format!(";{}", self.pods.addresses[pod]),
            Altinity => String::new(),
        };
        format!("server.{}=127.0.0.1:{port}:3888{role}{clients}", pod + 1)
    }

    fn dynamic_file(&self, pod: usize) -> String {
        fs::read_to_string(self.pods.file(pod, "zoo.cfg.dynamic")).unwrap()
    }

    fn metric(&self, pod: usize, name: &str) -> String {
        metric(self.pods.addresses[pod], name).unwrap_or_default()
    }

    fn client(&self, pod: usize) -> Client {
        until(|| Client::connect(self.pods.addresses[pod]).ok())
    }
}

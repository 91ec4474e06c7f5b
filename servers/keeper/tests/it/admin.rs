//! The admin server and the metrics. The program `clients` has the page, and compares the commands
//! with ZooKeeper's.

mod access;
pub(crate) mod http;

use std::io::Read as _;
use std::net::{TcpListener, TcpStream};

use serde_json::json;
use synod_keeper::Config;
use synod_testkit::net;
use synod_testkit::open_files;
use synod_testkit::wait::until_true;

use self::http::{Http, LINES, put_children};
use crate::client::{Client, exists};
use crate::process::Ensemble;
use crate::support::{PATIENCE, ask, metric, own_and_watch, put, until};

const PROMETHEUS: &str = "metricsProvider.httpHost=127.0.0.1\nmetricsProvider.className=\
    org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";

#[test]
fn the_commands_tell_the_state() {
    let one = Ensemble::start(1, LINES);
    let http = Http::admin(&one, 0).login("super:test");
    let mut client = Client::connect(one.addresses[0]).unwrap();
    let session = client.session.session.0;
    // This name has the text that follows a key in JSON.
    let path = "/e\": \\\": ";
    own_and_watch(&mut client, path);

    let ruok = "{\n  \"command\" : \"ruok\",\n  \"error\" : null\n}\n";
    assert_eq!(http.get("/commands/ruok").body, ruok);
    assert_eq!(http.attempt("what")["error"], "Unknown command: what");
    assert_eq!(http.get("/commands/snapshot?streaming=true").status, 501);
    assert_eq!(http.send("POST", "/commands/restore").status, 501);
    assert!(http.get("/commands/snap").body.contains("backup save"));
    assert_eq!(http.attempt("orst")["error"], "this server lacks orst");
    let open_files = &http.command("mntr")["open_file_descriptor_count"];
    assert_eq!(open_files.is_u64(), cfg!(unix));
    assert_eq!(http.command("mntr")["command"], "monitor");
    assert_eq!(http.command("monitor")["znode_count"], 5);
    let statistics = &http.command("srvr")["server_stats"];
    assert_eq!(statistics["last_processed_zxid"], client.last_zxid.0);
    assert_eq!(statistics["server_state"], "standalone");
    assert_eq!(http.command("conf")["client_port"], one.addresses[0].port());
    assert_eq!(http.command("isro")["read_only"], false);
    assert_eq!(http.command("stat")["connections"][0]["packets_sent"], 3);
    let connections = http.command("cons");
    assert_eq!(connections["connections"][0]["session_id"], session);
    let by_session = json!({ session.to_string(): [path] });
    let dump = http.command("dump");
    assert_eq!(dump["session_id_to_ephemeral_paths"], by_session);
    let watches = http.command("wchc");
    assert_eq!(watches["session_id_to_watched_paths"], by_session);
    let watches = http.command("wchp");
    assert_eq!(watches["path_to_session_ids"], json!({ path: [session] }));
    assert_eq!(http.command("wchs")["num_total_watches"], 1);
    until_true(|| http.command("dirs")["datadir_size"] != 0);
    let hash = &http.command("hash")["digests"][0];
    let line = format!("{} : {}\n", client.last_zxid, hash["digest"]);
    assert_eq!(ask(one.addresses[0], "hash"), line);

    let index = http.get("/commands").body;
    let links = Vec::from_iter(index.split('"').skip(1).step_by(2));
    assert!(links.contains(&"/commands/monitor"), "{index}");
    for link in links {
        let name = link.rsplit('/').next().unwrap();
        let answer = http.attempt(name);
        let fails = name.ends_with("reset");
        assert_eq!(answer["error"].is_string(), fails, "{answer}");
        assert_eq!(answer.get("acl").is_some(), name == "node", "{answer}");
    }
}

#[test]
fn only_a_post_from_outside_a_browser_resets() {
    let one = Ensemble::start(1, LINES);
    let http = Http::admin(&one, 0);
    let _client = Client::connect(one.addresses[0]).unwrap();
    let browser = http.with("Origin: http://example.org");
    for path in ["/commands/srst", "/commands/crst", "/page/srst"] {
        assert_eq!(http.get(path).status, 403);
        assert_eq!(browser.send("POST", path).status, 403);
    }
    assert_eq!(http.command("mntr")["packets_received"], 1);
    assert_eq!(http.send("POST", "/commands/srst").status, 200);
    assert_eq!(http.command("mntr")["packets_received"], 0);
}

#[test]
fn prometheus_gets_the_figures_of_mntr_and_nothing_else() {
    let lines = format!("{LINES}{PROMETHEUS}metricsProvider.httpPort=0\nadmin.commandURL=/a/b/");
    let one = Ensemble::start(1, &lines);
    let port = Http::in_log(&one, 0, "metricsProvider.httpPort");
    let admin = Http::admin(&one, 0);
    for answer in [port.get("/metrics"), admin.get("/metrics")] {
        assert!(answer.head.contains("text/plain; version=0.0.4"));
        assert!(answer.body.contains("\nznode_count 4\n"));
        for line in answer.body.lines().filter(|line| !line.starts_with('#')) {
            line.split_once(' ').unwrap().1.parse::<f64>().unwrap();
        }
        for line in ask(one.addresses[0], "mntr").lines().skip(2) {
            let name = &line.split_once('\t').unwrap().0[3..];
            assert!(answer.body.contains(&format!("\n{name} ")), "{name}");
        }
    }
    for path in ["/", "/a/b/ruok", "/page/node"] {
        assert_eq!(port.login("super:test").get(path).status, 404);
        assert_eq!(admin.login("super:test").get(path).status, 200);
    }
    assert_eq!(admin.get("/commands/ruok").status, 404);
}

#[test]
fn a_member_answers_with_and_without_a_quorum() {
    let mut ensemble = Ensemble::prepare(&["participant", "participant", "observer"], LINES);
    ensemble.spawn(0);
    let first = Http::admin(&ensemble, 0);
    let error = "This ZooKeeper instance is not currently serving requests";
    for name in ["ruok", "mntr", "leader"] {
        assert_eq!(first.attempt(name)["error"], error);
    }
    assert_eq!(first.get("/commands/ruok").status, 200);
    assert_eq!(first.command("zabstate")["zabstate"], "election");
    assert!(first.get("/metrics").body.ends_with("synod_serving 0\n"));
    assert_eq!(first.command("members")["members"][2]["id"], "2");

    (1..3).for_each(|server| ensemble.spawn(server));
    (0..3).for_each(|server| ensemble.wait_until_serving(server));
    let observer = Http::admin(&ensemble, 2);
    // On a busy machine the leader may change meanwhile.
    until(|| {
        let leader = observer.attempt("leader")["leader_id"].as_u64()? as usize;
        let is_leader = Http::admin(&ensemble, leader).attempt("leader")["is_leader"] == true;
        (is_leader && metric(ensemble.addresses[leader], "server_state")? == "leader").then_some(())
    });
    until_true(|| observer.command("zabstate")["zabstate"] == "broadcast");
    assert_eq!(observer.command("zabstate")["voting"], false);
    let view = || observer.attempt("voting_view");
    let view = until(|| view().get("current_config").cloned());
    assert_eq!(Vec::from_iter(view.as_object().unwrap().keys()), ["0", "1"]);
}

#[test]
fn children_come_in_pages_and_data_is_cut() {
    let one = Ensemble::start(1, LINES);
    let http = Http::admin(&one, 0).login("super:test");
    let mut client = Client::connect(one.addresses[0]).unwrap();
    put(&mut client, "/a b", vec![0; 100_000]);
    put_children(&mut client, "/a b", 201);
    let first = http.command("node?path=/a+b");
    assert_eq!(first["children"].as_array().unwrap().len(), 200);
    assert_eq!(first["next"], "200+");
    assert_eq!(first["stat"]["data_length"], 100_000);
    assert_eq!(first["data"].as_str().unwrap().len() / 4, (1 << 16) / 3 + 1);
    let last = http.command("node?from=200%2B&path=%2Fa%20b");
    assert_eq!(last["children"], json!(["200+"]));
    assert!(last["next"].is_null());
    for path in ["a", "/a", "//", "/%ff%00", "/a+b/"] {
        let answer = http.get(&format!("/commands/node?path={path}"));
        assert_eq!(answer.status, 404, "{path}: {}", answer.body);
    }
}

#[test]
fn idle_connections_and_bad_requests_do_not_fail_a_probe() {
    open_files::reserve(64);
    let one = Ensemble::start(1, LINES);
    let http = Http::admin(&one, 0);
    let mut idle = Vec::from_iter((0..64).map(|_| TcpStream::connect(http.address).unwrap()));
    http.command("ruok");
    // The life of a connection is longer than this wait.
    idle[0].set_read_timeout(Some(PATIENCE / 3)).unwrap();
    assert_eq!(idle[0].read(&mut [0]).unwrap(), 0);
    let long = http.with(&format!("Cookie: {}", "a".repeat(200_000)));
    assert_eq!(long.get("/").status, 431);
    assert_eq!(http.send("DELETE", "/").status, 405);
    assert_eq!(http.get("/a b").status, 400);
    assert_eq!(http.send("HEAD", "/").body, "");
}

#[test]
fn unread_answers_keep_out_long_ones_but_no_probe() {
    let one = Ensemble::start(1, LINES);
    let http = Http::admin(&one, 0).login("super:test");
    let mut client = one.client(0);
    // As JSON, this path has 6 MB, which is more than a socket takes.
    let path = format!("/{}", "\u{1}".repeat(1_000_000));
    client.send(&exists(&path, true)).unwrap();
    drop(client.receive().unwrap());

    let request = format!("GET /commands/watches HTTP/1.0\r\n{}\r\n", http.headers);
    let mut stalled = net::send(http.address, &request);
    stalled.read_exact(&mut [0]).unwrap();
    assert_eq!(http.get("/commands/watches").status, 503);
    assert_eq!(http.get("/metrics").status, 200);

    drop(stalled);
    until_true(|| http.get("/commands/watches").status == 200);
}

#[test]
fn a_chosen_port_that_is_busy_refuses_the_start() {
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = busy.local_addr().unwrap();
    let lines = format!("{PROMETHEUS}metricsProvider.httpPort={}", address.port());
    let mut one = Ensemble::prepare(&["participant"], &lines);
    one.spawn(0);
    assert!(!one.wait(0).success());
    let log = one.log(0);
    assert!(log.contains("metricsProvider.httpPort") && log.contains(&address.to_string()));
}

#[test]
fn a_file_that_asks_for_https_gets_no_port_in_the_clear() {
    for key in ["admin.forceHttps", "admin.needClientAuth"] {
        let lines = format!("{LINES}{key}=true\n{PROMETHEUS}metricsProvider.httpsPort=7443");
        let log = Ensemble::start(1, &lines).log(0);
        assert_eq!(log.matches("no HTTPS").count(), 2, "{log}");
        assert!(!log.contains("HTTP at"), "{log}");
    }
}

#[test]
fn a_bad_setting_is_named_with_its_rule() {
    for (line, rule) in [
        ("admin.serverPort=65536", "from 0 to 65535"),
        ("admin.serverAddress=a:1", "without a port"),
        ("admin.commandURL=commands", "must begin with /"),
        ("admin.commandURL=/<b>", "only letters"),
        ("synod.admin.anonymous=1", "true or false"),
    ] {
        let config = format!("dataDir=/d\nclientPort=1\n{line}").parse::<Config>();
        let error = config.unwrap_err().to_string();
        let (key, value) = line.split_once('=').unwrap();
        assert!(
            [key, value, rule].iter().all(|it| error.contains(it)),
            "{error}"
        );
    }
}

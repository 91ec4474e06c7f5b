//! A visitor sees no more than a client would.

use std::fs;
use std::net::SocketAddr;

use serde_json::json;
use synod_keeper::Keeper;
use tempfile::TempDir;

use super::http::{Http, LINES, restrict};
use crate::client::Client;
use crate::process::Ensemble;
use crate::support::{free_port, own_and_watch, put, runtime};

/// The commands that show paths, data or sessions.
const PRIVATE: [&str; 7] = ["cons", "dump", "hash", "node", "sessions", "wchc", "wchp"];

/// The identity of the login `bob:digest`.
const DIGEST: &str = "bob:SVrDVFxinZOc4Zv0wjHQHyzGtk8=";

/// Starts a server whose JAAS file has the user `bob` with the password `a:b`.
fn start(lines: &str) -> (Ensemble, Http) {
    let directory = TempDir::new().unwrap();
    let jaas = directory.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    let text = format!("Server {{ {module} required user_bob=\"a:b\"; }};");
    fs::write(&jaas, text).unwrap();
    let key = "java.security.auth.login.config";
    let one = Ensemble::start(1, &format!("{LINES}{key}={}\n{lines}", jaas.display()));
    let http = Http::admin(&one, 0);
    (one, http)
}

/// Creates `/world`, `/sasl` and `/digest`, each for that scheme alone. Each has a child that is
/// open to all, and below it a watched ephemeral node.
fn fill(one: &Ensemble) -> Client {
    let mut client = Client::connect(one.addresses[0]).unwrap();
    for (scheme, id) in [("world", "anyone"), ("sasl", "bob"), ("digest", DIGEST)] {
        put(&mut client, &format!("/{scheme}"), "secret");
        put(&mut client, &format!("/{scheme}/open"), "");
        let path = format!("/{scheme}/open/e");
        own_and_watch(&mut client, &path);
        restrict(&mut client, &format!("/{scheme}"), scheme, id);
    }
    client
}

#[track_caller]
fn assert_reads(http: &Http, expected: &[&str]) {
    for scheme in ["world", "sasl", "digest"] {
        let may_read = expected.contains(&scheme);
        let answer = http.get(&format!("/commands/node?path=/{scheme}"));
        assert_eq!(answer.status, if may_read { 200 } else { 403 }, "{scheme}");
        assert_eq!(answer.body.contains("c2VjcmV0"), may_read, "{scheme}");
        for command in ["dump", "wchc", "wchp"] {
            let list = http.command(command).to_string();
            let is_listed = list.contains(&format!("/{scheme}/open/e"));
            assert_eq!(is_listed, may_read, "{scheme} in {list}");
        }
    }
}

#[track_caller]
fn assert_refused(http: &Http, status: u16) {
    for name in PRIVATE {
        for parent in ["commands", "page"] {
            let answer = http.get(&format!("/{parent}/{name}"));
            assert_eq!(answer.status, status, "{name}: {}", answer.body);
            let has_challenge = answer.head.contains("www-authenticate: Basic");
            assert_eq!(has_challenge, status == 401 && parent == "commands");
        }
    }
}

#[test]
fn paths_and_sessions_need_a_verified_login() {
    let (one, http) = start("");
    let client = fill(&one);
    assert_refused(&http, 401);
    assert_refused(&http.with("Authorization: Basic %"), 401);
    for login in ["super:wrong", "bob:digest", "bob:", "bob", ":"] {
        assert_refused(&http.login(login), 401);
    }
    assert!(one.log(0).contains("127.0.0.1: a wrong user or password"));
    assert_reads(&http.login("bob:a:b"), &["world", "sasl"]);
    assert_reads(&http.login("super:test"), &["world", "sasl", "digest"]);

    let session = client.session.session;
    let index = http.get("/commands").body;
    for link in index.split('"').skip(1).step_by(2).chain(["/metrics"]) {
        let body = http.get(link).body;
        for secret in ["/world", &session.to_string(), &session.0.to_string()] {
            assert!(!body.contains(secret), "{link}: {body}");
        }
    }
}

#[test]
fn a_key_admits_visitors_as_ordinary_clients() {
    let (one, http) = start("synod.admin.anonymous=true");
    let _client = fill(&one);
    assert_reads(&http, &["world"]);
    assert_reads(&http.login("super:wrong"), &["world"]);
    assert_reads(&http.login("bob:digest"), &["world", "digest"]);
    let node = http.login("bob:digest").command("node?path=/digest");
    assert_eq!(node["acl"], json!([["digest", DIGEST, 31]]));

    let named = |host: &str| Http {
        address: http.address,
        headers: format!("Host: {host}\r\n"),
    };
    for host in ["LOCALHOST:1", "[::1]:8080"] {
        named(host).command("node");
    }
    for host in ["example.org", "127.0.0.1.example.org:8080", ""] {
        assert_refused(&named(host), 401);
        assert_refused(&named(host).login("bob:digest"), 401);
        named(host).login("bob:a:b").command("node");
        named(host).command("mntr");
    }
}

#[test]
fn a_required_scheme_holds_for_visitors() {
    let (_one, http) = start("synod.admin.anonymous=true\nsessionRequireClientSASLAuth=true");
    assert_refused(&http, 401);
    assert_refused(&http.login("bob:digest"), 401);
    http.login("bob:a:b").command("node");
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "macOS has no address 127.0.0.2")]
fn no_data_is_shown_at_an_address_without_the_plain_port() {
    // Only some systems have a second address for loopback.
    if std::net::TcpListener::bind(SocketAddr::from(([127, 0, 0, 2], 0))).is_ok() {
        let (_one, http) = start("synod.admin.anonymous=true\nadmin.serverAddress=127.0.0.2");
        assert_refused(&http, 403);
        assert_refused(&http.login("super:test"), 403);
        http.command("mntr");
    }
}

#[test]
fn a_server_with_only_tls_shows_no_data() {
    let directory = TempDir::new().unwrap();
    let own = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
    let store = own.signing_key.serialize_pem() + &own.cert.pem();
    fs::write(directory.path().join("own.pem"), store).unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let text = format!(
        "{LINES}admin.serverPort={}\ndataDir={directory}\nsynod.admin.anonymous=true\n\
         secureClientPort=0\nsecureClientPortAddress=127.0.0.1\nssl.clientAuth=none\n\
         ssl.keyStore.location={directory}/own.pem",
        address.port(),
        directory = directory.path().display(),
    );
    let runtime = runtime();
    let _keeper = runtime
        .block_on(Keeper::start(text.parse().unwrap()))
        .unwrap();
    let headers = format!("Host: {address}\r\n");
    let http = Http { address, headers };
    assert_refused(&http, 403);
    assert_refused(&http.login("super:test"), 403);
    assert_eq!(http.command("conf")["client_port"], -1);
}

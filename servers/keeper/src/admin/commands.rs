//! The commands of the admin server, with the names and the fields of ZooKeeper 3.9.

use std::collections::{BTreeMap, BTreeSet};

use hyper::header::ORIGIN;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use synod_zookeeper::wire::SessionId;
use synod_zookeeper::{Caller, ConnectionInfo};

use super::access::{Refusal, Visit, hidden_sessions, may_find};
use super::views::{self, MAX_ROWS};
use crate::shared::Shared;
use crate::words::{self, LISTS, NOT_SERVING, Paths, Summary, VERSION, in_background};

/// The commands, each with its other names after a bar. The last three are not ZooKeeper's.
const NAMES: &str = "configuration|conf|config connection_stat_reset|crst connections|cons dirs \
    dump environment|env|envi hash is_read_only|isro leader|lead monitor|mntr ruok \
    server_stats|srvr stat_reset|srst stats|stat voting_view watch_summary|wchs watches|wchc \
    watches_by_path|wchp zabstate members node sessions";

/// The other commands of ZooKeeper. A script that saves a snapshot must see a failure.
const ABSENT: &str = "get_trace_mask gtmk icfg initial_configuration last_snapshot lsnp observers \
    observer_connection_stat_reset obsr orst rest restore set_trace_mask snap snapshot stmk sysp \
    system_properties";

/// Returns a link to each command, in HTML.
pub(super) fn index(path: &str) -> String {
    let names = NAMES.split(' ').filter_map(|it| it.split('|').next());
    String::from_iter(names.map(|name| format!("<a href=\"{path}/{name}\">{name}</a>\n<br/>\n")))
}

/// Runs a command, and returns its JSON.
pub(super) async fn run(name: &str, head: Parts, visit: Visit) -> (StatusCode, String) {
    let name = match primary_name(name) {
        Ok(primary) => primary,
        Err(refusal) => return finish(name, Err(refusal)),
    };
    let shared = &*visit.shared;
    // These do not wait for a quorum, and a probe does not wait for the node of the log.
    match name {
        "ruok" if shared.is_serving() || shared.is_read_only() => {
            return finish(name, Ok(json!({})));
        }
        "ruok" => return finish(name, Err(not_serving())),
        "environment" => return finish(name, Ok(Value::from_iter(words::environment()))),
        "members" => return finish(name, Ok(views::members(shared).await)),
        "zabstate" => return finish(name, Ok(views::zab_state(shared).await)),
        _ => {}
    }
    let Some(summary) = Summary::take(shared).await else {
        return finish(name, Err(not_serving()));
    };
    let answer = match name {
        "monitor" => Some(finish(name, Ok(monitor(summary).await))),
        "connection_stat_reset" | "stat_reset" => Some(finish(name, reset(&visit, &head))),
        _ => match figures(name, shared, &summary) {
            Some(values) => Some(finish(name, Ok(values))),
            None => {
                let work = move || {
                    let read = || list(name, &visit, &summary, &head);
                    let listed = visit.shared.without_restore(read);
                    finish(name, listed.unwrap_or_else(|| Err(not_serving())))
                };
                in_background(&LISTS, work).await
            }
        },
    };
    answer.unwrap_or((StatusCode::INTERNAL_SERVER_ERROR, String::new()))
}

fn primary_name(name: &str) -> Result<&'static str, Refusal> {
    if ABSENT.split(' ').any(|it| it == name) {
        let mut why = format!("this server lacks {name}");
        if name.starts_with("snap") || name.starts_with("rest") {
            why += "; a backup is made by synod-ctl backup save";
        }
        return Err(Refusal(StatusCode::NOT_IMPLEMENTED, why));
    }
    let mut all = NAMES.split(' ');
    let names = all.find(|names| names.split('|').any(|it| it == name));
    let primary = names.and_then(|names| names.split('|').next());
    // This status is ZooKeeper's.
    primary.ok_or_else(|| Refusal(StatusCode::OK, format!("Unknown command: {name}")))
}

/// With ZooKeeper's status, a probe of liveness passes without a quorum.
fn not_serving() -> Refusal {
    Refusal(StatusCode::OK, NOT_SERVING.trim_end().into())
}

fn finish(name: &str, outcome: Result<Value, Refusal>) -> (StatusCode, String) {
    let (status, error, mut values) = match outcome {
        Ok(values) => (StatusCode::OK, None, values),
        Err(Refusal(status, error)) => (status, Some(error), json!({})),
    };
    values["command"] = name.into();
    values["error"] = error.into();
    // Scripts search ZooKeeper's output for lines such as `"error" : null`.
    let text = format!("{values:#}");
    let lines = text.lines().map(|line| match line.split_once("\": ") {
        // Only the end of a key is a second quotation mark that has no backslash before it.
        Some((key, value)) if key.contains('"') && !key.ends_with('\\') => {
            format!("{key}\" : {value}\n")
        }
        Some(_) | None => format!("{line}\n"),
    });
    (status, lines.collect())
}

/// Runs a command whose answer is short and public. Returns `None` for all others.
fn figures(name: &str, shared: &Shared, summary: &Summary) -> Option<Value> {
    Some(match name {
        "configuration" => {
            let settings = words::settings(shared).into_iter();
            Value::from_iter(settings.map(|(key, value)| (snake_case(key), value)))
        }
        "dirs" => {
            let bytes = summary.report.metrics.disk_used_bytes;
            json!({ "datadir_size": bytes, "logdir_size": bytes })
        }
        "is_read_only" => json!({ "read_only": summary.mode == "read-only" }),
        "server_stats" => server_stats(summary),
        "watch_summary" => json!({
            "num_connections": summary.statistics.watchers,
            "num_paths": summary.statistics.watched_paths,
            "num_total_watches": summary.statistics.watches,
        }),
        "leader" => views::leader(shared, summary),
        "voting_view" => views::voting_view(shared),
        _ => return None,
    })
}

async fn monitor(summary: Summary) -> Value {
    let summary = summary.with_open_files().await;
    let texts = summary.texts().map(|(name, it)| (name, it.into()));
    Value::from_iter(summary.figures().chain(texts))
}

/// Any site can make a browser send a GET or a POST, but the POST then has an origin.
fn reset(visit: &Visit, head: &Parts) -> Result<Value, Refusal> {
    if head.method != Method::POST || head.headers.contains_key(ORIGIN) {
        let why = "a reset needs a POST that is not from a browser, such as curl -X POST";
        return Err(Refusal(StatusCode::FORBIDDEN, why.into()));
    }
    visit.check_local_or_login(&head.headers)?;
    visit.shared.inspect(|machine| machine.reset_statistics());
    Ok(json!({}))
}

/// Runs a command whose answer grows with the clients or the tree. This blocks.
fn list(name: &str, visit: &Visit, summary: &Summary, head: &Parts) -> Result<Value, Refusal> {
    let shared = &*visit.shared;
    if name == "stats" {
        let mut values = with_connections(server_stats(summary), shared, connection);
        // A monitoring system still gets the figures.
        if visit.check_local_or_login(&head.headers).is_err() {
            values["connections"] = json!([]);
            values["is_cut"] = true.into();
        }
        return Ok(values);
    }
    let caller = &visit.caller(&head.headers)?;
    let by_session = |(session, path): (SessionId, String)| (session.0.to_string(), path.into());
    let by_path = |(session, path): (SessionId, String)| (path, session.0.into());
    let watches = |key, arrange| paths(Paths::watches(shared), shared, caller, key, arrange);
    Ok(match name {
        "connections" => {
            let hidden = hidden_sessions(shared, caller);
            with_connections(json!({}), shared, |it| with_session(it, shared, &hidden))
        }
        "watches" => watches("session_id_to_watched_paths", by_session as Arrange),
        "watches_by_path" => watches("path_to_session_ids", by_path),
        "dump" => {
            let key = "session_id_to_ephemeral_paths";
            let mut values = paths(Paths::ephemerals(shared), shared, caller, key, by_session);
            // Only the leader knows a deadline. This is that of a client that has just spoken.
            let now = shared.uptime();
            let deadline = |timeout| now.saturating_add(timeout).as_millis().to_string();
            let sessions = views::first_sessions(shared, caller).into_iter();
            let pairs = sessions.map(|it| (deadline(it.timeout), it.id.0.into()));
            values["expiry_time_to_session_ids"] = group(pairs);
            values
        }
        // The digest depends on all data, so it needs a login, too.
        "hash" => {
            let (zxid, tree) = words::tree(shared);
            json!({ "digests": [{ "zxid": zxid.0, "digest": tree.digest(), "digest_version": 2 }] })
        }
        "sessions" => views::sessions(shared, caller),
        _ => views::node(shared, caller, head.uri.query().unwrap_or_default())?,
    })
}

fn server_stats(summary: &Summary) -> Value {
    let figures = Value::from_iter(summary.figures());
    let same = "avg_latency max_latency min_latency outstanding_requests packets_received \
        packets_sent uptime";
    let mut values = Value::from_iter(same.split(' ').map(|name| (name, figures[name].clone())));
    values["server_state"] = summary.mode.into();
    values["last_processed_zxid"] = summary.zxid.0.into();
    values["num_alive_client_connections"] = summary.statistics.connections.into();
    values["data_dir_size"] = summary.report.metrics.disk_used_bytes.into();
    values["log_dir_size"] = values["data_dir_size"].clone();
    json!({
        "version": VERSION,
        "read_only": summary.mode == "read-only",
        "node_count": figures["znode_count"],
        "server_stats": values,
    })
}

/// Adds the connections of both ports to `values`, in one list.
fn with_connections(
    mut values: Value,
    shared: &Shared,
    describe: impl Fn(&ConnectionInfo) -> Value,
) -> Value {
    let all = shared.inspect(|machine| Vec::from_iter(machine.connections().take(MAX_ROWS + 1)));
    values["connections"] = all.iter().take(MAX_ROWS).map(describe).collect();
    values["secure_connections"] = json!([]);
    values["is_cut"] = (all.len() > MAX_ROWS).into();
    values
}

fn connection(connection: &ConnectionInfo) -> Value {
    json!({
        "remote_socket_address": connection.peer.to_string(),
        "interest_ops": 1,
        "outstanding_requests": connection.outstanding,
        "packets_received": connection.traffic.received,
        "packets_sent": connection.traffic.sent,
    })
}

fn with_session(info: &ConnectionInfo, shared: &Shared, hidden: &BTreeSet<SessionId>) -> Value {
    let mut values = connection(info);
    let session = info.session.filter(|it| !hidden.contains(it));
    values["session_id"] = session.map_or(0, |session| session.0).into();
    values["session_timeout"] = json!(info.timeout.as_millis());
    values["established"] = json!(words::established_ms(info, shared));
    values["min_latency"] = json!(info.traffic.latency_min.as_millis());
    values["avg_latency"] = (words::average_latency_ms(&info.traffic) as u64).into();
    values["max_latency"] = json!(info.traffic.latency_max.as_millis());
    values
}

/// A function that makes a key and a value of a session and its path.
type Arrange = fn((SessionId, String)) -> (String, Value);

/// Returns those of the paths that the caller may know of, in groups under `key`.
fn paths(all: Paths, shared: &Shared, caller: &Caller, key: &str, arrange: Arrange) -> Value {
    let (_, tree) = words::tree(shared);
    let hidden = hidden_sessions(shared, caller);
    let pairs = all.pairs.into_iter().filter(|it| !hidden.contains(&it.0));
    let visible = pairs.filter(|(_, path)| may_find(caller, &tree, path));
    json!({ key: group(visible.map(arrange)), "is_cut": all.is_cut })
}

fn group(pairs: impl Iterator<Item = (String, Value)>) -> Value {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (key, value) in pairs {
        groups.entry(key).or_default().push(value);
    }
    Value::from_iter(groups)
}

fn snake_case(key: &str) -> String {
    let spell = |c: char| c.is_ascii_uppercase().then_some('_').into_iter().chain([c]);
    String::from_iter(key.chars().flat_map(spell)).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::sync::Arc;

    use hyper::header::AUTHORIZATION;
    use synod::test::MemoryCluster;
    use synod_monitor::Task;

    use super::*;
    use crate::Keeper;

    /// `super:test`, as a header and as a setting.
    const LOGIN: &str = "Basic c3VwZXI6dGVzdA==";
    const DIGEST: &str = "superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

    #[tokio::test]
    #[cfg_attr(
        all(windows, target_env = "gnu"),
        ignore = "zookeeper-client finds no runtime under MinGW"
    )]
    async fn another_machine_needs_a_login_to_reset_or_to_see_the_clients() {
        let directory = tempfile::tempdir().unwrap();
        let text = format!(
            "dataDir=/data\nclientPort=0\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\nDigestAuthenticationProvider.{DIGEST}"
        );
        let mut config: crate::Config = text.parse().unwrap();
        config.data_dir = directory.path().into();
        let node = MemoryCluster::new(1).node(1).on_event(|_| {});
        let keeper = Keeper::launch(config, node).await.unwrap();
        let address = keeper.local_addr().to_string();
        let _client = zookeeper_client::Client::connect(&address).await.unwrap();

        // The visit is only a value, so no packet goes to these addresses.
        let (remote, own) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
        let loopback = keeper.local_addr().ip();
        for (peer, local, login, is_admitted) in [
            (remote, loopback, None, false),
            (remote, loopback, Some("Basic YTpi"), false),
            (remote, loopback, Some(LOGIN), true),
            (loopback, IpAddr::from([127, 0, 1, 1]), None, true),
            (own, own, None, true),
        ] {
            let post = async |name| {
                let mut head = hyper::Request::post("/").body(()).unwrap().into_parts().0;
                head.headers
                    .extend(login.map(|it| (AUTHORIZATION, it.parse().unwrap())));
                let visit = Visit {
                    shared: Arc::clone(&keeper.shared),
                    task: Arc::new(Task::start("keeper_admin", 0)),
                    peer,
                    local,
                };
                run(name, head, visit).await
            };
            let (status, stats) = post("stats").await;
            assert!(status.is_success() && stats.contains("node_count"));
            let has_clients = stats.contains("remote_socket_address");
            assert_eq!(has_clients, is_admitted, "{peer} {login:?}");
            for name in ["srst", "crst"] {
                assert_eq!(post(name).await.0.is_success(), is_admitted, "{name}");
            }
            for name in ["ruok", "mntr", "srvr"] {
                assert!(post(name).await.1.contains("\"error\" : null"), "{name}");
            }
        }
        keeper.shutdown().await.unwrap();
    }
}

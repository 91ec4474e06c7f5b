//! The four-letter words, in the forms of ZooKeeper 3.9. Monitors parse them by position and by
//! pattern, so the lines and their order are a format. The admin server shows the same values.

mod lists;
mod summary;

use std::time::Duration;

use serde_json::{Value, json};
use synod_zookeeper::Tree;
use synod_zookeeper::wire::Zxid;
use tokio::sync::Semaphore;

pub(crate) use self::lists::{Paths, established_ms};
pub(crate) use self::summary::{Summary, average_latency_ms, report};
use crate::config::WORDS;
use crate::shared::Shared;

/// Clients choose their features by the leading number, and monitors require a date. The date is a
/// constant, so that builds are reproducible.
pub(crate) const VERSION: &str = concat!(
    "3.9.5-synod-",
    env!("CARGO_PKG_VERSION"),
    ", built on 1970-01-01 00:00 UTC"
);

pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// The queue of lists and digests, which together take at most one core.
pub(crate) static LISTS: Semaphore = Semaphore::const_new(1);

/// Returns the answer to a word, or `None` if the connection is to be closed without one.
pub(crate) async fn answer(word: [u8; 4], shared: &Shared) -> Option<String> {
    let word = *WORDS.iter().find(|known| known.as_bytes() == word)?;
    if !shared.config.words.contains(&word) {
        return Some(format!(
            "{word} is not executed because it is not in the whitelist.\n"
        ));
    }
    // A probe of liveness must not wait for the node of the log, which may be busy or absent.
    match word {
        "ruok" => return Some("imok".into()),
        "envi" => return Some(format!("Environment:\n{}", lines(environment()))),
        _ => {}
    }
    let Some(summary) = Summary::take(shared).await else {
        return Some(if word == "isro" { "null" } else { NOT_SERVING }.into());
    };
    Some(match word {
        "isro" if summary.mode == "read-only" => "ro".into(),
        "isro" => "rw".into(),
        "conf" => configuration(shared),
        "dirs" => {
            let bytes = summary.report.metrics.disk_used_bytes;
            format!("datadir_size: {bytes}\nlogdir_size: {bytes}\n")
        }
        "hash" => {
            let (zxid, tree) = shared.without_restore(|| tree(shared))?;
            let digest = in_background(&LISTS, move || tree.digest()).await?;
            format!("{zxid} : {digest}\n")
        }
        "srvr" => summary.srvr(""),
        "stat" => summary.srvr(&lists::clients(shared)),
        "mntr" => summary.with_open_files().await.mntr(),
        "cons" => lists::connections(shared),
        "dump" => shared.without_restore(|| lists::sessions(shared))?,
        "wchs" => lists::watch_counts(shared),
        "wchc" => lists::watches_by_session(shared),
        "wchp" => lists::watches_by_path(shared),
        "crst" => reset(shared, "Connection"),
        "srst" => reset(shared, "Server"),
        _ => format!("{word} is not executed because this server lacks it.\n"),
    })
}

/// Returns the tree of this moment with its zxid. The clone takes constant time.
pub(crate) fn tree(shared: &Shared) -> (Zxid, Tree) {
    shared.inspect(|it| (it.state().zxid(), it.state().tree().clone()))
}

/// Runs long work beside the thread that serves clients, when `queue` permits it. Returns `None`
/// after a panic.
pub(crate) async fn in_background<T: Send + 'static>(
    queue: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let permit = queue.acquire().await;
    // The work goes on if its caller is dropped, so the permit stays with the work.
    let done = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.ok()
}

pub(crate) fn environment() -> [(&'static str, Value); 3] {
    [
        ("zookeeper.version", VERSION.into()),
        ("os.name", std::env::consts::OS.into()),
        ("os.arch", std::env::consts::ARCH.into()),
    ]
}

/// Returns the settings that a standalone server has, too.
pub(crate) fn settings(shared: &Shared) -> [(&'static str, Value); 9] {
    let config = &shared.config;
    let plain = config.has_plain_port.then(|| shared.address.port());
    let secure = config.security.secure_address.as_ref().map(|it| it.port);
    let directory = config.data_dir.to_string_lossy().escape_debug().to_string();
    let connections = config.max_connections_per_address.unwrap_or(0);
    let ms = |time: Duration| json!(time.as_millis());
    [
        ("clientPort", plain.map_or(-1, i32::from).into()),
        ("secureClientPort", secure.map_or(-1, i32::from).into()),
        ("dataDir", directory.as_str().into()),
        ("dataLogDir", directory.into()),
        ("tickTime", ms(config.tick)),
        ("maxClientCnxns", connections.into()),
        ("minSessionTimeout", ms(config.min_session_timeout)),
        ("maxSessionTimeout", ms(config.max_session_timeout)),
        ("serverId", config.id.0.into()),
    ]
}

fn configuration(shared: &Shared) -> String {
    let config = &shared.config;
    let mut text = lines(settings(shared));
    if let Some(own) = shared.members().get(&config.id) {
        text += &format!(
            "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\n\
            peerType={}\nmembership: \n{}",
            config.init_limit,
            config.sync_limit,
            own.election_port,
            own.peer.port,
            u8::from(own.is_observer),
            shared.membership(),
        );
    }
    text
}

fn lines(pairs: impl IntoIterator<Item = (&'static str, Value)>) -> String {
    let line = |(key, value)| match value {
        Value::String(text) => format!("{key}={text}\n"),
        number => format!("{key}={number}\n"),
    };
    pairs.into_iter().map(line).collect()
}

/// Resets the counters of the server and those of its connections.
fn reset(shared: &Shared, subject: &str) -> String {
    shared.inspect(|machine| machine.reset_statistics());
    format!("{subject} stats reset.\n")
}

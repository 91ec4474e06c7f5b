//! The task that loads certificates again when their files change.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_monitor::Task;
use synod_time::Clock as _;
use tokio::task::spawn_blocking;

use crate::config::{CtlProtection, Security};
use crate::shared::Shared;
use crate::small_file;

/// The time between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(1);

/// The bytes of all files. Their dates would miss a link that points to an older file.
type Contents = Vec<Option<Vec<u8>>>;

/// Keeps the certificates of all ports equal to their files, as far as these are usable.
pub(crate) async fn run(shared: &Shared) -> ! {
    let task = Task::start("keeper_certificates", shared.config.id.0);
    let mut loaded = None;
    // A server without TLS has no files.
    while loaded
        .as_ref()
        .is_none_or(|files: &Contents| !files.is_empty())
    {
        shared.clock.sleep_until(shared.now() + INTERVAL).await;
        let security = shared.config.security.clone();
        let earlier = loaded.take();
        let renewed = spawn_blocking(move || renew(&security, earlier)).await;
        let renewed = renewed.unwrap_or_else(|why| Err(why.to_string()));
        task.attempted(shared.now(), &renewed);
        shared.has_renewal_failed.store(renewed.is_err(), Relaxed);
        loaded = renewed.ok();
    }
    task.finished();
    std::future::pending().await
}

/// Loads the files unless they have the contents `loaded`, and returns their contents.
fn renew(security: &Security, loaded: Option<Contents>) -> Result<Contents, String> {
    let peers = security.peers.iter().map(|peers| &peers.tls);
    let stores = peers.chain(&security.clients);
    let ctl = security
        .ctl
        .as_ref()
        .and_then(|ctl| ctl.protection.as_ref());
    let files = stores.clone().flat_map(|tls| tls.files());
    let files = files.chain(ctl.iter().flat_map(|ctl| &ctl.files));
    let contents = Vec::from_iter(files.map(|path| small_file::read(path).ok()));
    if loaded.as_ref() != Some(&contents) {
        // A fault in the files of one port must not keep the other ports from their renewal.
        let reloaded = stores
            .map(|tls| tls.reload())
            .chain(ctl.map(CtlProtection::reload));
        let errors = Vec::from_iter(reloaded.filter_map(Result::err));
        if !errors.is_empty() {
            return Err(errors.join("; "));
        }
    }
    Ok(contents)
}

//! The commands `locks list` and `locks break`.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{LeaseInfo, LeaseState, Owner};
use synod::lock::replicated::LogLocks;
use synod::lock::{self, Config, Error, Locks, ServerError, TokioClock};
use synod::{Api, FailureKind, StartError};

use crate::args::LockAction;
use crate::connection::Target;
use crate::errors::Failure;
use crate::json;
use crate::output::{log_line, print_line};

/// The number of names that are read at once, and of locks that are then inspected together.
const PAGE: usize = 256;

pub(crate) async fn run(target: &Target, action: LockAction) -> Result<(), Failure> {
    let backend = backend(target).await?;
    let (locks, driver) = lock::open_with(backend, TokioClock::new(), Config::default())?;
    tokio::spawn(driver.run());
    match action {
        LockAction::List { prefix, json } => {
            let found = list(&locks, &prefix.unwrap_or_default()).await?;
            if json {
                print_line(&json::locks(&found));
            } else if found.is_empty() {
                log_line(target.program, "found no lock that is held or awaited");
            } else {
                for (name, leases) in found {
                    for lease in leases {
                        print_line(&format!("{name:?}: {lease}"));
                    }
                }
            }
            Ok(())
        }
        LockAction::Break {
            name,
            reason,
            owner,
        } => break_lease(&locks, &name, owner, &reason).await,
    }
}

/// Finds the built-in locks, or else those of a `LockService`. Both attempts are queries, so they
/// change no state, whatever the cluster makes of their bytes.
async fn backend(target: &Target) -> Result<LogLocks, String> {
    let client = target.builder.clone().connect::<AnyApi>().await;
    let built_in = client.map_err(|error| error.to_string())?.locks();
    let refusal = match built_in.names("", 0).await {
        Ok(_) => return Ok(built_in),
        Err(ServerError::Unusable(why)) => why,
        Err(ServerError::Unreachable(why) | ServerError::Unknown(why)) => return Err(why),
    };
    #[allow(deprecated, reason = "such clusters still run")]
    let connected = lock::connect(target.builder.clone()).await;
    connected.map_err(|error| match error {
        _ if error.kind() == FailureKind::PermissionDenied => refusal,
        StartError::Setting { .. } => "the cluster has no locks: its servers must be started with \
            `service(BuiltIn::Locks)`, or as a `LockService`"
            .into(),
        other => other.to_string(),
    })
}

/// Returns the leases of each lock whose name begins with `prefix`, in the order of the names.
async fn list(locks: &Locks, prefix: &str) -> Result<Vec<(Arc<str>, Vec<LeaseInfo>)>, Error> {
    // The first page begins after the prefix, which may be a name itself.
    let mut names = Vec::from_iter((!prefix.is_empty()).then(|| Arc::<str>::from(prefix)));
    loop {
        let mut page = locks.names(names.last().map_or("", |it| it), PAGE).await?;
        page.retain(|name| name.starts_with(prefix));
        let is_last = page.len() < PAGE;
        names.extend(page);
        if is_last {
            break;
        }
    }
    let inspect = async |name: Arc<str>| locks.status(&name).await.map(|leases| (name, leases));
    let statuses = stream::iter(names).map(inspect).buffered(PAGE);
    let mut found: Vec<_> = statuses.try_collect().await?;
    found.retain(|(_, leases)| !leases.is_empty());
    Ok(found)
}

/// Ends the lease of `owner`, or else that of the only holder.
async fn break_lease(
    locks: &Locks,
    name: &str,
    owner: Option<Owner>,
    reason: &str,
) -> Result<(), Failure> {
    let mut leases = locks.status(name).await?;
    leases.retain(|lease| match (owner, &lease.state) {
        (Some(owner), _) => lease.owner == owner,
        (None, LeaseState::Holding(_) | LeaseState::Lingering) => true,
        (None, LeaseState::Waiting | LeaseState::Broken(_)) => false,
    });
    let LeaseInfo { owner, label, .. } = match (&leases[..], owner) {
        ([only], _) => only,
        ([], None) => return Err(format!("the lock {name:?} has no holder").into()),
        ([], Some(owner)) => return Err(format!("{owner} has no lease of {name:?}").into()),
        (several, _) => {
            let lines = String::from_iter(several.iter().map(|lease| format!("\n  {lease}")));
            let why = format!("the lock {name:?} has several holders; choose one with --owner:");
            return Err((why + &lines).into());
        }
    };
    let lease = format!("the lease of {label:?} on {name:?} (owner {owner})");
    match locks.break_lock(name, *owner, reason).await {
        Ok(true) => print_line(&format!("broke {lease}")),
        Ok(false) => return Err(format!("{lease} has ended meanwhile").into()),
        // Without the owner, a repetition could end the lease of the next holder.
        Err(Error::Server(error)) if error.may_have_effect() => {
            return Err(format!("{error}; repeat the command with --owner {owner}").into());
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// The requests of an unknown application. These commands send none of them.
struct AnyApi;

impl Api for AnyApi {
    type Command = ();
    type Response = ();
    type Query = ();
    type Answer = ();
}

//! The replies of the script: lines of fields between tabs, or an error with a code.

use core::time::Duration;

use synod_lock::protocol::{LeaseInfo, LeaseState, Outcome};
use synod_lock::{Mode, ServerError, Token};

use crate::error::CommandError;

/// Returns the outcome, and with a grant the id of the server.
pub(super) fn outcome(reply: &str) -> Option<(Outcome, Option<&str>)> {
    let mut lines = reply.lines();
    let mut fields = lines.next()?.split('\t');
    let outcome = match fields.next()? {
        "granted" => Outcome::Granted(Token(fields.next()?.parse().ok()?)),
        "blocked" => Outcome::Blocked {
            by: fields.next()?.into(),
            retry_after: duration(fields.next()?)?,
        },
        "ended" => Outcome::Ended,
        "not held" => Outcome::NotHeld,
        "recalled" => Outcome::Recalled,
        "broken" => Outcome::Broken(fields.next()?.into()),
        "leases" => Outcome::Leases(lines.map(lease).collect::<Option<_>>()?),
        _ => return None,
    };
    Some((outcome, fields.next().filter(|id| !id.is_empty())))
}

fn lease(line: &str) -> Option<LeaseInfo> {
    let [owner, label, mode, state, detail, age, remaining] =
        Vec::from_iter(line.split('\t')).try_into().ok()?;
    Some(LeaseInfo {
        owner: owner.parse().ok()?,
        label: label.into(),
        mode: match mode {
            "exclusive" => Mode::Exclusive,
            "shared" => Mode::Shared,
            "read" => Mode::ReadLease,
            permits => Mode::Permit(permits.parse().ok()?),
        },
        state: match state {
            "queued" | "unordered" => LeaseState::Waiting,
            "holding" => LeaseState::Holding(Token(detail.parse().ok()?)),
            "lingering" => LeaseState::Lingering,
            "broken" => LeaseState::Broken(detail.into()),
            _ => return None,
        },
        age: duration(age)?,
        remaining: duration(remaining)?,
    })
}

fn duration(millis: &str) -> Option<Duration> {
    millis.parse().ok().map(Duration::from_millis)
}

/// Decides whether a command may have taken effect, and adds the remedy.
pub(super) fn failure(address: &str, error: CommandError) -> ServerError {
    let named = |text: &str| format!("Redis at {address}: {text}").replace(char::is_control, " ");
    let text = match error {
        CommandError::NotSent(text) => return ServerError::Unreachable(named(&text)),
        CommandError::NoReply(text) => return ServerError::Unknown(named(&text)),
        CommandError::Refused(text) => text,
    };
    let (code, detail) = text.split_once(' ').unwrap_or((&text, ""));
    let rule = match code {
        "QUARANTINE" => return ServerError::Unreachable(named(&format!(
            "it is new, has restarted or has lost data, and stays in quarantine for another {detail} ms of max_ttl: \
             wait, or call `end_quarantine` if no client holds a lock"
        ))),
        "LOADING" | "BUSY" | "NOREPLICAS" => return ServerError::Unreachable(named(&text)),
        "EVICTS" => format!("maxmemory-policy ({detail}) must be noeviction, or a held lock can vanish: change it, or use another server"),
        "FOREIGN" => format!("the key {detail:?} must be absent or in format 1 of synod-redis: choose another prefix, upgrade this client, or delete the key"),
        "READONLY" | "MASTERDOWN" => "it is a replica, and only a primary grants locks: use the address of the primary".to_owned(),
        "OOM" => "its memory has reached maxmemory, and a lock needs a key: raise maxmemory or delete data".to_owned(),
        "MISCONF" => "it cannot write to its disk, and refuses writes: see its log".to_owned(),
        "CROSSSLOT" | "MOVED" | "ASK" | "CLUSTERDOWN" => "it is in a Redis Cluster, which is not supported: use a standalone server".to_owned(),
        // Before a login, Redis does not even parse a command with more than ten words.
        _ if matches!(code, "NOAUTH" | "WRONGPASS") || detail.contains("unauthenticated") => "it needs a valid login: check the user and the password".to_owned(),
        _ if code == "NOPERM" || detail.contains("The user executing the script") || detail.contains("ACL failure") => {
            format!("its ACL must permit the commands in the README of synod-redis ({text})")
        }
        _ if detail.contains("DB index") => format!("the database in the URL must exist ({text})"),
        // Redis does not roll back a script that fails.
        _ => return ServerError::Unknown(named(&text)),
    };
    ServerError::Unusable(named(&rule))
}

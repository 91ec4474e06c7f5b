//! The verdict of `status --check`.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::connection::Target;
use crate::health;
use crate::poll::{self, Poll};
use crate::report::Report;

/// How long members may take to catch up. Under load they are always a little late.
const CATCH_UP: Duration = Duration::from_secs(2);

/// The pause between two polls.
const PAUSE: Duration = Duration::from_millis(50);

/// Polls until each member has applied what was committed at the first poll. Returns the last poll
/// and its warnings.
pub(crate) async fn run(target: &Target) -> (Poll, Vec<String>) {
    let mut poll = poll::collect(target).await;
    let committed = health::committed(&poll.reports);
    let until = Instant::now() + CATCH_UP;
    loop {
        let mut warnings = health::warnings(&poll.reports);
        if !warnings.is_empty() {
            return (poll, warnings);
        }
        let members = poll.reports.values().flatten();
        let verdicts = members.map(|report| lateness(target, report, committed));
        warnings.extend(
            futures::future::join_all(verdicts)
                .await
                .into_iter()
                .flatten(),
        );
        if warnings.is_empty() || Instant::now() > until {
            return (poll, warnings);
        }
        sleep(PAUSE).await;
        poll = poll::collect(target).await;
    }
}

/// Returns a warning if a member has not caught up.
async fn lateness(
    _target: &Target,
    Report { view, .. }: &Report,
    committed: u64,
) -> Option<String> {
    let (node, applied) = (view.node.0, view.applied.0);
    if applied < committed {
        return Some(format!(
            "node {node} has applied {applied} of {committed} committed entries"
        ));
    }
    None
}

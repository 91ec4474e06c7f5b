//! The task that makes a host follow the layout, and moves the groups that the host leads.
//!
//! The task stores nothing. It derives each step from the layout and from the members of the group,
//! so after a crash, the next leader continues the move.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use synod_core::{Change, GroupId, LogIndex, ReadLevel, Role, Status};
use synod_node::Handle;
use tokio::time::{Instant, sleep};

use crate::Result;
use crate::host::Host;
use crate::layout::{self, Layout, Move};

/// The pause between two rounds, while groups move.
const PAUSE: Duration = Duration::from_millis(20);

/// The time that a step gets in one round. The next round continues it.
const STEP: Duration = Duration::from_secs(2);

/// Runs until the replicas of this host cannot be started or deleted.
pub(crate) async fn run(host: &Host) -> Result<()> {
    let mut followed = Arc::new(Layout::default());
    loop {
        // The order matters. A leader that reads the layout after its election never acts on an
        // older target than an earlier leader did.
        let leaders = Leader::all_of(host).await;
        let Some(seen) = read_layout(host).await else {
            sleep(PAUSE).await;
            continue;
        };
        let layout = host.layout();
        if layout.version != followed.version {
            if host.replicas.stop_surplus(&layout).await {
                // Their deletion needs another read.
                continue;
            }
            host.replicas.follow(&layout).await?;
        }
        if layout.hosts != followed.hosts {
            // A start restores the snapshot, and so has the addresses before it has a quorum.
            host.directory.snapshot().await.ok();
        }
        followed = Arc::clone(&layout);

        if layout.moves.is_empty() {
            let changed = |status: &Status| status.applied > seen;
            host.directory
                .wait_for_status(changed, Duration::MAX)
                .await?;
        } else {
            join_all(leaders.iter().map(|it| it.try_step(host, &layout))).await;
            sleep(PAUSE).await;
        }
    }
}

/// Reads the present layout. Returns `None` while the directory has no quorum.
async fn read_layout(host: &Host) -> Option<LogIndex> {
    // The local copy may have the addresses that the quorum needs.
    host.refresh(ReadLevel::Stale).await.ok()?;
    host.refresh(ReadLevel::Linearizable).await.ok()
}

/// A node that leads a moving group.
struct Leader {
    group: GroupId,
    node: Handle,
    /// Its status before the host has read the layout.
    seen: Status,
}

impl Leader {
    async fn all_of(host: &Host) -> Vec<Self> {
        let mut leaders = Vec::new();
        for &group in host.layout().moves.keys() {
            if let Some(node) = host.replicas.get(group)
                && let Ok(seen) = node.status().await
                && seen.role == Role::Leader
            {
                leaders.push(Self { group, node, seen });
            }
        }
        leaders
    }

    async fn try_step(&self, host: &Host, layout: &Layout) {
        let began = Instant::now();
        // A quick failure is a change of the leader, and needs no operator.
        if let Some(to) = layout.moves.get(&self.group)
            && let Err(error) = self.step(host, to).await
            && began.elapsed() >= STEP
        {
            tracing::warn!("the move of group {} waits: {error}", self.group.0);
        }
    }

    async fn step(&self, host: &Host, to: &Move) -> Result<()> {
        let Self { node, seen, .. } = self;
        if node.status().await?.era != seen.era {
            return Ok(());
        }
        let old = seen.voters.iter().find(|it| !to.target.contains(it));
        let new = Vec::from_iter(to.target.iter().filter(|it| !seen.voters.contains(it)));
        // All new hosts become learners first, so that one that is down keeps no other one out.
        let absent = new.iter().find(|it| !seen.learners.contains(it));
        let change = match (absent, old, new.first(), seen.learners.first()) {
            (Some(&&absent), ..) => Change::AddLearner(absent),
            // These calls wait until the new voters have caught up.
            (_, Some(&old), Some(&&new), _) => {
                return Ok(node.replace_voter(old, new, STEP).await?);
            }
            (_, None, Some(&&new), _) => return Ok(node.promote(new, STEP).await?),
            (_, Some(&old), None, _) => return Ok(node.demote(old, STEP).await?),
            (_, None, None, Some(&former)) => Change::RemoveLearner(former),
            (_, None, None, None) => return self.finish(host, to).await,
        };
        node.reconfigure_if(seen, change).await?;
        Ok(())
    }

    /// Tells the directory that the members are final. The former replicas are then deleted.
    async fn finish(&self, host: &Host, to: &Move) -> Result<()> {
        let Self { group, node, seen } = self;
        // A status may show a change that is not committed, or a leader that was already replaced.
        node.read_index(ReadLevel::Linearizable).await?;
        let is_committed = |now: &Status| now.committed >= seen.last;
        if node.wait_for_status(is_committed, STEP).await?.era != seen.era {
            return Ok(());
        }
        let moved = layout::Change::Moved {
            group: *group,
            since: to.since,
        };
        host.change(moved).await??;
        // A new host also takes its share of the leaders.
        if to.target[0] != seen.node {
            node.transfer(to.target[0]).await?;
        }
        Ok(())
    }
}

//! Sets on Raft: a write is an entry of the log, and a read is linearizable.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use synod_core::machine::Ticket;
use synod_core::replicated_log::{EntryKind, LogCommand, LogEvent, MemoryLog, Role};
use synod_core::replication::IdentitySource;
use synod_core::{ReadLevel, ReplicatedLog};
use synod_raft::{Config, Raft};
use synod_sim::{Event, Plan, Reply, Start, SystemUnderTest};

use crate::operation::{Answer, Item, Key, Op};
use crate::script::{Action, System, steady};

/// Five voters with the default settings.
#[derive(Clone, Copy, Debug)]
pub struct OnRaft;

impl SystemUnderTest for OnRaft {
    type Machine = Raft;
    type Disk = MemoryLog;

    fn start(&self, start: Start<'_>) -> Raft {
        let config = Config::builder(start.id)
            .voters(start.voters.iter().copied())
            .seed(start.seed)
            .identities(IdentitySource::Seed);
        let config = config.build().expect("these settings are valid");
        Raft::new(config, start.restored, start.now).expect("the disk is readable")
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        steady(plan);
    }
}

impl System for OnRaft {
    type Memory = BTreeMap<Key, Vec<Item>>;

    fn is_leader(raft: &Raft) -> bool {
        ReplicatedLog::status(raft).role == Role::Leader
    }

    fn command(&self, op: Op) -> LogCommand {
        match op {
            Op::Read(_) => LogCommand::Read(ReadLevel::Linearizable),
            Op::Add(key, item) => {
                LogCommand::Propose([key.0, item.0].map(u64::to_be_bytes).concat().into())
            }
        }
    }

    fn ticket(reply: Reply<Self>) -> Option<Ticket> {
        reply.ok().flatten()
    }

    fn handle(
        &self,
        sets: &mut Self::Memory,
        op_of: &dyn Fn(Ticket) -> Option<Op>,
        event: Event<Self>,
    ) -> Vec<Action<LogCommand>> {
        let mut actions = Vec::new();
        if let LogEvent::Committed(committed) = event {
            for (_, kind, payload, ticket) in committed.iter() {
                if kind == EntryKind::Command {
                    let mut payload = Bytes::clone(payload);
                    let key = Key(payload.get_u64());
                    let item = Item(payload.get_u64());
                    sets.entry(key).or_default().push(item);
                    actions.extend(ticket.map(|it| Action::Answer(it, Answer::Added(item))));
                }
            }
            actions.push(Action::Notify(LogCommand::Applied(committed.last())));
        } else if let LogEvent::Read { ticket, .. } = event
            && let Some(Op::Read(key)) = op_of(ticket)
        {
            let items = sets.get(&key).cloned().unwrap_or_default();
            actions.push(Action::Answer(ticket, Answer::Items(items)));
        }
        actions
    }
}

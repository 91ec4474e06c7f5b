//! Sets on primary-backup replication, whose machine executes the operations itself.

use synod_core::NodeId;
use synod_core::machine::Ticket;
use synod_sim::{Journal, Plan, Start, SystemUnderTest};

use crate::operation::Op;
use crate::primary_backup::{Event, Mode, Node, Record, Settings};
use crate::script::{Action, System, steady};

/// The id of the configuration master, beyond those of the replicas.
const MASTER: NodeId = NodeId(100);

/// Five replicas in this mode, and a configuration master on a sixth node.
#[derive(Clone, Copy, Debug)]
pub struct OnPrimaryBackup(pub Mode);

impl SystemUnderTest for OnPrimaryBackup {
    type Machine = Node;
    type Disk = Journal<Record>;

    fn start(&self, start: Start<'_, Vec<Record>>) -> Node {
        let settings = Settings {
            mode: self.0,
            master: MASTER,
            replicas: start.voters.to_vec(),
            bug: None,
        };
        Node::new(start.id, settings, start.restored, start.now)
    }

    fn adjust_plan(&self, plan: &mut Plan) {
        steady(plan);
        plan.nodes.push(MASTER);
    }
}

impl System for OnPrimaryBackup {
    type Memory = ();

    fn is_leader(node: &Node) -> bool {
        node.is_primary()
    }

    fn command(&self, op: Op) -> Op {
        op
    }

    fn ticket(reply: Option<Ticket>) -> Option<Ticket> {
        reply
    }

    fn handle(&self, (): &mut (), _: &dyn Fn(Ticket) -> Option<Op>, end: Event) -> Vec<Action<Op>> {
        Vec::from_iter(end.answer.map(|answer| Action::Answer(end.ticket, answer)))
    }
}

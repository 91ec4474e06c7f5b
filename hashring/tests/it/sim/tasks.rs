//! The execution of tasks: a task is a message that visits all participants in turn.

use bytes::Bytes;
use synod_hashring::metadata::{Command, MapUpdate, Rejected};
use synod_hashring::migration::{Answer, CatchUp, Step, Task};
use synod_hashring::{HashRange, KeyHash, NodeId};
use synod_sim::Kind;
use synod_sim::check::InvariantViolation;
use synod_sim::trace::{What, Who};

use super::cluster::{COORDINATOR, Item, MAP, SimContext, World};
use super::store::{Value, all};

/// A task on its way between participants.
#[derive(Clone)]
pub(crate) struct Parcel {
    task: Task,
    leg: usize,
    values: Vec<(KeyHash, Value)>,
    update: Option<MapUpdate>,
    answer: Answer,
}

impl Parcel {
    pub(crate) const fn new(task: Task) -> Self {
        Self {
            task,
            leg: 0,
            values: Vec::new(),
            update: None,
            answer: Answer::Done(Bytes::new()),
        }
    }

    /// Returns the position of the current participant, or `None` if the task is done.
    fn receiver(&self) -> Option<usize> {
        let place = |nodes: &[NodeId]| nodes[0].0 as usize;
        let work = &self.task.work;
        let (old, new) = (place(&work.before), place(&work.after));
        let way = match self.task.step {
            Step::Mirror => [Some(new), Some(old), None],
            Step::Undo | Step::Copy | Step::CatchUp | Step::Close => [Some(old), Some(new), None],
            Step::Flip => [Some(MAP), Some(new), Some(old)],
            Step::Drop => [Some(old), None, None],
        };
        *way.get(self.leg)?
    }
}

impl World {
    pub(crate) fn send(&mut self, stage: &mut SimContext<'_>, from: usize, parcel: Box<Parcel>) {
        match parcel.receiver() {
            Some(to) => self.post(stage, (from, to), Item::Task(parcel)),
            None => {
                let tell = Item::Tell(parcel.task.turn, parcel.answer);
                self.post(stage, (from, COORDINATOR), tell);
            }
        }
    }

    /// Executes the part of the current participant.
    pub(crate) fn task(&mut self, stage: &mut SimContext<'_>, mut parcel: Box<Parcel>) {
        let here = parcel.receiver().expect("the task is not done");
        let Task { turn, step, .. } = parcel.task;
        let span = parcel.task.work.what;
        if here != MAP && !self.stores[here].up {
            return;
        }
        if here != MAP && !self.stores[here].admits(&span, turn) {
            return stage.mark("tasks too late");
        }
        stage.note(Who::World, What::Client, || {
            let leg = parcel.leg;
            format!("s{here} has leg {leg} of {step:?} of {span}, {turn:?}")
        });
        if here == MAP {
            self.flip(stage, &mut parcel);
        } else {
            self.work(stage, here, &mut parcel);
        }
        let nth = turn.version << 32 | turn.life << 16 | turn.task;
        let may_be_lost = step < Step::Flip && parcel.leg == 0;
        if may_be_lost && stage.strikes(Kind::Own, (1, 0), nth, 10_000).is_some() {
            stage.mark("moves started again");
            let tell = Item::Tell(turn, Answer::Lost);
            return self.post(stage, (here, COORDINATOR), tell);
        }
        parcel.leg += 1;
        // The writes are already forwarded, and the task is repeated.
        let mirrors = step == Step::Mirror && parcel.receiver().is_none();
        if mirrors && stage.strikes(Kind::Own, (3, 0), nth, 300_000).is_some() {
            return stage.mark("mirrors started again");
        }
        self.send(stage, here, parcel);
    }

    /// Executes the part of the map.
    fn flip(&mut self, stage: &mut SimContext<'_>, parcel: &mut Parcel) {
        let version = parcel.task.turn.version;
        let mut command = Command::flip(&parcel.task);
        if self.late_flips {
            command.since = u64::MAX;
        }
        match self.map.change(command) {
            Ok(now) => {
                parcel.update = Some(self.map.updates(version));
                // The most critical moment: the old nodes have not received the new route.
                if stage.strikes(Kind::Own, (2, 0), now, 20_000).is_some() {
                    stage.later(0, Item::GiveUp(version));
                }
            }
            Err(Rejected::Changed { .. }) => parcel.answer = Answer::Displaced,
            Err(error) => stage.fail(InvariantViolation::new(
                "the map takes the flip",
                error.to_string(),
            )),
        }
    }

    /// Executes the part of a store.
    fn work(&mut self, stage: &mut SimContext<'_>, here: usize, parcel: &mut Parcel) {
        let Task { step, turn, .. } = parcel.task;
        let (span, after) = (parcel.task.work.what, parcel.task.work.after);
        let store = &mut self.stores[here];
        match (step, parcel.leg) {
            (Step::Mirror, 0) | (Step::Undo, 1) => _ = self.forget(stage, here, span, usize::MAX),
            (Step::Mirror, _) => {
                let stopped = store.mirror(span, after[0], turn.version);
                self.leave_open(stage, here, stopped);
            }
            (Step::Copy, 0) => (parcel.values, parcel.answer) = store.copy(&parcel.task),
            (Step::CatchUp, 0) => (parcel.values, parcel.answer) = store.catch_up(&parcel.task, 2),
            (Step::Close, 0) => {
                store.gate.close(&span, turn.version);
                let stopped = store.stop_mirror(span);
                if self.catch_up == CatchUp::Log {
                    (parcel.values, parcel.answer) = store.catch_up(&parcel.task, 0);
                }
                self.leave_open(stage, here, stopped);
            }
            (Step::Copy | Step::CatchUp | Step::Close, _) => {
                if parcel.task.cursor.is_none() {
                    self.forget(stage, here, span, usize::MAX);
                }
                for (hash, value) in parcel.values.drain(..) {
                    self.stores[here].keep(hash, value);
                }
            }
            (Step::Flip, _) => {
                if let Some(update) = parcel.update.clone() {
                    store.on_flip(update);
                }
            }
            (Step::Drop, _) => {
                if !self.forget(stage, here, span, 2) {
                    parcel.answer = Answer::More(Bytes::new());
                }
            }
            (Step::Undo, _) => {
                store.gate.open(&span, turn.version);
                let stopped = store.stop_mirror(span);
                self.leave_open(stage, here, stopped);
            }
        }
    }

    /// Deletes a range on a store, and returns whether it is empty. The map must have assigned the
    /// range to other nodes before.
    fn forget(
        &mut self,
        stage: &mut SimContext<'_>,
        place: usize,
        span: HashRange,
        most: usize,
    ) -> bool {
        let has = self.stores[place].values.range(all(span)).next().is_some();
        let mut routes = self.map.routes().overlapping(&span);
        let keeps = routes.any(|route| route.nodes.contains(&NodeId(place as u64)));
        stage.ensure(!(has && keeps), "an owner does not delete its data", || {
            format!("s{place} forgets {span}")
        });
        self.stores[place].forget(span, most)
    }
}

//! The bulkhead and its limiter against a reference that recounts all callers after each step.

use synod_core::machine::Rng;
use synod_core::mem::ManualClock;
use synod_limit::concurrency::{Bulkhead, Guard, Refused};

use crate::harness::{Task, check_against_reference, ms, same};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    NewestFirst,
    QueueTooLong,
    WaitNeverEnds,
    PermitsNeverExpire,
    LateReleaseFreesAnother,
    DroppedCallerKeepsPosition,
    RenewalRevives,
}

const TIMEOUT: u64 = 9;
const MAX_WAITING: usize = 3;

/// A caller in the reference. Times are in milliseconds.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Model {
    Waiting { since: u64 },
    Holding { since: u64 },
    Expired,
    Gone,
}

enum Real<'a> {
    Waiting(Task<'a, Result<Guard, Refused>>),
    Holding(Guard),
    Gone,
}

struct Reference {
    bug: Option<Bug>,
    limit: usize,
    max_wait: u64,
    now: u64,
    callers: Vec<Model>,
}

impl Reference {
    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn all(&self, wanted: fn(&Model) -> bool) -> Vec<usize> {
        Vec::from_iter((0..self.callers.len()).filter(|caller| wanted(&self.callers[*caller])))
    }

    fn waiting(&self) -> Vec<usize> {
        self.all(|caller| matches!(caller, Model::Waiting { .. }))
    }

    fn holding(&self) -> Vec<usize> {
        self.all(|caller| matches!(caller, Model::Holding { .. }))
    }

    fn settle(&mut self) {
        let waits_end = !self.has(Bug::WaitNeverEnds);
        let permits_expire = !self.has(Bug::PermitsNeverExpire);
        for caller in &mut self.callers {
            match *caller {
                Model::Waiting { since } if waits_end && self.now - since >= self.max_wait => {
                    *caller = Model::Gone;
                }
                Model::Holding { since } if permits_expire && self.now - since >= TIMEOUT => {
                    *caller = Model::Expired;
                }
                _ => {}
            }
        }
        let mut queue = self.waiting();
        if self.has(Bug::NewestFirst) {
            queue.reverse();
        }
        let free = self.limit.saturating_sub(self.holding().len());
        let bound = MAX_WAITING + usize::from(self.has(Bug::QueueTooLong));
        for (position, caller) in queue.into_iter().enumerate() {
            if position < free {
                self.callers[caller] = Model::Holding { since: self.now };
            } else if position >= free + bound {
                self.callers[caller] = Model::Gone;
            }
        }
    }

    fn drop_caller(&mut self, caller: usize) {
        match (self.callers[caller], self.holding().first()) {
            (Model::Waiting { .. }, _) if self.has(Bug::DroppedCallerKeepsPosition) => return,
            (Model::Expired, Some(other)) if self.has(Bug::LateReleaseFreesAnother) => {
                self.callers[*other] = Model::Expired;
            }
            _ => {}
        }
        self.callers[caller] = Model::Gone;
    }

    fn renew(&mut self, caller: usize) -> bool {
        let is_valid = self.callers[caller] != Model::Expired || self.has(Bug::RenewalRevives);
        if is_valid {
            self.callers[caller] = Model::Holding { since: self.now };
        }
        is_valid
    }
}

fn compare(seed: u64, bug: Option<Bug>) -> Result<(), String> {
    let (mut rng, clock) = (Rng::new(seed), ManualClock::new());
    let mut model = Reference {
        bug,
        limit: 2,
        max_wait: rng.within(2, 25),
        now: 0,
        callers: Vec::new(),
    };
    let bulkhead = Bulkhead::builder(2)
        .queue(MAX_WAITING as u32, ms(model.max_wait))
        .permit_timeout(ms(TIMEOUT))
        .build(clock.clone())
        .unwrap();
    let mut callers = Vec::new();
    for _ in 0..120 {
        let present = model.all(|caller| *caller != Model::Gone);
        match (rng.below(20), rng.pick(&present).copied()) {
            (0, _) => {
                model.limit = rng.within(1, 3) as usize;
                bulkhead.set_limit(model.limit as u32).unwrap();
            }
            (1..4, Some(caller)) => {
                callers[caller] = Real::Gone;
                model.drop_caller(caller);
            }
            (4, Some(caller)) => {
                if let Real::Holding(guard) = &mut callers[caller] {
                    same(guard.renew().is_ok(), model.renew(caller))?;
                }
            }
            (5..11, _) => {
                callers.push(Real::Waiting(Task::new(bulkhead.acquire())));
                model.callers.push(Model::Waiting { since: model.now });
            }
            _ => {
                clock.advance(ms(1));
                model.now += 1;
            }
        }
        model.settle();
        for (real, model) in callers.iter_mut().zip(&model.callers) {
            if let Real::Waiting(task) = real
                && let Some(result) = task.poll()
            {
                *real = result.map_or(Real::Gone, Real::Holding);
            }
            let waits = matches!(model, Model::Waiting { .. });
            same(matches!(real, Real::Waiting(_)), waits)?;
            same(matches!(real, Real::Gone), *model == Model::Gone)?;
        }
        let status = bulkhead.status();
        same(status.permits.in_flight as usize, model.holding().len())?;
        same(status.waiting, model.waiting().len())?;
    }
    Ok(())
}

#[test]
fn the_bulkhead_matches_the_reference_and_planted_bugs_do_not() {
    let bugs = [
        Bug::NewestFirst,
        Bug::QueueTooLong,
        Bug::WaitNeverEnds,
        Bug::PermitsNeverExpire,
        Bug::LateReleaseFreesAnother,
        Bug::DroppedCallerKeepsPosition,
        Bug::RenewalRevives,
    ];
    check_against_reference(150, &bugs, compare);
}

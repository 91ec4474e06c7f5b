//! The check of the clients' history at the end of a run.

use super::{LogScenario, SimContext};
use crate::application::{Application, Request};
use crate::check::InvariantViolation;
use crate::linear::{Checker, Verdict, verify_order};
use crate::subject::LogUnderTest;

/// The step limit for the search of an order, per key. The order of the log is verified first, so
/// no violation is missed if the search gives up.
const STEPS: u64 = 100_000;

impl<S: LogUnderTest, A: Application> LogScenario<'_, S, A> {
    pub(super) fn judge_clients(&mut self, stage: &mut SimContext<'_, S>) {
        self.order.sort_unstable();
        let writes = self.order.iter().filter(|((_, read), _)| *read == 0);
        let log: Vec<_> = writes.map(|(_, op)| *op).collect();
        let app = self.app;
        let logged = |op: &_| matches!(app.request(op), Request::Command(_));
        if let Err(contradiction) = self.history.bound_by_log(&log, logged) {
            let evidence = contradiction.to_string();
            return stage.fail(InvariantViolation::new(
                "every effect is there exactly once",
                evidence,
            ));
        }
        let order: Vec<_> = self.order.iter().map(|(_, op)| *op).collect();
        let model = self.app.model();
        let in_order = verify_order(&model, &self.history, &order);
        let verdict = Checker::new(model).step_limit(STEPS).check(&self.history);
        match verdict {
            Verdict::NotLinearizable(violation) => {
                let evidence = violation.render(&self.history);
                stage.fail(InvariantViolation::new(
                    "histories are linearizable",
                    evidence,
                ));
            }
            Verdict::Unknown { .. } => stage.mark("histories too long to search"),
            Verdict::Linearizable(_) => {}
        }
        if let Err(fault) = in_order {
            let evidence = fault.to_string();
            stage.fail(InvariantViolation::new(
                "the order of the log explains every answer",
                evidence,
            ));
        }
    }
}

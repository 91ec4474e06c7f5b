//! The check of the clients' history at the end of a run.

use synod_core::LogIndex;

use super::{Clients, SimContext};
use crate::application::{Application, Request};
use crate::check::InvariantViolation;
use crate::linear::{Checker, Verdict, verify_order};
use crate::sessions::Header;
use crate::subject::LogUnderTest;

/// The step limit for the search of an order, per key. The order of the log is verified first, so
/// no violation is missed if the search gives up.
const STEPS: u64 = 100_000;

impl<A: Application> Clients<'_, A> {
    /// Notes that a command has taken effect at `index`.
    pub(in crate::log) fn took_effect(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        index: LogIndex,
        header: Header,
    ) {
        let client = usize::try_from(header.client).unwrap_or(usize::MAX);
        let asked = self.asked.get(client);
        let op = asked.and_then(|asked| asked.get(header.seq as usize).copied().flatten());
        match op {
            Some(op) => self.order.push(((index.0, 0), op)),
            None => stage.fail(InvariantViolation::new(
                "only what was proposed is committed",
                format!("nobody asked for {header:?}"),
            )),
        }
    }

    /// Checks that the history is linearizable in the order of the log.
    pub(in crate::log) fn judge(&mut self, stage: &mut SimContext<'_, impl LogUnderTest>) {
        self.order.sort_unstable();
        let writes = self.order.iter().filter(|((_, read), _)| *read == 0);
        let log: Vec<_> = writes.map(|(_, op)| *op).collect();
        let app = self.app;
        let logged = |op: &_| matches!(app.request(op), Request::Command(_));
        if let Err(contradiction) = self.history.bound_by_log(&log, logged) {
            let evidence = contradiction.to_string();
            let rule = "every effect is there exactly once";
            return stage.fail(InvariantViolation::new(rule, evidence));
        }
        let order: Vec<_> = self.order.iter().map(|(_, op)| *op).collect();
        let model = self.app.model();
        let in_order = verify_order(&model, &self.history, &order);
        let verdict = Checker::new(model).step_limit(STEPS).check(&self.history);
        match verdict {
            Verdict::NotLinearizable(violation) => {
                let evidence = violation.render(&self.history);
                let rule = "histories are linearizable";
                stage.fail(InvariantViolation::new(rule, evidence));
            }
            Verdict::Unknown { .. } => stage.mark("histories too long to search"),
            Verdict::Linearizable(_) => {}
        }
        if let Err(fault) = in_order {
            let evidence = fault.to_string();
            let rule = "the order of the log explains every answer";
            stage.fail(InvariantViolation::new(rule, evidence));
        }
    }
}

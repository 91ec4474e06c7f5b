//! The way of a command or an upgrade to the application or to a service.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_core::{Encode as _, LogIndex};

use super::panics::naming;
use super::{Engine, hosted, old_entries};
use crate::api::Step;
use crate::builtin::{Addressed, FENCED, ServiceControl};
use crate::durable::Result;
use crate::encoding::{describe, failure};

impl Engine {
    pub(super) fn upgrade(&mut self, index: LogIndex, to: u32) -> Result<()> {
        let what = |version| move || format!("entry {}, the upgrade to version {version}", index.0);
        naming(what(to), || self.check_version(to))?;
        let mut step = self.step(index);
        for version in self.shared.version() + 1..=to {
            step.version = version;
            naming(what(version), || self.app.upgrade(&mut step))?;
        }
        self.end_step(&step);
        self.written.add_all();
        self.shared.lock().records.set_version(to);
        self.shared.version.store(to, Relaxed);
        Ok(())
    }

    /// Applies the command of a client or a timer.
    pub(super) fn run(&mut self, index: LogIndex, command: &Bytes) -> Result<Bytes> {
        if self.options.skipped.contains(&index) {
            old_entries::skip(&self.shared, index);
            return Ok(failure(
                "an operator has had it skipped, so it has changed nothing",
            ));
        }
        if let Some(control) = ServiceControl::parse(command).filter(|_| self.app.is_typed()) {
            // Without `step`, so that the mere passing of time causes no comparison.
            let at = (index, self.sessions.clock());
            self.hosted.control(&self.shared, at, control);
            return Ok(Bytes::new());
        }
        match Addressed::parse(command).filter(|_| self.app.is_typed()) {
            None => self.run_own(index, command),
            Some(Addressed::Service(service, inner)) => {
                let at = (index, self.step(index).unix_ms);
                let what = || format!("entry {}, a command for `{service}`", index.0);
                let hosted = &mut self.hosted;
                naming(what, || {
                    hosted.apply(&self.shared, at, command, (service, &inner))
                })
            }
            Some(Addressed::Fenced {
                token,
                lock: name,
                command,
            }) if hosted::holds(&self.shared, &name, token) => self.run_own(index, &command),
            Some(Addressed::Fenced { .. }) => Ok(Bytes::from_static(FENCED)),
        }
    }

    /// Applies a command of the application.
    fn run_own(&mut self, index: LogIndex, command: &Bytes) -> Result<Bytes> {
        if command.len() > self.longest.1.len() {
            self.longest = (index, command.clone());
        }
        let mut step = self.step(index);
        let what = || format!("entry {}, command {}", index.0, describe(command));
        let apply = || naming(what, || self.app.apply(command, &mut step));
        let response = self.written.add(self.shared.is_watched(), apply)?;
        self.end_step(&step);
        if self.options.feed_bytes > 0 {
            let item = (command.clone(), response.clone()).to_bytes();
            let limit = self.options.feed_bytes;
            self.shared.lock().records.feed(index, item, limit);
        }
        Ok(response)
    }

    pub(super) fn step(&self, index: LogIndex) -> Step {
        self.shared.changed.store(index.0, Relaxed);
        Step {
            index,
            unix_ms: self.sessions.clock(),
            version: self.shared.version(),
            ..Step::default()
        }
    }

    fn end_step(&self, step: &Step) {
        for (name, timer) in &step.timers {
            let records = &mut self.shared.lock().records;
            records.set_timer(name.as_bytes(), timer.as_ref(), step.unix_ms);
        }
    }
}

//! Histories of reads and writes, and their check by Porcupine.
//!
//! Each window of time has a register of its own. A history is linearizable if that of each register
//! is (Herlihy and Wing, §3.1), so a window can be judged and forgotten without a pause of the load.
//! Its last read comes up to 30 s later, and shows a write that the faults since then have lost.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::rc::Rc;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation};
use synod_core::NodeId;
use tokio::time::{sleep, timeout};

use super::run::{CLIENTS, ENDURANCE, Result, Run};
use super::state::Register;

const WINDOW: Duration = Duration::from_secs(2);

/// A client that reaches registers by their keys.
pub(super) trait Registers {
    async fn write(&self, key: &str, value: u64) -> Result<Written>;
    /// Reads linearizably. Returns `None` if there is no answer.
    async fn read(&self, key: &str) -> Result<Option<Register>>;
    async fn remove(&self, key: &str) -> Result;
}

pub(super) enum Written {
    /// The register has now had this many writes.
    Applied(u64),
    Unknown,
    NoEffect,
}

/// An operation with its result. It is also the model: all that Porcupine learns from us.
#[derive(Clone, Debug)]
enum Call {
    Read(Register),
    Write { value: u64, writes: Option<u64> },
}

impl Model for Call {
    type State = Register;
    type Op = Self;
    type Metadata = ();

    fn init() -> Register {
        Register::default()
    }

    fn step(state: &Register, call: &Self) -> (bool, Register) {
        match *call {
            Self::Read(seen) => (seen == *state, *state),
            Self::Write { value, writes } => {
                let next = Register {
                    writes: state.writes + 1,
                    value,
                };
                (writes.is_none_or(|writes| writes == next.writes), next)
            }
        }
    }
}

/// A register with its history. Each operation under way holds a reference to it.
struct Window {
    key: String,
    history: RefCell<Vec<Operation<Call>>>,
}

/// The windows that are not judged yet.
pub(super) struct Windows<'a> {
    run: &'a Run,
    open: RefCell<BTreeMap<u64, Rc<Window>>>,
    is_finishing: Cell<bool>,
}

impl<'a> Windows<'a> {
    pub(super) fn new(run: &'a Run) -> Self {
        Self {
            run,
            open: RefCell::default(),
            is_finishing: Cell::new(false),
        }
    }

    /// Writes once.
    pub(super) async fn write(&self, client: &impl Registers, activity: &'static str) -> Result {
        let answered = self.run.activity(activity);
        let window = self.current().await;
        let value = self.run.unique();
        let since = self.run.start.elapsed();
        match client.write(&window.key, value).await? {
            Written::Applied(writes) => {
                self.record(
                    &window,
                    since,
                    Call::Write {
                        value,
                        writes: Some(writes),
                    },
                );
                self.time(CLIENTS, since);
                answered();
            }
            Written::Unknown => {
                self.record(
                    &window,
                    since,
                    Call::Write {
                        value,
                        writes: None,
                    },
                );
                self.run.count("writes of unknown outcome", 1);
                // Each such write doubles the search, so a client has at most one in a window.
                tokio::time::sleep_until(self.run.start + since + WINDOW).await;
            }
            // If it had an effect after all, the next number of writes shows that.
            Written::NoEffect => self.run.count("writes without effect", 1),
        }
        Ok(())
    }

    /// Reads once, through a client that stays with `node` even if that is cut off.
    pub(super) async fn read(&self, client: &impl Registers, node: NodeId) -> Result {
        let names = ["reads on node 1", "reads on node 2", "reads on node 3"];
        let read = async |key: &str| client.read(key).await;
        self.read_by(read, node, names[usize::try_from(node.0)? - 1])
            .await
    }

    /// Reads once, in any linearizable way.
    pub(super) async fn read_by(
        &self,
        read: impl AsyncFn(&str) -> Result<Option<Register>>,
        node: NodeId,
        activity: &'static str,
    ) -> Result {
        let answered = self.run.activity(activity);
        let window = self.current().await;
        let since = self.run.start.elapsed();
        if let Some(seen) = read(&window.key).await? {
            self.record(&window, since, Call::Read(seen));
            self.time(node, since);
            answered();
        }
        Ok(())
    }

    /// Judges one window after the other, until one fails.
    pub(super) async fn judge(&self, client: impl Registers) -> Result {
        loop {
            sleep(Duration::from_millis(100)).await;
            let Some(window) = self.due() else { continue };
            let since = self.run.start.elapsed();
            let Some(seen) = client.read(&window.key).await? else {
                continue;
            };
            self.record(&window, since, Call::Read(seen));

            let history = window.history.borrow().clone();
            let length = history.len() as u64;
            let check = move || porcupine_rs::check_operations_timeout(&history, ENDURANCE);
            let verdict = match self.run.cables {
                // The end of another thread would come at no fixed step of the run.
                Some(_) => check(),
                None => tokio::task::spawn_blocking(check).await?,
            };
            if verdict != CheckResult::Ok {
                // This function would report a time-out as `Illegal`, so it only makes the picture.
                let (_, details) =
                    porcupine_rs::check_operations_info_timeout(&window.history.borrow(), WINDOW);
                porcupine_rs::visualize_path(&details, &self.run.layout.dir.join("history.html"))?;
                return Err(format!(
                    "Porcupine says {verdict:?} of {}; see history.html",
                    window.key
                )
                .into());
            }
            self.run.count("windows judged", 1);
            self.run.count("operations judged", length);
            client.remove(&window.key).await?;
            self.open.borrow_mut().pop_first();
        }
    }

    /// Begins no further operation, and waits until all windows are judged.
    pub(super) async fn finish(&self) -> Result {
        self.is_finishing.set(true);
        let judged = timeout(ENDURANCE, async {
            while !self.open.borrow().is_empty() {
                sleep(Duration::from_millis(100)).await;
            }
        });
        Ok(judged
            .await
            .map_err(|_| "the last windows were never judged")?)
    }

    /// Writes the histories that have not passed into a file.
    pub(super) fn keep(&self) {
        let mut lines = Vec::new();
        for window in self.open.borrow().values() {
            for Operation {
                call_time,
                return_time,
                op,
                ..
            } in &*window.history.borrow()
            {
                lines.push(format!(
                    "{}, {call_time} to {return_time} ns: {op:?}\n",
                    window.key
                ));
            }
        }
        fs::write(self.run.layout.dir.join("history.txt"), lines.concat()).unwrap();
    }

    async fn current(&self) -> Rc<Window> {
        if self.is_finishing.get() {
            std::future::pending::<()>().await;
        }
        let number = self.run.start.elapsed().as_secs() / WINDOW.as_secs();
        let new = || Window {
            key: format!("/window-{number}"),
            history: RefCell::default(),
        };
        Rc::clone(
            self.open
                .borrow_mut()
                .entry(number)
                .or_insert_with(|| new().into()),
        )
    }

    /// Returns the oldest window if it is time to judge it.
    fn due(&self) -> Option<Rc<Window>> {
        let open = self.open.borrow();
        let (number, window) = open.first_key_value()?;
        let end = Duration::from_secs((number + 1) * WINDOW.as_secs());
        let is_due =
            self.is_finishing.get() || self.run.start.elapsed() > end + 3 * self.run.soak.rest();
        (is_due && Rc::strong_count(window) == 1).then(|| Rc::clone(window))
    }

    fn record(&self, window: &Window, since: Duration, op: Call) {
        let nanos = |time: Duration| i64::try_from(time.as_nanos()).unwrap();
        let return_time = match op {
            // It may take effect at any later time. One after the last read is the same as none.
            Call::Write { writes: None, .. } => i64::MAX / 2,
            _ => nanos(self.run.start.elapsed()),
        };
        let call_time = nanos(since);
        window.history.borrow_mut().push(Operation {
            client_id: None,
            call_time,
            return_time,
            op,
            metadata: None,
        });
    }

    fn time(&self, process: NodeId, since: Duration) {
        let latency = (self.run.start + since).elapsed();
        self.run
            .latencies
            .borrow_mut()
            .entry(process)
            .or_default()
            .push(latency);
    }
}

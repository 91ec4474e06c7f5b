//! Measures the cost of steps, by giving the recorded inputs of one node to a new node.

use std::hint::black_box;

use cpu_time::ThreadTime;
use synod_bench::{Metric, Recorder};
use synod_core::Instant;

use crate::node::{Create, Host, Input, Setup};

/// The inputs of one node since its start, in phases.
#[derive(Default)]
pub(crate) struct Recording {
    pub(crate) origin: Option<(Create, Setup)>,
    phases: Vec<Phase>,
}

struct Phase {
    /// `None` for a phase that only prepares the next.
    name: Option<String>,
    inputs: Vec<(Instant, Input)>,
    sent_bytes: u64,
}

/// A host that only counts the bytes.
struct Sink(u64);

impl Recording {
    pub(crate) fn begin_phase(&mut self, name: Option<String>) {
        self.phases.push(Phase {
            name,
            inputs: Vec::new(),
            sent_bytes: 0,
        });
    }

    pub(crate) fn push(&mut self, now: Instant, input: Input, sent_bytes: u64) {
        let phase = self.phases.last_mut().expect("a phase has begun");
        phase.inputs.push((now, input));
        phase.sent_bytes += sent_bytes;
    }

    /// Replays all phases once, and records their costs.
    pub(crate) fn replay(&self, table: &Recorder<'_>, subject: &str) {
        let (create, setup) = self.origin.expect("the recorded node has started");
        let mut node = create(setup);
        for phase in &self.phases {
            // Both libraries find a packet in the cache, as they would after reading a socket.
            black_box(phase.checksum());
            let mut sink = Sink(0);
            let start = ThreadTime::now();
            for (now, input) in &phase.inputs {
                node.handle(*now, input, &mut sink);
                black_box(node.deadline());
            }
            let nanos = start.elapsed().as_nanos() as f64;
            assert_eq!(sink.0, phase.sent_bytes, "a replay does the recorded work");

            if let Some(case) = &phase.name {
                let packets = phase.packets().count() as f64;
                let each = (Metric::lower("CPU ns a packet"), nanos / packets);
                let all = (Metric::lower("CPU µs in all"), nanos / 1e3);
                // The ratio is that of the totals, or more and cheaper packets would count as a gain.
                table.record(case, subject, [all, each]);
            }
        }
    }
}

impl Phase {
    fn checksum(&self) -> u8 {
        self.packets().flatten().fold(0, |sum, byte| sum ^ byte)
    }

    fn packets(&self) -> impl Iterator<Item = &[u8]> {
        self.inputs.iter().filter_map(|(_, input)| match input {
            Input::Packet { bytes, .. } => Some(&bytes[..]),
            Input::Start | Input::Tick => None,
        })
    }
}

impl Host for Sink {
    fn send(&mut self, _: usize, bytes: &[u8]) {
        self.0 += black_box(bytes).len() as u64;
    }

    fn report(&mut self, _: usize, _: bool) {}
}

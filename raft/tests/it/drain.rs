//! `drain` has the outputs of `poll`. A node that runs alone compares the two after every input.

use synod_core::Machine;
use synod_core::machine::{Batch, Envelope, LoadId, Output, OutputSink, WriteId};
use synod_core::replicated_log::{LogLoad, LogRecord};
use synod_raft::{Event, Message, Raft};

/// The outputs that a sink takes: few enough that some stay in the node.
const ROOM: usize = 3;

/// Drains one copy of a node and polls another, and compares their outputs and states.
pub(crate) fn assert_drains_as_it_polls(raft: &Raft) {
    let (mut drained, mut polled) = (raft.clone(), raft.clone());
    loop {
        let mut sink = Sink(Vec::new());
        drained.drain(&mut sink);
        let expected: Vec<_> = core::iter::from_fn(|| polled.poll()).take(ROOM).collect();
        assert_eq!(sink.0, expected);
        assert_eq!(drained, polled);
        if expected.len() < ROOM {
            return;
        }
    }
}

struct Sink(Vec<Output<Message, LogRecord, Event, LogLoad>>);

impl OutputSink<Raft> for Sink {
    fn has_room(&mut self) -> bool {
        self.0.len() < ROOM
    }

    fn send(&mut self, envelope: Envelope<Message>) {
        self.0.push(Output::Send(envelope));
    }

    fn persist(&mut self, _: &mut Raft, write: WriteId, records: Batch<LogRecord>) {
        self.0.push(Output::Persist(write, records));
    }

    fn load(&mut self, _: &mut Raft, id: LoadId, load: LogLoad) {
        self.0.push(Output::Load(id, load));
    }

    fn event(&mut self, _: &mut Raft, event: Event) {
        self.0.push(Output::Event(event));
    }
}

//! The way of a replica's outputs to its driver.

use super::Replica;
use crate::machine::{Output, OutputSink};
use crate::replicated_log::ReplicatedLog;

/// Implements [`Machine::drain`](crate::Machine::drain) for a machine that is built around a [`Replica`].
///
/// `flushed` returns the replica, after the machine has done the work that [`Replica::take_flush`] asks for.
#[inline]
pub fn drain_replica<T: ReplicatedLog, C, N, L>(
    machine: &mut T,
    flushed: impl Fn(&mut T) -> &mut Replica<C, T::Message, T::Detail, N, L>,
    sink: &mut impl OutputSink<T>,
) {
    while sink.has_room() {
        let replica = flushed(machine);
        // Each kind of output leaves the outbox on a path of its own, so that it is not copied as an `Output` first.
        match replica.outbox.peek_ready() {
            Some(Output::Send(_)) => {
                if let Some(Output::Send(envelope)) = replica.outbox.next_ready() {
                    sink.send(envelope);
                }
            }
            Some(Output::Event(_)) => {
                if let Some(Output::Event(event)) = replica.outbox.next_ready() {
                    sink.event(machine, event);
                }
            }
            Some(Output::Load(..) | Output::Persist(..)) => {
                if let Some(output) = replica.outbox.next_ready() {
                    output.pass_to(machine, sink);
                }
            }
            None => {
                if !begins_write(replica) {
                    return;
                }
                let write = replica.outbox.issue();
                let records = replica.outbox.take_records();
                sink.persist(machine, write, records);
            }
        }
    }
}

/// Returns whether the next output is a write, and starts to watch the disk if so. A stopped node writes nothing new.
/// Its outputs that were ready, or wait for a write under way, remain true.
#[inline]
pub(super) fn begins_write<C, M, D, N, L>(replica: &mut Replica<C, M, D, N, L>) -> bool {
    let writes = !replica.stopped && replica.outbox.writes_next();
    if writes {
        replica.disk.begins(replica.now);
    }
    writes
}

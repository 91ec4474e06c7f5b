//! `ApplyQueue::check` finds each broken invariant.

use super::*;

/// Breaks an invariant, which `check` must notice.
fn broken(how: impl FnOnce(&mut ApplyQueue)) {
    let mut queue = ApplyQueue::new(LogIndex(4));
    queue.check();
    how(&mut queue);
    queue.check();
}

#[test]
#[should_panic(expected = "the window counts every unapplied byte")]
fn check_finds_a_wrong_window() {
    broken(|queue| queue.unapplied_bytes = 1);
}

#[test]
#[should_panic(expected = "applied entries were delivered")]
fn check_finds_an_applied_entry_that_was_not_delivered() {
    broken(|queue| queue.applied = LogIndex(5));
}

#[test]
#[should_panic(expected = "waiting reads are pending")]
fn check_finds_a_waiting_read_that_is_not_pending() {
    broken(|queue| {
        queue.begin_read();
        let (at, reads) = (
            LogIndex(5),
            TicketRange {
                first: Ticket(1),
                count: 2,
            },
        );
        queue.schedule_read(at, reads, Instant::START, at);
    });
}

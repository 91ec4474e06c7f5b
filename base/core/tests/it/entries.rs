//! Runs of entries, compared with a simple list.

use proptest::collection::vec;
use proptest::prelude::*;
use synod_core::LogIndex;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Committed, Entries, Entry, EntryKind, Stamp};

use crate::strategies::entry;

/// The same run as a list of indexes and entries.
#[derive(Clone, Debug, PartialEq)]
struct Reference(Vec<(LogIndex, Entry)>);

impl Reference {
    fn keep(&self, rule: impl Fn(LogIndex) -> bool) -> Self {
        Self(self.0.iter().filter(|(i, _)| rule(*i)).cloned().collect())
    }

    fn weight(&self) -> usize {
        self.0.iter().map(|(_, entry)| entry.weight()).sum()
    }
}

fn reference(run: &Entries) -> Reference {
    Reference(run.iter().map(|(i, entry)| (i, entry.clone())).collect())
}

#[derive(Clone, Debug)]
enum Cut {
    After(u64),
    Through(u64),
    Within(u64, usize),
}

fn cut() -> impl Strategy<Value = Cut> {
    prop_oneof![
        (0..40_u64).prop_map(Cut::After),
        (0..40_u64).prop_map(Cut::Through),
        (1..40_u64, 0..1500_usize).prop_map(|(from, bytes)| Cut::Within(from, bytes)),
    ]
}

proptest! {
    #[test]
    fn cuts_match_those_of_a_list(
        first in 1..20_u64,
        entries in vec(entry(), 0..20),
        cuts in vec(cut(), 0..6),
    ) {
        let mut run = Entries::new(LogIndex(first), Stamp::of(1), entries);
        let mut list = reference(&run);
        for cut in cuts {
            (run, list) = match cut {
                Cut::After(index) => {
                    (run.after(LogIndex(index)), list.keep(|i| i > LogIndex(index)))
                }
                Cut::Through(index) => {
                    (run.through(LogIndex(index)), list.keep(|i| i <= LogIndex(index)))
                }
                Cut::Within(from, bytes) => {
                    let mut fits = list.keep(|i| i >= LogIndex(from));
                    while fits.weight() > bytes && fits.0.len() > 1 {
                        fits.0.pop();
                    }
                    (run.within(LogIndex(from), bytes), fits)
                }
            };
            prop_assert_eq!(reference(&run), list.clone());
            prop_assert_eq!(run.weight(), list.weight());
            prop_assert_eq!(run.len(), list.0.len());
            prop_assert_eq!(run.is_empty(), list.0.is_empty());
            for index in (0..45).map(LogIndex) {
                let entry = list.0.iter().find(|(i, _)| *i == index).map(|(_, entry)| entry);
                prop_assert_eq!(run.get(index), entry);
                prop_assert_eq!(run.contains(index), entry.is_some());
            }
            if let (Some((head, _)), Some((end, _))) = (list.0.first(), list.0.last()) {
                prop_assert_eq!((run.first(), run.last()), (*head, *end));
            }
            prop_assert_eq!(run.last().next(), run.first().plus(run.len() as u64));
        }
    }

    #[test]
    fn parts_join_to_the_whole_run(
        entries in vec(entry(), 1..20),
        cuts in vec(1..20_u64, 0..4),
    ) {
        let run = Entries::new(LogIndex(1), Stamp::of(1), entries);
        let mut cuts: Vec<u64> = cuts.into_iter().filter(|cut| *cut < run.last().0).collect();
        cuts.sort_unstable();
        cuts.dedup();
        cuts.push(run.last().0);
        let mut rest = run.clone();
        let mut parts = Vec::new();
        for cut in cuts {
            parts.push(rest.through(LogIndex(cut)));
            rest = rest.after(LogIndex(cut));
        }
        prop_assert_eq!(Entries::join(&parts), Some(run));
        if parts.len() > 1 {
            let gap = [parts[0].clone(), parts[parts.len() - 1].after(parts[0].last().next())];
            prop_assert_eq!(Entries::join(&gap), None);
        }
    }
}

#[test]
fn runs_of_different_terms_do_not_join() {
    let run = |first, term| Entries::new(LogIndex(first), Stamp::of(term), [Entry::blank()]);
    assert!(Entries::join(&[run(1, 1), run(2, 1)]).is_some());
    assert_eq!(Entries::join(&[run(1, 1), run(2, 2)]), None);
    assert_eq!(Entries::join(&[run(1, 1), run(3, 1)]), None);
    assert_eq!(Entries::join(&[]), None);
}

#[test]
fn an_empty_run_may_start_at_index_0() {
    let empty = Entries::empty(LogIndex::START, Stamp::START);
    assert_eq!((empty.len(), empty.last()), (0, LogIndex::START));
}

#[test]
fn committed_entries_have_consecutive_indexes_and_tickets() {
    let run = [Entry::command("a".into()), Entry::blank()];
    let mut committed = Committed {
        entries: Entries::new(LogIndex(4), Stamp::of(1), run.clone()),
        ticket: Some(Ticket(7)),
    };
    let [first, second] = run.map(|entry| entry.payload);
    let expected = [
        (LogIndex(4), EntryKind::Command, &first, Some(Ticket(7))),
        (LogIndex(5), EntryKind::Blank, &second, Some(Ticket(8))),
    ];
    assert_eq!(Vec::from_iter(committed.iter()), expected);
    committed.ticket = None;
    assert!(committed.iter().all(|(.., ticket)| ticket.is_none()));
}

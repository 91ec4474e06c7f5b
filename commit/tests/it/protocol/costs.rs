//! The table of costs in `bench/results/crates.md`.

use super::cases::cases;

#[test]
fn the_table_has_the_counted_costs() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../bench/results/crates.md");
    let page = std::fs::read_to_string(page).unwrap();
    let rows = cases().map(|case| {
        let cost = case.transactions()();
        format!(
            "| {} | {} | {} | {} | {} | {} |",
            case.protocol, case.participants, cost.messages, cost.writes, cost.caller, cost.locks
        )
    });
    let missing = Vec::from_iter(rows.filter(|row| !page.contains(row)));
    assert!(missing.is_empty(), "missing:\n{}", missing.join("\n"));
}

/// In a little more than a second, one horizon goes to each other node. Its record joins a write that is needed anyway.
#[test]
fn forgetting_costs_little_in_a_stream_of_transactions() {
    let case = cases().find(|case| case.protocol == "Paxos Commit, F = 1");
    let mut commit = case.unwrap().transactions();
    let (first, mut messages, mut writes) = (commit(), 0, 0);
    for _ in 0..1_100 {
        let cost = commit();
        messages += cost.messages - first.messages;
        writes += cost.writes - first.writes;
    }
    assert_eq!((messages, writes), (4, 0));
}

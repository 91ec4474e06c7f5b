//! Processes that crash and pause at random, over parties and stores that lose and delay requests.

use std::sync::{Arc, Mutex};

use synod_commit::xa::{Answer, Outcome};
use synod_core::machine::Rng;
use tokio::time::sleep;

use super::site::{Fault, Process, SECOND, Server, Site};

/// A broken promise of a server, which the checks must notice.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Bug {
    DecisionIsNotDurable,
    EarlierHolderIsNotFenced,
    BranchIsTakenForFinished,
    BranchIsNotListed,
}

fn add_faults(site: &Site, rng: &mut Rng, bug: Option<Bug>) {
    for server in site.all_servers() {
        let (mut rng, rate) = (rng.fork(), [0, 20_000, 150_000][rng.below(3) as usize]);
        server.state().ignores_versions = bug == Some(Bug::EarlierHolderIsNotFenced);
        server.set_rule(move |request| match (bug, request) {
            (Some(Bug::DecisionIsNotDurable), "write")
            | (Some(Bug::BranchIsTakenForFinished), "finish")
            | (Some(Bug::BranchIsNotListed), "recover")
                if rng.chance(300_000) =>
            {
                Some(Fault::Lies)
            }
            _ => {
                let faults = [
                    Fault::Down,
                    Fault::RequestLost,
                    Fault::ReplyLost,
                    Fault::Late(1),
                    Fault::Late(rng.below(8) as u32),
                ];
                rng.chance(rate).then(|| *rng.pick(&faults).unwrap())
            }
        });
    }
}

/// Returns the number of commits, rollbacks and transactions in doubt, or the first broken rule.
#[tokio::main(flavor = "current_thread", start_paused = true)]
pub(super) async fn simulate(seed: u64, bug: Option<Bug>) -> Result<[usize; 3], String> {
    let mut rng = Rng::new(seed);
    let site = Site::new([1, 3][seed as usize % 2]).await;
    let builder = || site.builder().lease(SECOND).vote_timeout(3 * SECOND);
    let mut processes = vec![Process::start(builder()).await];
    let outcomes = Arc::new(Mutex::new(Vec::new()));
    add_faults(&site, &mut rng, bug);
    let mut keys = 0;
    for _ in 0..60 {
        let chosen = rng.below(processes.len() as u64) as usize;
        match (rng.below(20), processes.get(chosen)) {
            (0, Some(_)) => drop(processes.swap_remove(chosen)),
            (1 | 2, Some(process)) => process.pause.set(true),
            (3..=5, Some(process)) => process.pause.set(false),
            (6, _) | (_, None) => processes.extend(Process::try_start(builder()).await),
            (7, _) => processes.extend(Process::try_start(builder().seat(rng.below(2))).await),
            (8, _) if site.stores.len() == 3 && rng.chance(200_000) => site.stores[1].wipe().await,
            (_, Some(process)) => {
                for key in keys..keys + 3 {
                    let write = site.write(&process.manager, &key.to_string());
                    let outcomes = Arc::clone(&outcomes);
                    tokio::spawn(async move {
                        let outcome = write.await;
                        outcomes.lock().unwrap().push((key.to_string(), outcome));
                    });
                }
                keys += 3;
            }
        }
        sleep(SECOND / 1000 * (1 << rng.below(10))).await;
    }
    site.all_servers().for_each(Server::heal);
    processes
        .iter()
        .for_each(|process| process.pause.set(false));
    sleep(8 * SECOND).await;
    let judge = Process::try_start(builder()).await;
    let judge = judge.map_err(|error| error.to_string())?;
    sleep(15 * SECOND).await;

    let (outcomes, mut counts) = (outcomes.lock().unwrap().clone(), [0; 3]);
    for (key, outcome) in &outcomes {
        let (kind, answer) = match outcome {
            Outcome::Committed(()) => (0, Answer::Committed),
            Outcome::RolledBack(_) => (1, Answer::RolledBack),
            Outcome::InDoubt(id) => (2, judge.manager.ask(*id).await.unwrap()),
        };
        counts[kind] += 1;
        let has = site.has(key).await;
        if !matches!(
            (answer, has),
            (Answer::Committed, [true, true]) | (Answer::RolledBack, [false, false])
        ) {
            return Err(format!(
                "{key}: {outcome:?}, then {answer:?}, and the parties have it: {has:?}"
            ));
        }
    }
    let status = judge.manager.status().await;
    let is_settled = status.branches.is_empty()
        && status
            .seats
            .iter()
            .all(|seat| seat.commits.is_empty() && seat.incidents.is_empty());
    if outcomes.len() != keys || !is_settled || status.seats.len() != processes.len() + 1 {
        return Err(format!(
            "{} of {keys} calls have ended, with {} processes; {status}",
            outcomes.len(),
            processes.len() + 1
        ));
    }
    Ok(counts)
}

/// Asserts that so many seeds pass, and that each kind of outcome occurs in them.
#[allow(clippy::print_stdout, reason = "a campaign says what it has seen")]
pub(super) fn assert_seeds_pass(seeds: u64) {
    let mut totals = [0; 3];
    for seed in 0..seeds {
        let counts = simulate(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        totals = [0, 1, 2].map(|kind| totals[kind] + counts[kind]);
    }
    println!("committed, rolled back, in doubt: {totals:?}");
    assert!(totals.iter().all(|total| *total > 0));
}

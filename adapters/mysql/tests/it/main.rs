//! Tests against a real server. They share it, so they run one at a time, and restore its settings.
#![allow(
    clippy::unwrap_used,
    clippy::needless_pass_by_ref_mut,
    reason = "tests fail loudly, and have one signature"
)]

mod faults;
mod setups;
mod support;
mod votes;

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use synod_mysql::TestServer;

use crate::support::Stock;

/// The server of the last test that has passed.
static SERVER: Mutex<Option<TestServer>> = Mutex::new(None);

macro_rules! trials {
    ($($test:path,)*) => { vec![$(Trial::ignorable_test(concat!("mariadb::", stringify!($test)), || run($test))),*] };
}

fn main() -> ExitCode {
    let trials = trials![
        faults::the_server_loses_a_commit_after_a_reset,
        faults::the_server_loses_a_commit_during_a_close,
        faults::a_successor_takes_over_from_a_stopped_coordinator,
        faults::failing_checks_block_no_takeover,
        faults::a_successor_loses_no_commit_during_a_close,
        faults::a_branch_without_changes_ends_at_a_takeover,
        faults::the_server_ends_an_idle_branch,
        faults::a_dropped_statement_is_killed_and_votes_no,
        faults::a_drop_at_any_await_leaves_all_or_nothing,
        faults::an_interrupted_commit_is_unknown,
        faults::a_kill_that_fails_is_reported,
        faults::a_paused_server_keeps_no_locks_of_a_dropped_branch,
        faults::votes_and_commits_survive_a_kill,
        faults::votes_and_commits_survive_a_kill_with_the_binary_log,
        setups::unsafe_settings_name_their_remedy,
        setups::mysql_and_old_versions_are_refused,
        setups::missing_rights_name_their_remedy,
        setups::a_connection_is_reused_unless_it_has_settings,
        setups::recovery_lists_only_its_own_branches,
        setups::urls_work_as_pasted_and_errors_hide_passwords,
        setups::tls_is_never_skipped,
        votes::work_takes_effect_only_at_a_commit,
        votes::an_ignored_error_commits_nothing,
        votes::a_routine_that_replaces_the_transaction_votes_no,
        votes::a_routine_that_creates_a_temporary_table_votes_no,
        votes::a_lock_timeout_and_a_deadlock_vote_no,
        votes::only_a_branch_without_writes_votes_read_only,
        votes::a_table_that_cannot_roll_back_is_refused,
    ];
    let conclusion = libtest_mimic::run(&Arguments::from_args(), trials);
    drop(SERVER.lock().map(|mut server| server.take()));
    conclusion.exit_code()
}

fn run(test: impl AsyncFnOnce(&mut Stock)) -> Result<Completion, Failed> {
    if let Err(missing) = TestServer::program() {
        return Ok(Completion::ignored_with(missing));
    }
    let mut shared = SERVER.lock().unwrap_or_else(PoisonError::into_inner);
    SERVER.clear_poison();
    let server = shared.take().map_or_else(TestServer::start, Ok)?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let work = async {
        let mut stock = Stock::create(server).await;
        test(&mut stock).await;
        stock.server
    };
    let limited = async { tokio::time::timeout(Duration::from_secs(90), work).await };
    *shared = Some(runtime.enable_all().build()?.block_on(limited)?);
    Ok(Completion::Completed)
}

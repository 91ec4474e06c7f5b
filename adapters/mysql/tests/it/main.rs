//! Tests against real servers. A later test reuses a server, so each test restores its settings.
#![allow(
    clippy::unwrap_used,
    clippy::needless_pass_by_ref_mut,
    reason = "tests fail loudly, and have one signature"
)]

mod advice;
mod faults;
mod recovery;
mod setups;
mod support;
mod tables;
mod votes;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use synod_mysql::TestServer;
use synod_testkit::trials::{self, Pool, Trial};

use crate::support::Stock;

/// One of the two kinds of server, with its idle instances.
struct Servers {
    name: &'static str,
    find: fn() -> io::Result<PathBuf>,
    start: fn() -> io::Result<TestServer>,
    pool: Pool<TestServer>,
}

fn main() -> ExitCode {
    let mariadb = Arc::new(Servers {
        name: "MariaDB",
        find: TestServer::program,
        start: TestServer::start,
        pool: Pool::default(),
    });
    let mysql = Arc::new(Servers {
        name: "MySQL",
        find: TestServer::mysql_program,
        start: TestServer::start_mysql,
        pool: Pool::default(),
    });
    let mut trials = only_mariadb(&mariadb);
    trials.extend(both(&mariadb));
    trials.extend(both(&mysql));
    trials::run(trials)
}

fn both(servers: &Arc<Servers>) -> Vec<Trial> {
    synod_testkit::trials![|name, test| servers.trial(name, test);
        advice::the_listed_rights_suffice_for_proofs_and_filters,
        advice::old_receipts_are_removed_beside_a_prepared_branch,
        advice::the_listed_rights_suffice_for_the_tables_of_an_outbox,
        faults::a_successor_takes_over_from_a_stopped_coordinator,
        faults::a_branch_without_changes_ends_at_a_takeover,
        faults::a_dropped_statement_is_killed_and_votes_no,
        faults::a_drop_at_any_await_leaves_all_or_nothing,
        faults::an_interrupted_commit_is_unknown,
        faults::a_paused_server_keeps_no_locks_of_a_dropped_branch,
        faults::votes_and_commits_survive_a_kill,
        recovery::recovery_gets_through_when_the_server_is_full,
        recovery::the_server_ends_the_branches_of_a_stopped_process,
        recovery::only_another_server_has_another_history,
        recovery::a_receipt_proves_how_a_vanished_branch_has_ended,
        recovery::a_receipt_proves_nothing_before_its_branch_has_ended,
        setups::unsafe_settings_name_their_remedy,
        setups::unsafe_replication_is_named,
        setups::a_silent_connection_is_replaced_with_the_current_password,
        setups::missing_rights_name_their_remedy,
        setups::a_connection_is_reused_unless_it_has_settings,
        setups::recovery_lists_only_its_own_branches,
        votes::work_takes_effect_only_at_a_commit,
        votes::the_resource_conforms,
        votes::an_ignored_error_commits_nothing,
        votes::a_routine_that_replaces_the_transaction_votes_no,
        votes::a_lock_timeout_and_a_deadlock_vote_no,
        votes::only_a_branch_without_writes_votes_read_only,
        votes::a_table_that_cannot_roll_back_is_refused,
        tables::delivery::the_store_agrees_with_the_reference,
        tables::delivery::messages_arrive_in_order_through_a_kill,
        tables::delivery::the_work_for_a_message_does_not_grow_with_the_backlog,
        tables::delivery::the_views_show_backlog_and_failures,
        tables::delivery::dead_letters_are_resolved_in_bulk,
        tables::delivery::a_bulk_resolution_commits_in_batches,
        tables::delivery::each_receiver_gets_a_message_whichever_relay_starts_first,
        tables::locks::a_key_has_the_order_of_the_commits,
        tables::locks::a_producer_that_may_only_insert_is_reported,
        tables::setups::a_server_that_can_lose_commits_is_refused,
        tables::locks::open_and_prepared_transactions_are_passed_and_not_lost,
        tables::locks::a_request_blocks_no_producer_and_may_be_dropped,
        tables::locks::nothing_is_added_after_a_deadlock,
        tables::records::an_inbox_records_each_id_once,
        tables::records::a_barrier_follows_its_rule,
        tables::records::a_barrier_sees_calls_after_its_snapshot,
        tables::released::the_tables_of_0d6dc23b_are_continued,
        tables::setups::unusual_settings_change_nothing,
        tables::setups::a_relay_needs_few_rights_and_outlasts_a_read_only_server,
        tables::setups::the_right_to_ignore_read_only_keeps_no_relay_on_a_former_primary,
        tables::setups::mistakes_name_their_remedy,
        tables::setups::tables_can_be_created_again_and_restored,
    ]
}

/// The faults of MariaDB, and tests that need only some server. MariaDB starts faster.
fn only_mariadb(servers: &Arc<Servers>) -> Vec<Trial> {
    synod_testkit::trials![|name, test| servers.trial(name, test);
        faults::the_server_loses_a_commit_after_a_reset,
        faults::the_server_loses_a_commit_during_a_close,
        faults::failing_checks_block_no_takeover,
        faults::a_successor_loses_no_commit_during_a_close,
        faults::a_kill_that_fails_is_reported,
        faults::votes_and_commits_survive_a_kill_with_the_binary_log,
        recovery::a_branch_with_the_pinned_names_is_taken_over,
        setups::old_versions_are_refused,
        setups::tls_is_never_skipped,
        votes::a_routine_that_creates_a_temporary_table_votes_no,
        tables::delivery::limits_are_those_of_the_reference,
        tables::delivery::a_backward_step_of_the_clock_delays_no_key,
        tables::setups::a_binary_log_must_be_durable,
        tables::locks::a_failed_request_leaves_no_transaction_in_the_pool,
        tables::released::the_tables_of_d84831b1_are_continued,
        tables::released::the_tables_of_bb99846e_are_continued,
        tables::released::the_tables_of_845aac3e_are_continued,
        tables::released::the_tables_of_33df8490_are_continued,
        tables::released::the_tables_of_9d79b000_are_continued,
        tables::released::the_tables_of_92fbec9e_are_continued,
        tables::setups::a_transaction_may_read_an_aria_table,
        tables::setups::many_long_settlements_fit_the_packet,
    ]
}

impl Servers {
    fn trial(
        self: &Arc<Self>,
        name: &str,
        test: impl AsyncFnOnce(&mut Stock) + Send + 'static,
    ) -> Trial {
        let test = async |server| {
            let mut stock = Stock::create(server).await;
            test(&mut stock).await;
            stock.server
        };
        let servers = Arc::clone(self);
        let run = move |_| servers.pool.lend(|| (servers.start)().unwrap(), test);
        let name = format!("{}::{name}", self.name.to_lowercase());
        trials::on_server(self.name, name, self.find, run)
    }
}

//! Tests against real servers. A later test reuses a server, so each test restores its settings.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]
#![allow(
    clippy::needless_pass_by_ref_mut,
    reason = "all tests have one signature"
)]

mod advice;
mod cache;
mod connector;
mod faults;
mod fences;
mod losses;
mod outbox;
mod pooler;
mod procedure;
mod records;
mod released;
mod saga;
mod setups;
mod support;
mod xa;
mod xa_log;

use std::process::ExitCode;
use std::sync::Arc;

use synod_postgres::{LockTables, TestServer};
use synod_testkit::trials::{self, Pool, Trial};

const RESET: &str =
    "DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO public;
    CREATE TABLE steps (number bigint, token bigint);";

fn main() -> ExitCode {
    let pool = Arc::default();
    let trials = synod_testkit::trials![|name, test| trial(name, Arc::clone(&pool), test);
        advice::the_listed_rights_suffice_if_execute_is_revoked,
        advice::a_logical_subscriber_continues_locks_and_messages,
        advice::sql_resolves_the_dead_letters_of_one_reason,
        cache::the_log_has_each_committed_key_once,
        cache::the_log_keeps_its_last_keys,
        cache::a_crash_and_each_writer_that_survives_it_give_the_log_a_new_id,
        cache::a_node_follows_concurrent_writers,
        connector::statements_run_at_read_committed_also_on_a_full_server,
        connector::a_pool_grows_only_while_it_is_busy,
        connector::a_hung_host_and_a_new_password_end_nothing,
        connector::lost_connections_are_replaced_and_slow_ones_are_not,
        connector::only_a_client_that_holds_or_waits_sends_probes,
        pooler::a_connector_accepts_the_isolation_of_a_pooler,
        pooler::a_dropped_path_gives_no_second_holder_in_either_order,
        pooler::a_dropped_path_stops_the_xa_log_and_strands_no_work,
        pooler::a_role_that_cannot_mark_reports_the_statement,
        pooler::a_fleet_that_has_moved_yields_only_to_a_live_lease,
        pooler::a_stale_mark_stops_no_direct_client,
        pooler::a_check_of_an_unused_table_admits_no_later_write,
        pooler::callers_share_a_check_and_a_schema_needs_none,
        pooler::clients_that_all_lose_their_path_keep_their_tables,
        pooler::a_path_that_decides_nothing_is_not_refused,
        pooler::crossing::a_request_gets_no_lock_from_another_table,
        pooler::crossing::no_statement_runs_with_the_values_of_another,
        pooler::crossing::a_fence_is_not_checked_by_a_namesake,
        pooler::crossing::sqlx_works_with_the_advised_settings,
        faults::holders_exclude_each_other_through_kills_and_pauses,
        faults::a_grant_survives_a_kill_without_synchronous_commit,
        faults::a_blocked_executor_loses_no_lock,
        faults::wakeups_arrive_after_a_reconnection,
        faults::a_silent_session_is_replaced_and_ended,
        faults::a_locked_row_does_not_hang_the_connection,
        fences::the_check_agrees_with_high_water,
        fences::an_ignored_refusal_commits_nothing,
        fences::an_old_snapshot_does_not_hide_a_successor,
        fences::a_successor_ends_the_transaction_of_a_stopped_holder,
        fences::a_valid_holder_keeps_its_transaction,
        fences::a_successor_needs_the_role_of_the_stopped_holder,
        losses::a_promoted_standby_gives_no_second_holder_and_repeats_no_number,
        losses::a_restored_dump_gives_no_second_holder_and_repeats_no_number,
        losses::a_restored_template_gives_no_second_holder_and_repeats_no_number,
        losses::a_restored_dump_gives_the_log_of_a_cache_a_new_id,
        losses::a_crash_and_a_synchronous_standby_lose_nothing,
        losses::a_snapshot_repeats_no_token_and_its_loss_can_be_reported,
        losses::a_role_without_the_timeline_takes_locks,
        losses::many_clients_that_start_together_all_get_their_locks,
        losses::xa_presumes_an_abort_only_on_a_synchronous_standby,
        losses::a_saga_on_a_promoted_standby_compensates_nothing_blindly,
        outbox::delivery::c7_a_message_that_commits_after_a_later_one_is_sent,
        outbox::delivery::c7_an_inbox_row_commits_with_its_effect,
        outbox::delivery::one_commit_at_a_time_notifies,
        outbox::delivery::a_dropped_add_is_rolled_back_with_its_transaction,
        outbox::delivery::sqlx_produces_relays_and_consumes,
        outbox::delivery::a_serializable_default_gives_relays_no_predicate_locks,
        outbox::delivery::a_repeated_step_of_a_saga_adds_its_message_once,
        outbox::faults::order_survives_killed_relays_and_a_killed_server,
        outbox::faults::a_crash_does_not_undo_a_claimed_message,
        outbox::faults::a_crash_does_not_undo_an_effect_behind_the_inbox,
        outbox::faults::a_restored_dump_repeats_ids_only_for_the_same_messages,
        outbox::faults::a_lost_reply_counts_a_failure_once,
        outbox::faults::a_backward_step_of_the_clock_delays_no_key,
        outbox::history::an_old_snapshot_does_not_make_requests_grow,
        outbox::history::a_late_commit_is_not_below_the_floor,
        outbox::history::a_search_finds_messages_below_the_floor,
        outbox::history::a_restart_of_the_sequence_keeps_the_order,
        outbox::migrations::create_keeps_the_messages_of_old_and_new_tables,
        outbox::migrations::an_upgrade_passes_views_and_their_readers,
        outbox::migrations::create_repairs_or_names_what_is_missing,
        outbox::migrations::a_topic_is_created_once_for_all_its_subscriptions,
        outbox::model::the_store_agrees_with_the_reference,
        outbox::model::planted_bugs_in_the_sql_are_found,
        outbox::model::each_receiver_gets_a_message_whichever_relay_starts_first,
        outbox::order::a_key_has_the_order_of_the_commits,
        outbox::order::prepared_transactions_have_the_order_of_their_commits,
        outbox::order::a_bulk_load_keeps_its_order_and_blocks_no_producer,
        outbox::order::a_renamed_schema_keeps_the_order,
        outbox::order::the_owner_upgrades_the_tables_of_92fbec9e,
        outbox::page::the_program_runs_on_an_empty_database,
        outbox::setups::a_backlog_costs_other_keys_nothing,
        outbox::setups::large_messages_are_fetched_in_parts,
        outbox::setups::mistakes_name_their_remedy,
        outbox::setups::any_name_and_text_stays_data,
        outbox::setups::a_driver_may_infer_the_types_of_a_message,
        outbox::setups::the_format_of_the_tables_is_pinned,
        pooler::locks_and_fences_work_in_transaction_mode,
        procedure::the_procedure_agrees_with_the_reference,
        procedure::an_old_snapshot_does_not_make_grants_grow,
        procedure::a_release_without_a_flush_tells_no_token,
        procedure::planted_bugs_in_the_procedure_are_found,
        procedure::rows_of_free_locks_and_dead_holders_are_deleted,
        procedure::a_locked_row_fails_only_its_own_requests,
        procedure::batches_in_opposite_orders_do_not_deadlock,
        released::the_tables_of_4cfb0ae_are_continued,
        released::the_tables_of_d84831b1_are_continued,
        released::the_tables_of_bb99846e_are_continued,
        released::the_tables_of_845aac3e_are_continued,
        released::the_tables_of_33df8490_are_continued,
        released::the_tables_of_9d79b000_are_continued,
        released::the_tables_of_92fbec9e_are_continued,
        released::the_tables_of_0d6dc23b_are_continued,
        released::a_restore_of_0d6dc23b_counts_as_a_loss,
        saga::c6_transfers_end_all_or_nothing_through_kills,
        saga::the_store_agrees_with_the_store_in_memory,
        saga::a_start_commits_with_its_transaction,
        saga::only_claims_commit_asynchronously,
        saga::mistakes_are_refused_and_hang_nothing,
        saga::a_wait_outlasts_a_failover,
        saga::c6_the_barrier_agrees_with_its_rule,
        saga::c6_seata_6679_a_compensation_waits_for_an_open_action,
        saga::c6_the_refusal_of_a_pivot_is_final,
        saga::a_purge_removes_only_old_barriers,
        saga::operations::the_view_shows_each_state,
        saga::operations::the_stored_fingerprint_of_a_quoted_id_is_claimed,
        saga::operations::only_a_certain_commit_notifies,
        saga::operations::a_runner_renews_and_listens_beside_a_full_pool,
        saga::operations::any_role_and_name_may_create,
        saga::operations::sagas_end_at_any_isolation_level,
        saga::operations::an_upgrade_neither_waits_for_a_start_nor_fails_on_a_name,
        saga::operations::create_hides_no_table_on_the_search_path,
        saga::operations::another_role_reads_the_view_in_its_owners_schema,
        saga::operations::first_starts_may_overlap_at_any_isolation_level,
        saga::page::the_program_runs_on_an_empty_database,
        pooler::the_outbox_works_in_transaction_mode,
        setups::a_pool_conforms_at_any_isolation_level,
        setups::a_lent_connection_outlives_the_locks,
        setups::any_name_works_in_latin1,
        setups::tables_of_any_name_are_created_concurrently,
        setups::mistakes_name_their_remedy,
        setups::no_part_of_a_password_is_shown,
        setups::only_best_effort_runs_without_fsync,
        setups::waiters_outlast_a_standby,
        setups::a_connection_inside_a_transaction_grants_nothing,
        setups::locks_and_a_pool_of_sqlx_are_independent,
        setups::two_schemas_have_one_holder_also_after_a_dump_is_restored,
        setups::a_chosen_schema_has_its_own_locks,
        setups::no_setting_for_text_changes_a_result,
        records::both_kinds_of_client_take_turns,
        records::a_late_write_of_a_caller_asks_the_procedure,
        records::a_client_that_precedes_its_tables_uses_the_procedure,
        records::a_write_based_on_a_deleted_row_fails,
        records::a_write_with_an_earlier_snapshot_exports_nothing,
        records::swappers_see_and_share_the_leases_of_callers,
        records::old_tables_and_grants_work_with_one_report,
        records::tokens_grow_after_the_rows_of_swappers_are_deleted,
        xa_log::the_table_conforms_under_any_name,
        xa_log::writers_on_both_tables_share_one_record_through_the_migration,
        xa_log::the_copy_has_the_rows_that_are_later_than_its_snapshot,
        xa_log::managers_on_both_tables_share_one_log,
        xa_log::after_data_loss_leaves_logs_and_permits_new_ones,
        xa_log::the_statements_for_operators_delete_only_their_rows,
        xa::faults::a_dropped_statement_is_cancelled_and_votes_no,
        xa::faults::a_drop_at_any_await_leaves_all_or_nothing,
        xa::faults::an_interrupted_commit_is_unknown,
        xa::faults::votes_and_commits_survive_a_kill_without_synchronous_commit,
        xa::faults::a_stopped_coordinator_blocks_no_successor,
        pooler::xa_is_refused_in_transaction_mode,
        xa::recovery::recovery_has_a_session_when_branches_have_all_others,
        xa::recovery::the_server_ends_a_branch_that_waits_too_long,
        xa::recovery::an_outcome_is_proved_only_in_the_history_of_its_branch,
        xa::setups::unsafe_servers_name_their_remedy,
        xa::setups::the_login_role_owns_a_branch,
        xa::setups::a_session_is_reused_without_its_state,
        xa::setups::recovery_lists_only_its_own_branches,
        xa::setups::a_silent_server_fails_at_the_connect_timeout,
        xa::votes::work_takes_effect_only_at_a_commit,
        xa::votes::the_resource_conforms,
        xa::votes::an_ignored_error_commits_nothing,
        xa::votes::work_that_cannot_be_prepared_votes_no,
        xa::votes::only_a_branch_without_writes_votes_read_only,
        xa::votes::a_serialization_failure_is_a_rollback,
        xa::votes::a_stale_fence_votes_no,
        xa::votes::an_outbox_message_commits_with_its_branch_and_wakes_the_relays,
        xa::votes::a_kept_statement_behaves_like_a_new_one,
        xa::votes::writers_at_any_default_isolation_level_commit_or_may_retry,
    ];
    trials::run(trials)
}

fn trial(
    name: &'static str,
    pool: Arc<Pool<TestServer>>,
    test: impl AsyncFnOnce(&mut TestServer) + Send + 'static,
) -> Trial {
    let test = async |mut server| {
        let reset = format!("{RESET}{}", LockTables::default().schema());
        support::execute(&server, &reset).await;
        test(&mut server).await;
        server
    };
    let run = move |()| pool.lend(|| TestServer::start().unwrap(), test);
    let find = || find_programs(name);
    trials::on_server("PostgreSQL", format!("postgres::{name}"), find, run)
}

fn find_programs(test: &str) -> Result<(), Box<dyn std::error::Error>> {
    TestServer::programs()?;
    if test.starts_with("pooler") {
        support::program("pgbouncer").ok_or("pgbouncer is not installed")?;
    }
    if test.contains("_dump_") || test.starts_with("losses") {
        support::program("pg_dump").ok_or("pg_dump is not installed")?;
    }
    Ok(())
}

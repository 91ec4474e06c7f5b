//! Tests with real servers, which each test starts on free loopback ports.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod addresses;
mod advice;
mod connections;
mod failovers;
mod faults;
mod libraries;
mod limit_changes;
mod limits;
mod lists;
mod managed;
mod once;
mod process;
mod promotions;
mod refusals;
mod released;
mod rules;
mod support;
mod transcripts;

use std::process::ExitCode;

use synod_testkit::trials::{self, Trial};

fn main() -> ExitCode {
    let mut trials = synod_testkit::trials![trial;
        addresses::the_query_may_name_the_database,
        addresses::an_option_without_effect_is_refused,
        addresses::no_part_of_a_password_is_shown,
        addresses::a_password_file_may_end_with_a_line_end,
        addresses::locks_and_limiters_work_over_tls,
        advice::a_server_that_needs_no_quarantine_keeps_a_lock_through_a_kill,
        advice::a_managed_primary_that_is_cut_off_refuses_locks,
        advice::the_command_failover_leaves_one_primary_with_the_lease,
        advice::a_holder_outlasts_a_rolling_restart_of_redlock,
        advice::a_user_with_the_listed_rights_moves_from_another_library,
        connections::dropped_commands_keep_the_link,
        connections::clones_share_a_link_in_each_runtime_and_ask_for_the_password,
        connections::a_link_that_was_closed_while_idle_costs_no_command,
        connections::a_silent_link_or_subscription_ends,
        connections::a_wrong_password_or_a_replica_costs_few_connections,
        connections::only_a_client_that_holds_or_waits_sends_probes,
        failovers::holders_waiters_and_limiters_follow_a_sentinel,
        failovers::restarts_of_replicas_and_sentinels_end_no_lock,
        failovers::without_its_sentinels_a_primary_needs_a_replica,
        failovers::clients_leave_an_old_primary_that_accepts_writes,
        failovers::a_failover_ends_the_wait_for_a_stopped_primary,
        failovers::holders_waiters_and_limiters_follow_a_cluster,
        failovers::the_cut_off_primary_of_a_single_shard_stops,
        failovers::a_primary_among_several_shards_needs_no_replica,
        faults::five_servers_exclude_through_kills_and_stops,
        faults::a_stopped_majority_ends_the_work_and_late_grants_are_released,
        faults::a_server_that_may_have_lost_a_lease_stays_out_for_max_ttl,
        faults::a_lease_that_survives_a_restart_is_renewed_in_quarantine,
        faults::a_cut_off_primary_stops_within_the_quarantine_of_its_successor,
        faults::a_replica_that_leaves_is_reported_and_only_the_strict_miss_it,
        faults::a_primary_that_was_a_replica_in_between_is_in_quarantine,
        libraries::a_key_of_any_type_is_held_and_left_unchanged,
        libraries::a_lock_prefix_has_its_own_queues_and_names,
        libraries::a_request_for_a_key_of_synod_is_refused_alone,
        libraries::in_a_cluster_a_shared_key_needs_the_slot_of_the_prefix,
        limits::one_trace_gives_equal_answers_in_three_stores,
        limits::planted_bugs_in_the_script_are_found,
        limits::processes_share_one_quota_by_the_clock_of_the_server,
        limits::format_1_is_read_and_no_key_stays_without_expiry,
        limit_changes::a_raised_quota_keeps_the_units_that_either_version_has_taken,
        limit_changes::two_quotas_side_by_side_grant_no_more_than_the_higher,
        limit_changes::a_clock_that_steps_back_neither_locks_out_nor_refills,
        limit_changes::a_clock_that_swings_refills_once,
        limits::a_full_stopped_or_restarted_server_is_an_outage,
        limits::a_lost_reply_is_counted_once,
        limits::a_connection_that_follows_no_redirection_is_named,
        limits::keys_stay_data_and_a_foreign_key_is_named,
        lists::a_lock_has_one_holder_while_the_list_grows,
        lists::the_shared_server_is_needed_only_while_its_holders_may_work,
        lists::a_shorter_list_waits_for_the_holders_of_a_longer_one,
        lists::applications_with_other_names_do_not_hinder_each_other,
        lists::too_many_names_count_as_all_names,
        lists::lists_of_one_length_need_only_a_majority,
        managed::each_loss_starts_a_quarantine_without_info,
        managed::an_info_without_the_run_id_or_the_role_counts_as_none,
        managed::a_server_that_forbids_time_or_scripts_is_unusable,
        managed::eviction_needs_a_setting_with_or_without_info_in_scripts,
        managed::servers_that_have_not_stored_their_run_id_are_not_duplicates,
        managed::a_quarantine_counts_from_the_start_of_an_unused_server,
        once::a_job_runs_once_although_the_servers_crash,
        once::a_window_outlasts_a_flush_but_not_a_break,
        promotions::a_promoted_replica_grants_nothing_beside_its_primary,
        promotions::a_promotion_by_a_restart_is_noticed,
        promotions::a_lone_primary_may_move_with_its_dump,
        promotions::a_failover_behind_one_name_needs_no_operator,
        promotions::a_restart_or_a_sentinel_may_change_the_address,
        refusals::each_request_of_a_batch_has_its_own_error,
        refusals::lists_are_read_as_typed_and_passwords_stay_hidden,
        refusals::two_addresses_of_one_server_are_refused,
        refusals::a_server_that_becomes_unfit_is_refused_until_it_is_repaired,
        refusals::a_full_memory_or_a_failed_disk_is_an_outage,
        refusals::a_foreign_key_is_named_and_left_unchanged,
        refusals::a_long_ttl_a_missing_database_and_a_wrong_login_end_the_wait,
        released::a_holder_keeps_its_lock_and_tokens_grow,
        released::a_holder_keeps_a_key_that_it_shares_with_other_libraries,
        released::limiters_keep_their_usage,
        released::a_raised_bucket_keeps_its_mark,
        released::a_raised_bucket_keeps_its_count,
        released::a_charged_bucket_keeps_its_debt,
        released::a_bucket_remembers_a_step_of_the_clock,
        released::a_primary_misses_the_replica_that_it_has_had,
        released::a_server_knows_the_address_of_its_former_primary,
        released::a_longer_list_needs_the_server_of_a_shorter_one,
        rules::both_connections_conform_with_the_documented_acl,
        rules::the_script_answers_and_wakes_as_the_reference_does,
        rules::a_release_wakes_one_waiter_and_skips_dead_clients,
        rules::the_first_unordered_waiter_learns_of_a_lingering_lease,
        rules::a_waiter_without_a_subscription_keeps_its_position,
        rules::a_retry_keeps_one_waiter_for_its_claim_and_wakes_none,
        rules::a_reused_claim_is_granted_in_its_new_mode,
        rules::a_new_claim_yields_once_to_a_woken_waiter,
        rules::wakeups_resume_after_a_lost_connection,
        rules::recalls_and_breaks_reach_a_holder_on_several_servers,
        rules::an_operation_is_one_command_and_a_flushed_script_is_reloaded,
        rules::equal_requests_of_a_batch_get_whole_records_and_growing_tokens,
        rules::a_release_raises_the_tokens_of_a_server_without_the_lease,
        rules::format_1_is_read_and_a_clock_step_does_not_prolong_a_lease,
        rules::names_are_paged_within_their_prefix,
        transcripts::the_schedules_of_the_readme_happen,
    ];
    trials.extend(libraries::clients());
    trials::run(trials)
}

fn trial(name: &str, test: impl AsyncFnOnce() + Send + 'static) -> Trial {
    trials::on_server("Redis", format!("redis::{name}"), process::find, |()| {
        trials::block_on(test())
    })
}

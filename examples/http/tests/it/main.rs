//! Tests with three real processes: the API over HTTP, and the page in Chromium.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod api;
mod browser;
mod cluster;
mod page;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Completion, Trial};

macro_rules! trial {
    ($test:path) => {
        Trial::test(stringify!($test), || {
            $test();
            Ok(())
        })
    };
}

fn main() -> ExitCode {
    let trials = vec![
        trial!(api::changes_are_visible_on_every_node_and_bad_ones_have_no_effect),
        trial!(api::a_cut_off_leader_is_healthy_and_not_ready),
        trial!(api::a_stop_completes_the_request_under_way),
        Trial::ignorable_test("the_page_shows_any_name_and_a_failover", || {
            let Some(program) = browser::find() else {
                return Ok(Completion::ignored_with(
                    "no browser: install chromium, or set SYNOD_BROWSER",
                ));
            };
            page::shows_any_name_and_a_failover(&program);
            Ok(Completion::Completed)
        }),
    ];
    let mut arguments = Arguments::from_args();
    // Clusters that start together would find the same free ports.
    arguments.test_threads = Some(1);
    libtest_mimic::run(&arguments, trials).exit_code()
}

//! The machine without planted bugs breaks no rule. Each commit runs every third setup.

use synod_testkit::explore::assert_safe;

use super::setups::{BIRTH, Setup};

#[test]
fn no_rule_is_broken_from_the_beginning() {
    let setups = [BIRTH, Setup::crashing(), Setup::leading(), Setup::slow()];
    assert_safe(&setups, 60_000);
}

#[test]
fn no_rule_is_broken_where_ballots_meet() {
    let setups = [
        Setup::led(),
        Setup::promised(),
        Setup::gap(),
        Setup::chosen_with_3(),
        Setup::taken_over(),
        Setup::two_leaders(),
        Setup::two_values(),
        Setup::two_values_unheard(),
        Setup::unasked(),
    ];
    assert_safe(&setups, 60_000);
}

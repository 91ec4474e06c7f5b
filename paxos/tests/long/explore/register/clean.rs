//! The machine without planted bugs breaks no rule. Each commit runs every third setup.

use synod_testkit::explore::assert_safe;

use super::setups::{Setup, TWO_WRITES};

#[test]
fn no_rule_is_broken() {
    let setups = [
        TWO_WRITES,
        Setup::crashing(),
        Setup::expiring(),
        Setup::creating(),
        Setup::reading(),
        Setup::written(),
        Setup::written_crashing(),
        Setup::deleting(),
        Setup::purging(),
    ];
    assert_safe(&setups, 30_000);
}

//! Logs with a change of voters: stop-signs, and ballots before and after them.

use synod_testkit::explore::{Script, assert_safe};

use super::setups::{ALL_PROMISED, BIRTH, CHOSEN_WITH_3, LEADING, LED, Setup};

/// The limits of a search with one change.
const CHANGING: Setup = BIRTH.changes(1).commands(2).rounds(6);

/// n1 leads alone and has chosen a command, which n2 has as well.
const ONE_BECOMES_TWO: Setup = Setup {
    name: "1 voter becomes 2, 1 more command, 1 crash",
    script: Script::of(&[
        "1 stands",
        "1 proposes",
        "2 accept:1 2.1",
        "1 accepted 2.1 2",
    ]),
    ..CHANGING.nodes(2).voters(1).next(&[1, 2]).crashes(1)
};

const ONE_IS_REPLACED: Setup = Setup {
    name: "n2 takes the place of n1, 1 more command, 1 crash",
    ..ONE_BECOMES_TWO.next(&[2])
};

/// n1 leads n2.
pub(super) const TWO_BECOME_ONE: Setup = Setup {
    name: "2 voters become 1, 2 commands",
    script: LEADING.script,
    ..CHANGING.nodes(2).voters(2).next(&[1])
};

/// n1 leads n2 and has proposed a command, which n3 has.
pub(super) const TWO_BECOME_THREE: Setup = Setup {
    name: "2 voters become 3, 1 more command",
    script: CHOSEN_WITH_3.script,
    ..CHANGING.voters(2).next(&[1, 2, 3])
};

/// n1 and n3 have chosen the removal of n3, and no node knows it. All have promised an earlier
/// ballot.
const UNHEARD: Setup = Setup {
    name: "a stop-sign is chosen and nobody knows, 1 crash",
    script: ALL_PROMISED.then(&["1 changes", "3 accept:1 2.1"]),
    ..CHANGING.next(&[1, 2]).commands(1).crashes(1)
};

/// The schedule of `stop.rs`: only n1 has a stop-sign in slot 1. n2 has a later command there, and
/// n2 and n3 have chosen one after it.
pub(super) const OVERTAKEN: Setup = Setup {
    name: "a stop-sign that was overtaken",
    script: LEADING.script.then(&[
        "1 changes",
        "2 stands",
        "3 prepare 4.2",
        "2 promise 4.2 3",
        "2 proposes",
        "2 proposes",
        "3 accept:2 4.2",
    ]),
    ..CHANGING.next(&[1, 2]).standing(&[3])
};

/// n1 and n2 have chosen to replace n2 by n4, which n2 does not know. n1 and n4 continue and have
/// chosen an entry after the change. n3 has received none of this.
pub(super) const UNREADY: Setup = Setup {
    name: "a stop-sign that half of the voters do not know",
    script: LED.script.then(&[
        "4 accept:1 2.1",
        "1 accepted 2.1 4",
        "1 changes",
        "2 accept:1 2.1",
        "2 accept:2 2.1",
        "1 accepted 2.1 2 newest",
        "4 accept:2 2.1",
        "4 accept 2.1 newest",
        "4 prepare 4.1",
        "1 promise 4.1 4",
        "1 proposes",
    ]),
    ..CHANGING.nodes(4).next(&[1, 3, 4]).standing(&[2])
};

#[test]
fn no_rule_is_broken_where_voters_change() {
    let setups = [
        ONE_BECOMES_TWO,
        ONE_IS_REPLACED,
        TWO_BECOME_ONE,
        TWO_BECOME_THREE,
        UNHEARD,
        OVERTAKEN,
        UNREADY,
    ];
    assert_safe(&setups, 30_000);
}

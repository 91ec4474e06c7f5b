//! Logs with a change of voters: stop-signs, and ballots before and after them.

use synod_testkit::explore::assert_safe;

use super::setups::{BIRTH, Setup};

/// n1 leads alone and has chosen a command, which n2 has as well.
const ALONE: &str = "
    1 stands
    1 proposes
    2 accept:1 2.1
    1 accepted 2.1 2
";

/// n1 leads n2 and has proposed a command, which n3 has.
const PAIR: &str = "
    1 stands
    2 prepare 2.1
    1 promise 2.1 2
    1 proposes
    3 accept:1 2.1
    1 accepted 2.1 3
";

/// n1 leads n2.
const LEADING: &str = "
    1 stands
    2 prepare 2.1
    1 promise 2.1 2
";

/// n1 and n3 have chosen the removal of n3, and no node knows it. All have promised an earlier
/// ballot.
const UNHEARD: &str = "
    1 stands
    2 prepare 2.1
    3 prepare 2.1
    1 promise 2.1 2
    1 changes
    3 accept:1 2.1
";

/// The schedule of `stop.rs`: only n1 has a stop-sign in slot 1. n2 has a later command there, and
/// n2 and n3 have chosen one after it.
const OVERTAKEN: &str = "
    1 stands
    2 prepare 2.1
    1 promise 2.1 2
    1 changes
    2 stands
    3 prepare 4.2
    2 promise 4.2 3
    2 proposes
    2 proposes
    3 accept:2 4.2
";

/// n1 and n2 have chosen to replace n2 by n4, which n2 does not know. n1 and n4 continue and have
/// chosen an entry after the change. n3 has received none of this.
const UNREADY: &str = "
    1 stands
    2 prepare 2.1
    1 promise 2.1 2
    1 proposes
    4 accept:1 2.1
    1 accepted 2.1 4
    1 changes
    2 accept:1 2.1
    2 accept:2 2.1
    1 accepted 2.1 2 newest
    4 accept:2 2.1
    4 accept 2.1 newest
    4 prepare 4.1
    1 promise 4.1 4
    1 proposes
";

impl Setup {
    /// Sets the number of nodes, the number of initial voters, and the next voters.
    const fn changing(self, nodes: u64, voters: u64, next: &'static [u64]) -> Self {
        Self {
            nodes,
            voters,
            next,
            changes: 1,
            commands: 2,
            rounds: 6,
            ..self
        }
    }

    const fn one_becomes_two() -> Self {
        Self {
            crashes: 1,
            ..BIRTH
                .after("1 voter becomes 2, 1 more command, 1 crash", ALONE)
                .changing(2, 1, &[1, 2])
        }
    }

    const fn one_is_replaced() -> Self {
        Self {
            crashes: 1,
            ..BIRTH
                .after("n2 takes the place of n1, 1 more command, 1 crash", ALONE)
                .changing(2, 1, &[2])
        }
    }

    pub(super) const fn two_become_one() -> Self {
        BIRTH
            .after("2 voters become 1, 2 commands", LEADING)
            .changing(2, 2, &[1])
    }

    pub(super) const fn two_become_three() -> Self {
        BIRTH
            .after("2 voters become 3, 1 more command", PAIR)
            .changing(3, 2, &[1, 2, 3])
    }

    const fn unheard() -> Self {
        Self {
            crashes: 1,
            commands: 1,
            ..BIRTH
                .after("a stop-sign is chosen and nobody knows, 1 crash", UNHEARD)
                .changing(3, 3, &[1, 2])
        }
    }

    pub(super) const fn overtaken() -> Self {
        Self {
            standing: &[3],
            ..BIRTH
                .after("a stop-sign that was overtaken", OVERTAKEN)
                .changing(3, 3, &[1, 2])
        }
    }

    pub(super) const fn unready() -> Self {
        Self {
            standing: &[2],
            ..BIRTH
                .after("a stop-sign that half of the voters do not know", UNREADY)
                .changing(4, 3, &[1, 3, 4])
        }
    }
}

#[test]
fn no_rule_is_broken_where_voters_change() {
    let setups = [
        Setup::one_becomes_two(),
        Setup::one_is_replaced(),
        Setup::two_become_one(),
        Setup::two_become_three(),
        Setup::unheard(),
        Setup::overtaken(),
        Setup::unready(),
    ];
    assert_safe(&setups, 30_000);
}

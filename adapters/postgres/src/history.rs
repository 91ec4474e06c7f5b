//! The signs that the database may have lost commits.
//!
//! | event | start of the server | timeline or system | OID of the table or the database |
//! |---|---|---|---|
//! | restart, crash | changes | | |
//! | promotion, recovery to a point in time | changes | changes | |
//! | `pg_upgrade`, which also changes the version | changes | changes | |
//! | restore of a dump, logical replication | may change | may change | changes, or else the system does |
//! | copy of a database as a template | | | changes |
//!
//! A table has a row, its *mark*, with the signs under which it was last written. Each write
//! compares the cheap signs, the start and the OIDs, with those that its client has seen in the mark.
//! If they differ, it fails without an effect, and the client updates the mark.
//!
//! The mark is a row because a role needs no further right for it, and a dump of the schema lacks it.

use core::time::Duration;
use std::time::Instant;

use synod_core::machine::mix;
use synod_store::History;

use crate::error::{SqlError, WRONG_ROWS};
use crate::sql::{Database, Param, dollar_quote, fetch_repeating};

/// The key of a mark. It is not UTF-8, so no record or saga has it.
pub(crate) const KEY: &str = "decode('ff', 'hex')";

/// The start of a mark's value, which is followed by numbers. Clients leave a row with the second
/// byte 1 out of their lists, and sweep it only if the first byte is 1.
const FORMAT: &[u8] = &[0, 1];

/// The end of a mark by which an operator reports a loss.
pub(crate) const REPORTED: &str = " lost";

/// The time in microseconds.
pub(crate) const CLOCK: &str = "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint";

/// A query for the fields of a [`History`]. A transaction id means one transaction within its `id`.
/// A standby has started before the last commit that it has replayed, and a restored server after it.
pub(crate) const HISTORY: &str = "SELECT system_identifier
        # ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint AS id,
    current_setting('synchronous_standby_names') <> '' AS is_replicated,
    coalesce(pg_postmaster_start_time() < pg_last_xact_replay_timestamp(), false) AS was_standby
    FROM pg_control_system()";

/// The errors of a server that forbids or lacks the functions of [`HISTORY`], as Aurora does.
const HISTORY_IS_HIDDEN: [&str; 4] = ["42501", "42883", "0A000", "55000"];

/// The text in the error of a [`guard`].
const CHANGED: &str = "synod checks this server for lost commits";

/// The most attempts at a statement whose guard fails.
pub(crate) const ATTEMPTS: u32 = 8;

/// The groups into which a mark divides the names of leases.
const GROUPS: usize = 64;

/// The longest wait that a lease imposes on the other names of its group.
const MAX_SHARED_WAIT: Duration = Duration::from_mins(5);

/// The content of a mark.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Mark {
    /// The start of the server in microseconds.
    start: u64,
    /// The OIDs of the database and of the table.
    table: u64,
    is_replicated: bool,
    /// The major version.
    version: u64,
    /// The id of the history, or 0 if no client could read it.
    history: u64,
    /// The time in microseconds at which the last loss was noticed, or 0.
    lost_at: u64,
    /// The longest lease of each group of names, in seconds.
    leases: Vec<u64>,
}

/// The mark that a table has, and the one that it should have.
#[derive(Clone)]
pub(crate) struct Finding {
    /// The value of the row, or no bytes.
    pub(crate) stored: Vec<u8>,
    /// Whether the table is new to this run of the server.
    pub(crate) is_first_use: bool,
    /// Whether this finding is the first to show a loss.
    pub(crate) is_loss: bool,
    mark: Mark,
    /// The time of the server in microseconds, and of this process just after it.
    now: (u64, Instant),
}

impl Finding {
    /// Reads the signs and the mark of a table. `key` is the column of its primary key.
    pub(crate) async fn read(
        database: &dyn Database,
        table: &str,
        key: &str,
    ) -> Result<Self, SqlError> {
        // `pg_upgrade` creates a table after its rows, and a restore before them. On a standby,
        // `txid_current` fails as a write does.
        let sql = format!(
            "SELECT textsend(concat_ws(' ', {}, current_setting('server_version_num')::integer / 10000, {CLOCK},
                coalesce(age(mark.xmin) > age(pg_type.xmin), false)::integer, ';')) || coalesce(mark.value, '')
            FROM pg_class JOIN pg_type ON pg_type.oid = reltype LEFT JOIN {table} AS mark ON mark.{key} = {KEY}
            WHERE pg_class.oid = to_regclass({}) AND (NOT pg_is_in_recovery() OR txid_current() > 0)",
            signs(table),
            dollar_quote(table),
        );
        let row = fetch_repeating(database, &sql, &[]).await?.concat();
        let mut parts = row.splitn(2, |byte| *byte == b';');
        let (facts, stored) = (parts.next().unwrap_or_default(), parts.next());
        let (&[start, oid, is_replicated, version, now, predates_table], Some(stored)) =
            (&*numbers(facts), stored)
        else {
            return Err(SqlError::NotSent(WRONG_ROWS.into()));
        };
        let earlier = Mark::parse(stored).unwrap_or_default();
        let mut finding = Self {
            stored: stored.to_vec(),
            is_first_use: (start, oid) != (earlier.start, earlier.table),
            is_loss: false,
            mark: Mark {
                start,
                table: oid,
                is_replicated: is_replicated != 0,
                version,
                ..earlier.clone()
            },
            now: (now, Instant::now()),
        };
        if !finding.is_stored() {
            let history = finding.read_history(database, table).await?;
            let is_reported = stored.ends_with(REPORTED.as_bytes());
            let is_upgraded = version > earlier.version && predates_table != 0;
            let is_kept = is_upgraded || finding.mark.continues(&earlier, history);
            finding.is_loss = is_reported || !stored.is_empty() && !is_kept;
            finding.mark.history = history.map_or(earlier.history, |history| history.id);
        }
        if finding.is_loss {
            // Ids and XA tell two losses apart by their milliseconds.
            finding.mark.lost_at = now.max(earlier.lost_at.saturating_add(1000));
        }
        Ok(finding)
    }

    /// Returns the value that the mark should have.
    pub(crate) fn value(&self) -> Vec<u8> {
        self.mark.to_bytes()
    }

    /// Returns whether the table has that value.
    pub(crate) fn is_stored(&self) -> bool {
        self.stored == self.value()
    }

    /// Returns the parameter of a [`guard`].
    pub(crate) fn signs(&self) -> String {
        let is_replicated = u8::from(self.mark.is_replicated);
        format!("{} {} {is_replicated}", self.mark.start, self.mark.table)
    }

    /// Returns the time of the last loss in microseconds since the Unix epoch.
    pub(crate) fn lost_at(&self) -> Option<u64> {
        Some(self.mark.lost_at).filter(|time| *time > 0)
    }

    /// Returns the time since the last loss.
    pub(crate) fn since_loss(&self) -> Option<Duration> {
        let (server, own) = self.now;
        Some(Duration::from_micros(server.saturating_sub(self.lost_at()?)) + own.elapsed())
    }

    /// Returns the longest lease that the mark has for the group of this name.
    pub(crate) fn longest_lease(&self, name: &str) -> Duration {
        Duration::from_secs(self.mark.leases.get(group(name)).copied().unwrap_or(0))
    }

    /// Returns whether the mark has a lease of this length.
    pub(crate) fn has_lease(&self, name: &str, length: Duration) -> bool {
        self.longest_lease(name) >= length.min(MAX_SHARED_WAIT)
    }

    /// Adds a lease to the mark, so that a shorter one waits for it after a loss.
    pub(crate) fn add_lease(&mut self, name: &str, length: Duration) {
        let seconds = length.min(MAX_SHARED_WAIT).as_secs_f64().ceil() as u64;
        let leases = &mut self.mark.leases;
        leases.resize(GROUPS, 0);
        leases[group(name)] = leases[group(name)].max(seconds);
    }

    async fn read_history(
        &self,
        database: &dyn Database,
        table: &str,
    ) -> Result<Option<History>, SqlError> {
        let sql = format!(
            "SELECT int8send(id) || boolsend(was_standby) FROM ({HISTORY}) AS history WHERE {}",
            guard(table, "$1")
        );
        let row = match fetch_repeating(database, &sql, &[Param::Text(&self.signs())]).await {
            Err(error) if HISTORY_IS_HIDDEN.contains(&error.code().unwrap_or_default()) => {
                return Ok(None);
            }
            rows => rows?.concat(),
        };
        Ok(row.split_first_chunk().map(|(id, was_standby)| History {
            id: u64::from_be_bytes(*id),
            is_replicated: self.mark.is_replicated,
            was_standby: was_standby == [1],
        }))
    }
}

impl Mark {
    /// Returns whether the table has all commits that were made under an earlier mark.
    fn continues(&self, earlier: &Self, history: Option<History>) -> bool {
        let known = History {
            id: earlier.history,
            is_replicated: earlier.is_replicated,
            was_standby: false,
        };
        self.table == earlier.table
            && (known.id == 0 || history.is_none_or(|now| now.continues(known)))
    }

    fn parse(value: &[u8]) -> Option<Self> {
        let numbers = numbers(value.strip_prefix(FORMAT)?);
        let (fields, leases) = numbers.split_first_chunk()?;
        let [start, table, is_replicated, version, history, lost_at] = *fields;
        Some(Self {
            start,
            table,
            is_replicated: is_replicated != 0,
            version,
            history,
            lost_at,
            leases: leases.to_vec(),
        })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let signs = [self.start, self.table, self.is_replicated.into()];
        let rest = [self.version, self.history, self.lost_at];
        let numbers = signs.iter().chain(&rest).chain(&self.leases);
        let text = Vec::from_iter(numbers.map(u64::to_string)).join(" ");
        [FORMAT, text.as_bytes()].concat()
    }
}

/// Returns a condition that is true while the expression `known` has the [signs](Finding::signs) of
/// the table, and otherwise fails its statement. A `CALL` has no other way to stop.
pub(crate) fn guard(table: &str, known: &str) -> String {
    let signs = signs(table);
    format!("(CASE concat_ws(' ', {signs}) WHEN {known} THEN 'true' ELSE '{CHANGED}' END)::boolean")
}

/// Returns whether a [`guard`] has failed the statement.
pub(crate) fn is_changed(error: &SqlError) -> bool {
    matches!(error, SqlError::Server { message, .. } if message.contains(CHANGED))
}

/// Returns the error after the last of the [`ATTEMPTS`].
pub(crate) fn keeps_changing() -> SqlError {
    let rule = "all connections must reach one server, and one table of this name";
    SqlError::NotSent(format!("the server or the table keeps changing: {rule}"))
}

/// A `CALL` allows no subquery, so the OID of the database comes from the path of the table's file.
fn signs(table: &str) -> String {
    format!(
        "(date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint,
        coalesce(reverse(split_part(reverse(pg_relation_filepath(to_regclass({table}))), '/', 2)), '0')::numeric * 4294967296
            + to_regclass({table})::oid::bigint,
        (current_setting('synchronous_standby_names') <> '')::integer",
        table = dollar_quote(table)
    )
}

/// Returns the numbers with which a text begins.
fn numbers(text: &[u8]) -> Vec<u64> {
    let words = text.split(|byte| *byte == b' ');
    Vec::from_iter(words.map_while(|word| str::from_utf8(word).ok()?.parse().ok()))
}

/// Marks store the groups, so the hash must not change.
fn group(name: &str) -> usize {
    (name.bytes().fold(0, |hash, byte| mix(hash, byte.into())) % GROUPS as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_a_mark_is_pinned() {
        let value = b"\x00\x011800000000000000 16385 1 15 7001 5 30 0";
        let mark = Mark {
            start: 1_800_000_000_000_000,
            table: 16_385,
            is_replicated: true,
            version: 15,
            history: 7001,
            lost_at: 5,
            leases: vec![30, 0],
        };
        assert_eq!(mark.to_bytes(), value);
        assert_eq!(Mark::parse(value), Some(mark));
        assert_eq!(["a", "nightly-report"].map(group), [22, 58]);
    }

    #[test]
    fn only_a_synchronous_promotion_keeps_all_commits() {
        // The OID, the history, the earlier setting, and the role before a promotion.
        for (table, id, is_replicated, was_standby, expected) in [
            (0, 1, false, false, true),
            (0, 2, true, true, true),
            (0, 2, false, true, false),
            (0, 2, true, false, false),
            (1, 1, true, true, false),
        ] {
            let earlier = Mark {
                history: 1,
                is_replicated,
                ..Mark::default()
            };
            let mark = Mark {
                table,
                ..Mark::default()
            };
            let history = History {
                id,
                is_replicated: false,
                was_standby,
            };
            let continues = mark.continues(&earlier, Some(history));
            assert_eq!(continues, expected, "{earlier:?} {mark:?} {history:?}");
        }
    }
}

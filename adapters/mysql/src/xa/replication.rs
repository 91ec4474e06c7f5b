//! The settings with which XA can stop a replica. See MySQL's "Restrictions on XA Transactions".

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, Row};

use super::requirements::schemas;

const STATEMENTS: &str =
    "SELECT 1 FROM dual WHERE @@log_bin AND @@binlog_format = 'STATEMENT' LIMIT 1";

/// Queries for the filters of the binary log, which are the columns 2 and 3.
const LOG_FILTERS: [&str; 2] = ["SHOW BINARY LOG STATUS", "SHOW MASTER STATUS"];

/// Queries for the name and the rules of each filter of replication, on MySQL and on MariaDB.
const REPLICA_FILTERS: [&str; 2] = [
    "SELECT filter_name, filter_rule FROM performance_schema.replication_applier_global_filters LIMIT 100",
    "SELECT variable_name, variable_value FROM information_schema.GLOBAL_VARIABLES
    WHERE variable_name RLIKE '^REPLICATE_.*(DB|TABLE)$' LIMIT 100",
];

/// A setting such as `replicate_wild_ignore_table`, in lower case.
struct Filter {
    name: String,
    /// The databases, tables or patterns, with commas between them.
    rules: String,
}

/// Returns a warning if the server logs statements. Replicas can then deadlock on prepared branches.
pub(super) async fn format_warning(conn: &mut Conn) -> Result<Option<&'static str>, Error> {
    let warning =
        "XA can stop replicas with binlog_format STATEMENT: set binlog_format to ROW or MIXED";
    Ok(rows(conn, STATEMENTS).await?.first().map(|_| warning))
}

/// Returns a refusal that names a filter which can leave a branch empty, and a table that it drops.
pub(super) async fn filter_refusal(conn: &mut Conn) -> Result<Option<String>, Error> {
    let filters = filters(conn).await?;
    if filters.is_empty() {
        return Ok(None);
    }

    let sql = format!(
        "SELECT DISTINCT table_schema, table_name FROM information_schema.COLUMNS
        WHERE {schemas} AND privileges RLIKE 'insert|update' AND (table_schema, table_name) IN (
            SELECT table_schema, table_name FROM information_schema.TABLES WHERE {schemas} AND table_type <> 'VIEW')
        LIMIT 1000000",
        schemas = schemas(conn)
    );
    let tables = rows(conn, &sql).await?;
    Ok(tables.iter().find_map(|row| {
        let (database, table) = (text(row, 0), text(row, 1));
        let drops = |filter: &&Filter| filter.drops(&database, &table, &filters);
        let Filter { name, rules } = filters.iter().find(drops)?;
        Some(format!(
            "XA can stop replicas with {name} {rules}, which drops the table {database}.{table}: remove this filter"
        ))
    }))
}

async fn filters(conn: &mut Conn) -> Result<Vec<Filter>, Error> {
    let mut filters = Vec::new();
    for sql in LOG_FILTERS {
        for row in rows(conn, sql).await? {
            let names = [(2, "binlog_do_db"), (3, "binlog_ignore_db")];
            filters.extend(names.map(|(column, name)| (name.to_owned(), text(&row, column))));
        }
    }
    for sql in REPLICA_FILTERS {
        let rows = rows(conn, sql).await?;
        filters.extend(rows.iter().map(|row| (text(row, 0), text(row, 1))));
    }
    filters.retain(|(_, rules)| !rules.is_empty());
    let filters = filters.into_iter();
    Ok(filters
        .map(|(name, rules)| Filter { name, rules })
        .collect())
}

impl Filter {
    fn drops(&self, database: &str, table: &str, all: &[Self]) -> bool {
        // The server takes the first match in the order do, ignore, wild_do and wild_ignore.
        let wanted = self.name.replace("_ignore_", "_do_").replace("wild_", "");
        let is_exact_ignore = self.name == "replicate_ignore_table";
        let keeps = |other: &Self| {
            let is_wild = !is_exact_ignore && other.name.replace("wild_", "") == wanted;
            (other.name == wanted || is_wild) && other.names(database, table)
        };
        let is_ignored = self.name.contains("_ignore_") && self.names(database, table);
        (is_ignored || self.name.contains("_do_")) && !all.iter().any(keeps)
    }

    fn names(&self, database: &str, table: &str) -> bool {
        let table = format!("{database}.{table}");
        self.rules.split(',').any(|rule| match &self.name {
            name if name.ends_with("_db") => rule == database,
            name if name.contains("_wild_") => is_like(&table, rule),
            _ => rule == table,
        })
    }
}

/// Works as SQL's `LIKE` with the default escape character does, whatever the `sql_mode` is.
fn is_like(text: &str, pattern: &str) -> bool {
    let (mut letters, mut signs) = (text.chars(), pattern.chars());
    let is_next = match signs.next() {
        None => return text.is_empty(),
        Some('%') => {
            return is_like(text, signs.as_str())
                || letters.next().is_some() && is_like(letters.as_str(), pattern);
        }
        Some('_') => letters.next().is_some(),
        Some('\\') => letters.next() == signs.next().or(Some('\\')),
        sign => letters.next() == sign,
    };
    is_next && is_like(letters.as_str(), signs.as_str())
}

/// Returns no rows if the query is for another server, or needs a right that XA itself does not.
async fn rows(conn: &mut Conn, sql: &str) -> Result<Vec<Row>, Error> {
    match conn.query(sql).await {
        Err(Error::Server(_)) => Ok(Vec::new()),
        result => result,
    }
}

fn text(row: &Row, column: usize) -> String {
    let text: Option<String> = row.get_opt(column).and_then(Result::ok);
    text.unwrap_or_default().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_that_drops_the_table_counts() {
        let rows: [(&[_], _); _] = [
            (&[("binlog_ignore_db", "a,my_shop")], true),
            (&[("binlog_ignore_db", "a,my")], false),
            (&[("replicate_do_db", "a")], true),
            (&[("replicate_do_db", "a,my_shop")], false),
            (&[("replicate_rewrite_db", "(my_shop,b)")], false),
            (&[("replicate_ignore_table", "my_shop.stock")], true),
            (&[("replicate_ignore_table", "mysql.plugin")], false),
            (&[("replicate_wild_ignore_table", "mysql.%")], false),
            (&[("replicate_wild_ignore_table", "%.heartbeat")], false),
            (&[("replicate_wild_ignore_table", r"my\_%.st_ck")], true),
            (&[("replicate_wild_ignore_table", r"%.st\_ck")], false),
            (&[("replicate_wild_do_table", "my%.%")], false),
            (
                &[
                    ("replicate_wild_do_table", "my%.%"),
                    ("replicate_wild_ignore_table", "%.%"),
                ],
                false,
            ),
            (
                &[
                    ("replicate_wild_do_table", "my%.%"),
                    ("replicate_ignore_table", "my_shop.stock"),
                ],
                true,
            ),
            (
                &[
                    ("replicate_do_table", "a.b"),
                    ("replicate_wild_do_table", "%.s%"),
                ],
                false,
            ),
            (
                &[
                    ("replicate_do_table", "a.b"),
                    ("replicate_do_db", "my_shop"),
                ],
                true,
            ),
        ];
        for (settings, expected) in rows {
            let all = Vec::from_iter(settings.iter().map(|&(name, rules)| Filter {
                name: name.into(),
                rules: rules.into(),
            }));
            let drops = all.iter().any(|it| it.drops("my_shop", "stock", &all));
            assert_eq!(drops, expected, "{settings:?}");
        }
    }
}

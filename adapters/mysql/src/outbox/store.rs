//! The scripts of relays and operators. Their rules are in the SQL files, which read the topic and
//! the subscription from the variables `@_topic` and `@_subscription`.

use alloc::collections::BTreeMap;
use core::time::Duration;

use async_trait::async_trait;
use futures::stream::{self, BoxStream};
use sqlx::MySqlPool;
use synod_commit::outbox::{
    AfterDeadLetter, Claim, DEFAULT_NAME, DeadLetter, MAX_SUBSCRIPTIONS, Message, MessageId,
    OutboxStore, Request, Resolution, Response, Settlement, Status, StoreError, Verdict,
    check_name, parse_header,
};

use crate::error::TableError;
use crate::sql::{NOT_DURABLE, Row, Table, interval, literal};

type Result<T> = core::result::Result<T, StoreError>;

/// The most keys that one script settles or claims. It keeps each script below 4 MiB.
const MAX_KEYS: usize = 250;
const LOCK: &str = include_str!("lock.sql");
const SUBSCRIBE: &str = include_str!("subscribe.sql");
const DEAD_LETTER: &str = include_str!("dead_letter.sql");
const EXISTS: &str = "SELECT count(*) AS found FROM `{table}_subscriptions` WHERE {own};";
/// The value of `{own}`: the rows of the subscription.
const OWN: &str = "topic = @_topic AND subscription = @_subscription";
/// The value of `{batch}`: the messages `m` at the positions in `@_batch`. The hints forbid a scan,
/// which would wait for the rows of open transactions.
const BATCH: &str = "JSON_TABLE(@_batch, '$[*]' COLUMNS (position bigint PATH '$')) AS batch
    STRAIGHT_JOIN `{table}` AS m FORCE INDEX (PRIMARY) ON m.topic = @_topic AND m.position = batch.position";

/// One topic of an [`Outbox`](super::Outbox) on a database, for relays and operators. It
/// implements [`OutboxStore`].
#[derive(Clone, Debug)]
pub struct MySqlOutbox {
    pub(super) pool: MySqlPool,
    pub(super) table: Table,
    pub(super) topic: String,
}

impl MySqlOutbox {
    /// Returns the names of all topics in the tables that have a subscription or a message.
    pub async fn topics(&self) -> Result<Vec<String>> {
        let sql = "SELECT DISTINCT topic FROM `{table}_status` ORDER BY topic;";
        let rows = self.run("", sql).await?;
        Ok(rows.iter().map(|row| row.text("topic")).collect())
    }

    async fn run(&self, subscription: &str, script: &str) -> Result<Vec<Row>> {
        let [topic, subscription] = [&self.topic, subscription].map(literal);
        let script = script.replace("{own}", OWN).replace("{batch}", BATCH);
        let script = script.replace("{not_durable}", NOT_DURABLE);
        let script = format!("SET @_topic = {topic}, @_subscription = {subscription};\n{script}");
        // The search of a range also locks the row after it, which may belong to another topic. So
        // two relays can deadlock (1213), and the server rolls one of them back.
        let mut retries = 0..8;
        loop {
            match self.table.run(&self.pool, &script).await {
                Err(TableError::Sql(Some(1213), _)) if retries.next().is_some() => {}
                // The check in `lock.sql`. Like any failure, it has closed the connection.
                Err(TableError::Sql(Some(1231), text)) if text.contains("read_only") => {
                    let why = "read_only is on: connect to the primary";
                    return Err(StoreError::Unknown(why.into()));
                }
                rows => return rows.map_err(TableError::of_store),
            }
        }
    }

    /// Runs a script of an operator, unless the subscription is missing.
    async fn operate(&self, subscription: &str, script: &str) -> Result<Vec<Row>> {
        if self.run(subscription, EXISTS).await?[0].text("found") == "0" {
            return Err(StoreError::UnknownSubscription(subscription.into()));
        }
        self.run(subscription, script).await
    }

    /// Resolves the dead letters of a list of numbers, and returns how many have existed.
    async fn resolve_listed(&self, name: &str, numbers: &str, what: Resolution) -> Result<u64> {
        let is_retry = what == Resolution::Retry;
        let chosen = format!("number IN ({numbers})");
        let rules = include_str!("resolve.sql").replace("{chosen}", &chosen);
        let script = format!("SET @_is_retry = {is_retry};\n{LOCK}{rules}");
        Ok(self.operate(name, &script).await?[0].number("resolved"))
    }

    /// Locks the topic, creates the subscription if the topic has fewer than `limit`, and runs a
    /// script. Returns `None` if the subscription is missing.
    async fn subscribed(&self, name: &str, limit: usize, script: &str) -> Result<Option<Vec<Row>>> {
        check_name("subscription", name)?;
        let script = format!("SET @_limit = {limit};\n{LOCK}{SUBSCRIBE}{EXISTS}{script}");
        let mut rows = self.run(name, &script).await?;
        Ok((rows.remove(0).text("found") == "1").then_some(rows))
    }

    /// Runs a script of a relay, which creates only `default`, and only as the first subscription.
    async fn relay(&self, name: &str, script: &str) -> Result<Vec<Row>> {
        let limit = usize::from(name == DEFAULT_NAME);
        let rows = self.subscribed(name, limit, script).await?;
        rows.ok_or_else(|| StoreError::UnknownSubscription(name.into()))
    }

    /// Reads the messages of new claims, while the topic is not locked. It omits the numbers beyond
    /// `last`: after a fail-over that has lost later requests, other messages could have them.
    async fn claims(&self, request: &Request, keys: &[Row], last: u64) -> Result<Vec<Claim>> {
        let keys = keys.iter().map(|row| (row.text("key"), Vec::new()));
        let mut claims = BTreeMap::from_iter(keys);
        // MariaDB has no LATERAL, and a join would read the whole backlog of each key.
        let heads = Vec::from_iter(claims.keys().map(|key| literal(key)).map(|key| format!(
            "(SELECT `key`, number, size FROM `{{table}}_queue` WHERE {{own}} AND `key` = {key} AND number <= {last} ORDER BY number LIMIT 100)"
        )));
        if !heads.is_empty() {
            let sql = include_str!("claims.sql").replace("{heads}", &heads.join(" UNION ALL "));
            let sql = format!("SET @_token = {}; {sql}", request.token);
            for row in self.run(&request.subscription, &sql).await? {
                let messages = claims.entry(row.text("key")).or_default();
                messages.push(message(&row));
            }
        }
        let claim = |(key, messages)| Claim { key, messages };
        Ok(claims.into_iter().map(claim).collect())
    }
}

#[async_trait]
impl OutboxStore for MySqlOutbox {
    async fn exchange(&self, request: &Request) -> Result<Response> {
        let name = &request.subscription;
        let has_work = include_str!("has_work.sql");
        if request.settlements.is_empty() && self.run(name, has_work).await?.is_empty() {
            return Ok(Response::default());
        }
        // A settlement does not depend on the rest of its request, and may be repeated.
        let mut chunks = request.settlements.chunks(MAX_KEYS).map(settle);
        let settled = chunks.next().unwrap_or_default();
        for surplus in chunks {
            self.relay(name, &surplus).await?;
        }
        let (token, ttl) = (request.token, interval(request.claim_ttl));
        let most = request.max_keys.min(MAX_KEYS).to_string();
        let rest = include_str!("exchange.sql").replace("{keys}", &most);
        let script = format!("{settled} SET @_token = {token}, @_expiry = @_now + {ttl};\n{rest}");
        let rows = self.relay(name, &script).await?;
        let (result, keys) = rows.split_last().expect("the script ends with one row");
        result.check_durable().map_err(TableError::of_store)?;
        let claims = self.claims(request, keys, result.number("last")).await?;
        let has_more = result.text("has_more") == "1";
        Ok(Response { claims, has_more })
    }

    async fn expiries(&self, subscription: &str, key: &str) -> Result<u32> {
        let key = literal(key);
        let sql = format!("SELECT expiries FROM `{{table}}_keys` WHERE {{own}} AND `key` = {key};");
        let rows = self.run(subscription, &sql).await?;
        Ok(rows.first().map_or(0, |row| row.number("expiries")))
    }

    async fn claim_tokens(&self, name: &str) -> Result<Vec<(String, u64)>> {
        let sql = "SELECT `key`, token FROM `{table}_keys` WHERE {own} AND token IS NOT NULL;";
        let read = |row: &Row| (row.text("key"), row.number("token"));
        Ok(self.run(name, sql).await?.iter().map(read).collect())
    }

    fn wakeups(&self) -> BoxStream<'static, ()> {
        Box::pin(stream::empty())
    }

    async fn subscribe(&self, subscription: &str) -> Result<()> {
        let rows = self.subscribed(subscription, MAX_SUBSCRIPTIONS, "").await?;
        let full = format!("a topic has at most {MAX_SUBSCRIPTIONS} subscriptions");
        rows.map(drop).ok_or(StoreError::Full(full))
    }

    async fn unsubscribe(&self, subscription: &str) -> Result<()> {
        let delete = |part| format!("DELETE FROM `{{table}}_{part}` WHERE {{own}};");
        let parts = ["subscriptions", "queue", "keys", "dead"];
        let script = LOCK.to_owned() + &parts.map(delete).concat();
        self.operate(subscription, &script).await.map(drop)
    }

    async fn status(&self) -> Result<Vec<Status>> {
        // The outer join returns nulls for a topic without subscriptions and messages.
        let sql = "SELECT coalesce(subscription, 'default') AS name, floor(oldest_age * 1000000) AS age, s.*
            FROM (SELECT 1) AS one LEFT JOIN `{table}_status` AS s ON topic = @_topic ORDER BY name;";
        let status = |row: &Row| Status {
            subscription: row.text("name"),
            backlog: row.number("backlog"),
            oldest_age: (!row.bytes("age").is_empty()).then(|| age(row)),
            claimed_keys: row.number("claimed_keys"),
            failing_keys: row.number("failing_keys"),
            worst_failure: (row.number::<u64>("failing_keys") > 0)
                .then(|| (row.text("worst_key"), row.text("worst_reason"))),
            stopped_keys: row.number("stopped_keys"),
            dead_letters: row.number("dead_letters"),
        };
        Ok(self.run("", sql).await?.iter().map(status).collect())
    }

    async fn dead_letters(&self, name: &str, after: Option<u64>) -> Result<Vec<DeadLetter>> {
        let sql = format!(
            "SELECT *, failures AS attempt, timestampdiff(MICROSECOND, failed_at, utc_timestamp(6)) AS age
            FROM `{{table}}_dead` WHERE {{own}} AND number > {} ORDER BY number LIMIT {};",
            after.unwrap_or(0),
            DeadLetter::PAGE
        );
        let dead = |row: &Row| DeadLetter {
            message: message(row),
            reason: row.text("reason"),
            age: age(row),
            stops_key: row.text("stops_key") == "1",
        };
        Ok(self.operate(name, &sql).await?.iter().map(dead).collect())
    }

    async fn resolve(&self, name: &str, number: u64, resolution: Resolution) -> Result<bool> {
        let number = number.to_string();
        Ok(self.resolve_listed(name, &number, resolution).await? > 0)
    }

    /// Commits after 512 dead letters or about 4 MiB, because the relays of the topic wait for it.
    async fn resolve_all(&self, name: &str, key: Option<&str>, what: Resolution) -> Result<u64> {
        // List first, or the call would also resolve messages that fail while it runs.
        let key = key.map_or_else(|| "`key`".into(), literal);
        let list = format!(
            "SELECT number, sum(greatest(size, 8192)) OVER (ORDER BY number) DIV 4194304 AS batch
            FROM `{{table}}_dead` WHERE {{own}} AND `key` = {key} ORDER BY number;"
        );
        let listed = self.operate(name, &list).await?;
        let mut total = 0;
        for batch in listed.chunk_by(|a, b| a.bytes("batch") == b.bytes("batch")) {
            let numbers = Vec::from_iter(batch.iter().map(|row| row.text("number"))).join(",");
            let resolved = self.resolve_listed(name, &numbers, what).await;
            total += resolved.map_err(StoreError::after_effect)?;
        }
        Ok(total)
    }
}

/// Returns the statements that end claims.
fn settle(settlements: &[Settlement]) -> String {
    let mut sent = Vec::new();
    let mut rows = Vec::new();
    let mut dead_letters = String::new();
    for settlement in settlements {
        let (key, token) = (literal(&settlement.key), settlement.token);
        let last = settlement.sent_through.unwrap_or(0);
        let failure = settlement.failure.as_ref();
        let reason = failure.map_or_else(|| "NULL".into(), |failure| literal(&failure.reason));
        let (delay, is_dead) = match failure.map(|failure| failure.verdict) {
            None => (Duration::ZERO, false),
            Some(Verdict::Retry(delay)) => (delay, false),
            Some(Verdict::DeadLetter(policy)) => {
                let stops = policy == AfterDeadLetter::StopKey;
                dead_letters += &format!(
                    "SET @_key = {key}, @_token = {token}, @_stops = {stops};\n{DEAD_LETTER}"
                );
                (Duration::ZERO, true)
            }
        };
        sent.push(format!(
            "`key` = {key} AND token = {token} AND number <= {last}"
        ));
        rows.push(format!(
            "SELECT {key} AS name, {token} AS claim, {last} > 0 AS has_sent, {reason} AS error, @_now + {} AS due, {is_dead} AS is_dead",
            interval(delay)
        ));
    }
    let script = include_str!("settle.sql").replace("{sent}", &sent.join(" OR "));
    let script = script.replace("{dead_letters}", &dead_letters);
    script.replace("{settlements}", &rows.join(" UNION ALL "))
}

fn message(row: &Row) -> Message {
    let id = row.bytes("id").try_into().unwrap_or_default();
    Message {
        id: MessageId(u128::from_be_bytes(id)),
        number: row.number("number"),
        attempt: row.number("attempt"),
        key: row.text("key"),
        headers: row.text("headers").lines().map(parse_header).collect(),
        payload: row.bytes("payload").to_vec().into(),
    }
}

/// Returns zero for a negative age, which follows a backward step of the clock.
fn age(row: &Row) -> Duration {
    Duration::from_micros(row.number("age"))
}

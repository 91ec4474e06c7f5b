//! The outbox, the inbox and the barrier, through sqlx.

pub(crate) mod delivery;
pub(crate) mod locks;
#[path = "../../../../commit/tests/shared/outbox_model.rs"]
mod model;
pub(crate) mod records;
pub(crate) mod released;
pub(crate) mod setups;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use sqlx::mysql::MySqlPoolOptions;
use sqlx::{AssertSqlSafe, MySqlPool};
use synod_commit::outbox::{Claim, Failure, Request, Settlement, Verdict};
use synod_mysql::outbox::{MessageId, MySqlOutbox, Outbox, OutboxStore as _};

use crate::support::Stock;

/// Longer than any test.
const LONG: Duration = Duration::from_hours(1);

/// An outbox with its tables.
struct Tables {
    pool: MySqlPool,
    outbox: Outbox,
    store: MySqlOutbox,
}

impl Tables {
    /// Creates the tables. Each connection executes `SET settings`.
    async fn create(stock: &Stock, settings: &'static str) -> Self {
        let tables = Self::open(&stock.server.url(), settings);
        tables.outbox.create(tables.pool.clone()).await.unwrap();
        tables
    }

    fn open(url: &str, settings: &'static str) -> Self {
        let options = MySqlPoolOptions::new().after_connect(move |connection, _| {
            let set = sqlx::raw_sql(AssertSqlSafe(format!("SET {settings}")));
            Box::pin(async move { sqlx::Executor::execute(connection, set).await.map(drop) })
        });
        let pool = options.connect_lazy(url).unwrap();
        let outbox = Outbox::default();
        let store = outbox.store(pool.clone());
        Self {
            pool,
            outbox,
            store,
        }
    }

    async fn add(&self, key: &str, payload: impl AsRef<[u8]>) -> MessageId {
        let mut tx = self.pool.begin().await.unwrap();
        let id = self.outbox.add(&mut tx, key, payload).await.unwrap();
        tx.commit().await.unwrap();
        id
    }

    /// Claims all keys, and returns the claims with their token.
    async fn claim(&self, settlements: Vec<Settlement>) -> (Vec<Claim>, u64) {
        let request = request(settlements);
        let response = self.store.exchange(&request).await.unwrap();
        (response.claims, request.token)
    }

    /// Acknowledges all messages that are due, ten keys at a time, and returns their payloads.
    async fn drain(&self) -> Vec<String> {
        let mut payloads = Vec::new();
        let mut settlements = Vec::new();
        loop {
            let mut request = request(settlements);
            request.max_keys = 10;
            let claims = self.store.exchange(&request).await.unwrap().claims;
            if claims.is_empty() {
                return payloads;
            }
            let messages = claims.iter().flat_map(|claim| &claim.messages);
            payloads.extend(messages.map(|m| String::from_utf8_lossy(&m.payload).into_owned()));
            settlements = Vec::from_iter(claims.iter().map(|claim| sent(claim, request.token)));
        }
    }
}

/// The strictest level, whose reads take locks. A wait for a lock fails before the test's end.
const SERIALIZABLE: &str =
    "SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE; SET innodb_lock_wait_timeout = 20";
const DEFAULTS: &str = "autocommit = 1";

fn request(settlements: Vec<Settlement>) -> Request {
    static TOKENS: AtomicU64 = AtomicU64::new(u64::MAX);
    Request {
        subscription: "default".into(),
        settlements,
        token: TOKENS.fetch_sub(1, Ordering::Relaxed),
        max_keys: 10_000,
        claim_ttl: LONG,
    }
}

fn sent(claim: &Claim, token: u64) -> Settlement {
    Settlement {
        key: claim.key.clone(),
        token,
        sent_through: claim.messages.last().map(|message| message.number),
        failure: None,
    }
}

fn failed(claim: &Claim, token: u64, reason: &str, verdict: Verdict) -> Settlement {
    let reason = reason.into();
    Settlement {
        sent_through: None,
        failure: Some(Failure { reason, verdict }),
        ..sent(claim, token)
    }
}

/// Returns an insert of the numbers below `count`, as payloads with the expression `key` of `n`.
fn bulk(count: usize, key: &str) -> String {
    let numbers = Vec::from_iter((0..count).map(|n| n.to_string())).join(",");
    format!(
        "INSERT INTO synod_outbox (`key`, payload) SELECT {key}, n
        FROM JSON_TABLE('[{numbers}]', '$[*]' COLUMNS (n int PATH '$')) AS numbers"
    )
}

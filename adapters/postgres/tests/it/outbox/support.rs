//! Tables, and single requests of a relay.

use synod_commit::outbox::{Failure, Request, Settlement, Verdict};
use synod_core::machine::entropy;
use synod_postgres::outbox::{Inbox, Message, MessageId, Outbox, OutboxStore, PostgresOutbox};
pub(super) use synod_testkit::cluster::ms;

pub(super) use crate::support::*;

pub(crate) type Store = PostgresOutbox<Arc<Client>>;

/// Creates the default tables, and returns a connection for transactions and a store.
pub(crate) async fn install(server: &TestServer) -> (Client, Store) {
    let (db, outbox) = (Arc::new(connect(server).await), Outbox::default());
    outbox.create(db.clone()).await.unwrap();
    inbox().create(db.clone()).await.unwrap();
    (connect(server).await, outbox.store(db))
}

pub(crate) fn inbox() -> Inbox {
    Inbox::new("billing").unwrap()
}

pub(crate) async fn add(db: &mut Client, key: &str, payload: impl AsRef<[u8]>) -> MessageId {
    let tx = db.transaction().await.unwrap();
    let id = Outbox::default().add(&tx, key, payload).await.unwrap();
    tx.commit().await.unwrap();
    id
}

pub(super) fn request(settlements: Vec<Settlement>, max_keys: usize) -> Request {
    Request {
        subscription: "default".into(),
        settlements,
        token: entropy().unwrap(),
        max_keys,
        claim_ttl: LONG,
    }
}

/// Claims all due keys and acknowledges their messages, until no key is due.
pub(crate) async fn drain(store: &impl OutboxStore) -> Vec<Message> {
    let (mut sent, mut settlements) = (Vec::new(), Vec::new());
    loop {
        let request = request(std::mem::take(&mut settlements), 100);
        let response = store.exchange(&request).await.unwrap();
        if response.claims.is_empty() && !response.has_more {
            return sent;
        }
        for claim in response.claims {
            settlements.push(Settlement {
                key: claim.key,
                token: request.token,
                sent_through: claim.messages.last().map(|message| message.number),
                failure: None,
            });
            sent.extend(claim.messages);
        }
    }
}

/// Claims the only due key, and reports a failure. Returns that report.
pub(crate) async fn fail(store: &impl OutboxStore, reason: &str, verdict: Verdict) -> Request {
    let first = request(Vec::new(), 1);
    let settlement = Settlement {
        key: store.exchange(&first).await.unwrap().claims.remove(0).key,
        token: first.token,
        sent_through: None,
        failure: Some(Failure {
            reason: reason.into(),
            verdict,
        }),
    };
    let report = request(vec![settlement], 0);
    store.exchange(&report).await.unwrap();
    report
}

pub(crate) fn payloads(messages: &[Message]) -> Vec<&str> {
    let text = |payload| str::from_utf8(payload).unwrap();
    Vec::from_iter(messages.iter().map(|message| text(&message.payload)))
}

//! The sessions that are evicted when the kept responses exceed their limit.

use synod_core::client::ClientCall;
use synod_core::session::SessionResponse;
use synod_core::{Client, ClientConfig, Instant, NodeId, SessionLimits, Sessions};

use crate::session::{LIMITS, Ledger, give, open, put};

/// Opens a session with each of these nonces. Returns which of them are left after the last one has
/// had responses far above the limit.
fn left_by_a_large_client(nonces: impl Iterator<Item = u64>) -> Vec<bool> {
    let limits = SessionLimits {
        cached_bytes: 300,
        sessions: 100,
        ..LIMITS
    };
    let mut m = Sessions::new(Ledger::default(), limits);
    let opened = (1..).zip(nonces).map(|(index, nonce)| {
        give(&mut m, index, open(nonce, 0));
        index
    });
    let clients: Vec<u64> = opened.collect();
    let (last, mut index) = (clients.len() as u64, 1000);
    for seq in 0..4 {
        index += 1;
        let done = give(&mut m, index, put(last, seq, 0, 0));
        assert!(matches!(done, SessionResponse::Done(_)));
    }
    assert!(m.table().cached_bytes() <= 300);
    let is_left = |client| {
        index += 1;
        give(&mut m, index, put(client, 9, 9, 0)) != SessionResponse::Expired
    };
    clients.into_iter().map(is_left).collect()
}

#[test]
fn large_responses_evict_no_other_client() {
    let of_a_client = |seed| {
        let mut client = Client::new(ClientConfig::new(vec![NodeId(1)], seed)).unwrap();
        let submitted = client.submit(Instant::START, "x".into(), Instant::NEVER);
        submitted.unwrap();
        match crate::client::sent(&mut client).1.call {
            ClientCall::Open { nonce } => nonce,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(left_by_a_large_client((0..50).map(of_a_client)), [true; 50]);
}

/// Replicas that replay an old log must evict the same sessions as before.
#[test]
fn sessions_of_earlier_clients_are_evicted_as_before() {
    let mut expected = [false; 50];
    expected[49] = true;
    assert_eq!(left_by_a_large_client(0..50), expected);
}

//! Messages that end their process, beside restarts and outages that look alike.

use std::future::pending;
use std::time::Duration;

use synod_commit::outbox::{AfterDeadLetter, BUG, Bug, OutboxStore as _, RelayConfig};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::relay::{Log, Remote, ms, relay, status};

const HOUR: Duration = Duration::from_hours(1);

/// Returns the payloads of the dead letters.
async fn dead(store: &Remote) -> Vec<String> {
    let letters = store.outbox.dead_letters("default", None).await.unwrap();
    let payloads = letters
        .iter()
        .map(|dead| dead.message.payload.escape_ascii());
    payloads.map(|text| text.to_string()).collect()
}

/// Restarts a relay until it lives for five minutes, and returns its deaths, or `None` after 20. A
/// payload with `!` ends the process after 50 ms. A healthy send takes longer.
async fn deaths(store: &Remote, log: &Log) -> Option<usize> {
    for deaths in 0..20 {
        let death = Notify::new();
        let config = RelayConfig::builder().after_dead_letter(AfterDeadLetter::Continue);
        let relay = relay(store, config.max_attempts(1), async |message| {
            if message.payload.ends_with(b"!") {
                sleep(ms(50)).await;
                death.notify_one();
                return pending().await;
            }
            sleep(ms(100)).await;
            log.accept(&message)
        });
        tokio::select! {
            () = death.notified() => {}
            _ = timeout(ms(300_000), relay.run()) => return Some(deaths),
        }
    }
    None
}

/// Returns the deaths and the dead letters of three topics.
async fn outcomes() -> Vec<(Option<usize>, Vec<String>)> {
    let mut outcomes = Vec::new();
    for payloads in [
        &["a1", "b!", "b2", "c1", "c2"][..],
        &["a1", "a2", "a3", "a4", "a5", "a6", "a!", "a7"],
        &["a1", "b!", "c1", "d!", "e1"],
    ] {
        let (store, log) = (Remote::new(payloads), Log::default());
        outcomes.push((deaths(&store, &log).await, dead(&store).await));
        let (sent, dead) = (log.after(0).await, dead(&store).await);
        let is_left = |payload: &&&str| !sent.iter().chain(&dead).any(|other| other == *payload);
        let backlog = payloads.iter().filter(is_left).count() as u64;
        assert!(backlog <= status(&store.outbox).await.backlog);
        assert!(backlog == 0 || BUG.get().is_some());
    }
    outcomes
}

#[tokio::test(start_paused = true)]
async fn only_a_message_that_ends_its_process_becomes_a_dead_letter() {
    let expected = [(4, &["b!"][..]), (5, &["a!"]), (6, &["b!", "d!"])];
    for ((deaths, dead), expected) in outcomes().await.into_iter().zip(expected) {
        assert_eq!(deaths, Some(expected.0));
        assert_eq!(dead, expected.1);
    }
    for bug in [
        Bug::ExpiriesAreNotCounted,
        Bug::BlamesWholeClaim,
        Bug::SuspectIsNotAlone,
    ] {
        BUG.set(Some(bug));
        let is_wrong = |(deaths, dead): &(Option<usize>, Vec<String>)| {
            deaths.is_none() || dead.iter().any(|payload| !payload.ends_with('!'))
        };
        assert!(outcomes().await.iter().any(is_wrong), "{bug:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn restarts_beside_a_slow_broker_make_no_dead_letter() {
    let (store, log) = (Remote::new(&["a", "b", "c"].repeat(20)), Log::default());
    let mut restarts = 0;
    while status(&store.outbox).await.backlog > 0 {
        let config = RelayConfig::builder().max_attempts(1);
        let relay = relay(&store, config, async |message| {
            sleep(ms(4000)).await;
            log.accept(&message)
        });
        // The relay never lives to the end of a full claim.
        timeout(ms(10_000), relay.run()).await.unwrap_err();
        sleep(ms(30_000)).await;
        assert_eq!(dead(&store).await, [""; 0]);
        restarts += 1;
    }
    assert!((8..60).contains(&restarts), "{restarts}");
}

/// A synchronous standby is away, so the store commits each request and answers none.
#[tokio::test(start_paused = true)]
async fn lost_responses_make_no_dead_letter() {
    for (bug, letters) in [(None, 0), (Some(Bug::BlamesForLostResponses), 1)] {
        BUG.set(bug);
        let store = Remote::new(&["a1"]);
        *store.delay.lock().unwrap() = HOUR;
        let relay = relay(&store, RelayConfig::builder(), async |_| Ok(()));
        let outage = async {
            sleep(ms(600_000)).await;
            *store.delay.lock().unwrap() = ms(1);
            sleep(ms(100_000)).await;
        };
        relay.run_until(outage).await.unwrap();
        let status = status(&store.outbox).await;
        assert_eq!((status.backlog, status.dead_letters), (0, letters));
    }
}

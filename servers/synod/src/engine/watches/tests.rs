//! Commits, evaluations and long polls in every order that their threads allow.

use std::ops::Range;

use futures::{FutureExt as _, StreamExt as _};
use synod_core::machine::Rng;

use super::*;

const KEYS: [&[u8]; 6] = [b"", b"a", b"a\0", b"ab", b"ac", b"b"];

/// A query is two positions in [`KEYS`]. Its answer is the sum of the values in their range.
fn positions(query: &[u8]) -> Range<usize> {
    query[0].into()..query[1].into()
}

fn sum(values: &[u64; 6], query: &[u8]) -> Bytes {
    values[positions(query)]
        .iter()
        .sum::<u64>()
        .to_string()
        .into()
}

#[derive(Default)]
struct Client {
    known: u64,
    poll: Option<((u64, u64), oneshot::Receiver<ReadResponse>)>,
}

/// Returns whether each client has the last answer in the end. `forgets` is a planted bug: commits
/// do not reach the evaluations under way.
fn all_answers_arrive(seed: u64, forgets: bool) -> bool {
    let (rng, now) = (&mut Rng::new(seed), Instant::START);
    let mut watches = Watches::default();
    let mut lanes = watches.open();
    let queries =
        [[0, 5], [1, 2], [1, 2], [1, 5], [3, 5], [4, 5]].map(|it| Bytes::from(it.to_vec()));
    let mut clients = queries.each_ref().map(|_| Client::default());
    let (mut values, mut index, mut unpublished) = ([0; 6], LogIndex::START, None);
    let (mut begun, mut answered) = (Vec::new(), Vec::new());

    for step in 0..1500 {
        match rng.below(6) {
            0 if step < 300 && unpublished.is_none() => {
                let at = rng.below(6) as usize;
                values[at] += 1;
                index = index.next();
                unpublished = Some((rng.below(20) > 0).then(|| vec![KEYS[at].to_vec()]));
            }
            1 => {
                let Some(keys) = unpublished.take() else {
                    continue;
                };
                watches.on_commit(index, keys);
                if forgets {
                    watches.recent.iter_mut().for_each(|key| *key = b"z".into());
                }
            }
            2 => {
                let Some(Some((id, _))) = lanes[rng.below(5) as usize].next().now_or_never() else {
                    continue;
                };
                begun.extend(watches.begin(id).map(|(query, _)| (id, query)));
            }
            3 => {
                let Some((id, query)) = begun.pop() else {
                    continue;
                };
                let Range { start, end } = positions(&query);
                let keys = vec![KEYS[start].to_vec()..KEYS[end].to_vec()];
                watches.on_query(id, keys, OWN_COMMAND, Duration::ZERO);
                answered.push((
                    id,
                    ReadResponse {
                        response: sum(&values, &query),
                        index,
                    },
                ));
            }
            4 => {
                _ = answered
                    .pop()
                    .map(|(id, answer)| watches.end(id, Some(answer), now))
            }
            _ => {
                let at = rng.below(6) as usize;
                let Client { known, poll } = &mut clients[at];
                let Some((ids, answer)) = poll else {
                    let (waiter, answer) = Waiter::new(*known, LogIndex::START, *known == 0);
                    *poll = Some((watches.join(&queries[at], waiter, now), answer));
                    continue;
                };
                let answer = answer.try_recv().unwrap();
                if answer.is_some() || step < 300 && rng.below(4) == 0 {
                    *known = answer.map_or(*known, |it| digest(&it.response));
                    watches.leave(*ids, (rng.below(8) > 0).then_some(now));
                    *poll = None;
                }
            }
        }
    }
    clients
        .iter()
        .zip(&queries)
        .all(|(it, query)| it.known == digest(&sum(&values, query)))
}

#[test]
fn no_change_is_lost() {
    for seed in 0..300 {
        assert!(all_answers_arrive(seed, false), "{seed}");
    }
    assert!(!(0..300).all(|seed| all_answers_arrive(seed, true)));
}

#[test]
fn the_long_polls_of_an_idle_watch_queue_one_check() {
    let (mut watches, query) = (Watches::default(), Bytes::from("query"));
    let mut lanes = watches.open();
    let waiter = || Waiter::new(digest(b""), LogIndex::START, false).0;
    let (id, _) = watches.join(&query, waiter(), Instant::START);
    watches.begin(id).unwrap();
    watches.on_query(id, Vec::new(), OWN_COMMAND, Duration::ZERO);
    let answer = ReadResponse {
        response: Bytes::new(),
        index: LogIndex::START,
    };
    watches.end(id, Some(answer), Instant::START);
    for poll in 1..10 {
        watches.join(&query, waiter(), Instant::START + LONG_POLL * poll);
    }
    watches.join(&FeedPage::query(LogIndex(1)), waiter(), Instant::START);
    let queued = lanes
        .each_mut()
        .map(|it| std::iter::from_fn(|| it.next().now_or_never()).count());
    // Nor does a resumed watch get into the first lane, which has no bounded share, and the feed
    // does not wait behind it.
    assert_eq!(queued, [0, 1, 1, 1, 0]);
}

//! Clients that send bursts of ordered commands, and know what those must leave behind.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use synod::{Client, RequestError};
use tokio::time::{Instant, timeout};

use super::run::{Result, Run, ensure};
use super::state::{Command, ROWS, Register, State};

/// The time without faults in which a watch must show a change. After 28 s, a server would repair a
/// missed one by itself.
const WATCH_DELAY: Duration = Duration::from_secs(15);

/// Changes a range of rows. A query must then have their sum, and a watch must end on it.
pub(super) async fn last_change(run: &Run, client: Client<State>) -> Result {
    let answered = run.activity("ranges and their watches");
    let mut rows = BTreeMap::<String, Register>::new();
    let mut watch = client.watch(ROWS);
    loop {
        let mut commands = Vec::new();
        // The last command writes a new value, so no earlier answer looks like the last one.
        for is_write in (0..run.below(4)).map(|_| run.below(3) > 0).chain([true]) {
            let key = format!("{ROWS}{}", run.below(50));
            commands.push(if is_write {
                let value = run.unique();
                rows.entry(key.clone()).or_default().write(&key, value);
                Command::Write(key, value)
            } else if run.below(8) > 0 {
                rows.remove(&key);
                Command::Remove(key)
            } else {
                (0..20).for_each(|_| _ = rows.pop_first());
                Command::Trim(20)
            });
        }
        let sum = Register::sum(rows.values().copied());
        let change = async {
            let _responses: Vec<_> = client.submit_all(commands).try_collect().await?;
            let found = client.query(ROWS).await?;
            ensure!(found == sum, "a range has {found:?} in place of {sum:?}");
            Result::Ok(())
        };
        let began = Instant::now();
        let follow = async {
            loop {
                if let Ok(answer) = timeout(WATCH_DELAY / 10, watch.next()).await
                    && answer.ok_or("a watch has ended")?? == sum
                {
                    return Result::<()>::Ok(());
                }
                let calm = run.calm_since.get().map(|it| it.max(began).elapsed());
                ensure!(
                    calm < Some(WATCH_DELAY),
                    "a watch misses the last change, to {sum:?}"
                );
            }
        };
        futures::try_join!(change, follow)?;
        answered();
        run.pause(300).await;
    }
}

/// Makes ordered calls that give up early. Several calls later, their results must still be true.
pub(super) async fn failed_calls(run: &Run, client: Client<State>) -> Result {
    let answered = run.activity("hasty ordered calls");
    let hasty = client.with_timeout(Duration::from_millis(400));
    let mut calls = VecDeque::new();
    loop {
        let key = format!("call {}", run.unique());
        let commands = futures::stream::iter(1..=12).then(async |number| {
            if number % 4 == 0 {
                run.pause(300).await;
            }
            Command::Write(key.clone(), number)
        });
        let results: Vec<_> = hasty.submit_stream(commands).collect().await;
        let mut rest = (1..).zip(&results).peekable();
        let applied =
            std::iter::from_fn(|| rest.next_if(|(at, it)| **it == Ok(Ok(*at)))).count() as u64;
        let is_unknown = |(_, it): &(_, &_)| matches!(it, Err(RequestError::Unknown { .. }));
        let unknown = std::iter::from_fn(|| rest.next_if(is_unknown)).count() as u64;
        let is_in_order = rest.all(|(_, it)| it.as_ref().is_err_and(|why| !why.may_have_effect()));
        ensure!(is_in_order, "an ordered call has the results {results:?}");
        run.count("ordered commands of unknown outcome", unknown);
        calls.push_back((key, applied..=applied + unknown));

        if calls.len() > 8 {
            let (key, possible) = calls.pop_front().unwrap();
            let Register { writes, value } = client.query(&key).await?;
            ensure!(
                writes == value && possible.contains(&writes),
                "an ordered call has reported {possible:?} writes, and made {writes} up to {value}"
            );
            client.submit(Command::Remove(key)).await??;
        }
        answered();
    }
}

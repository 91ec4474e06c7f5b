//! The timers of a context in a unit test.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::{Api, Context, Timer, millis};
use crate::encoding::decode;

/// Returns the timers and leases that the commands with this context have left, the earliest first:
/// the name of each, the time until it is due, and its command.
///
/// # Panics
///
/// If a command cannot be decoded, which would stop a server.
#[must_use]
pub fn timers<S: Api>(cx: &Context<S>) -> Vec<(String, Duration, S::Command)> {
    let describe = |(name, timer): (&String, &Timer)| {
        let rest = Duration::from_millis(timer.due - cx.step.unix_ms);
        (
            name.clone(),
            rest,
            decode(&timer.command).unwrap_or_else(|why| panic!("{why}")),
        )
    };
    pending(cx).into_iter().map(describe).collect()
}

/// Advances the time of a context, and calls `apply` with the command of each timer or lease that
/// comes due, at its time and with the next index. Returns the results.
///
/// ```
/// # use std::time::{Duration, SystemTime};
/// # use synod::{Context, LogIndex, Replicated};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Lamp { is_on: bool }
/// # impl Replicated for Lamp {
/// #     type Command = bool; type Response = (); type Query = (); type Answer = bool;
/// #     fn apply_with(&mut self, is_on: bool, cx: &mut Context<Self>) {
/// #         self.is_on = is_on;
/// #         if is_on { cx.set_timer("off", Duration::from_secs(60), &false) }
/// #     }
/// #     fn query(&self, (): &()) -> bool { self.is_on }
/// # }
/// let (mut lamp, minute) = (Lamp::default(), Duration::from_secs(60));
/// let cx = &mut Context::new(LogIndex(1), SystemTime::now());
/// lamp.apply_with(true, cx);
/// assert_eq!(synod::test::timers(cx), [("off".into(), minute, false)]);
///
/// synod::test::advance(cx, minute, |command, cx| lamp.apply_with(command, cx));
/// assert!(!lamp.is_on);
/// ```
///
/// # Panics
///
/// As for [`timers`].
pub fn advance<S: Api, T>(
    cx: &mut Context<S>,
    by: Duration,
    mut apply: impl FnMut(S::Command, &mut Context<S>) -> T,
) -> Vec<T> {
    let (end, mut results) = (cx.step.unix_ms.saturating_add(millis(by)), Vec::new());
    loop {
        let own = |(name, timer): (&String, &Timer)| (name.clone(), Some(timer.clone()));
        cx.step.timers = pending(cx).into_iter().map(own).collect();
        (cx.step.index, cx.step.draws) = (cx.step.index.next(), 0);
        let first = cx.step.timers.first().and_then(|(_, timer)| timer.clone());
        let Some(timer) = first.filter(|it| it.due <= end) else {
            cx.step.unix_ms = end;
            return results;
        };
        cx.step.timers.remove(0);
        cx.step.unix_ms = timer.due;
        results.push(apply(
            decode(&timer.command).unwrap_or_else(|why| panic!("{why}")),
            cx,
        ));
    }
}

fn pending<S>(cx: &Context<S>) -> Vec<(&String, &Timer)> {
    let mut latest = BTreeMap::new();
    latest.extend(cx.step.timers.iter().map(|(name, timer)| (name, timer)));
    let set = latest
        .into_iter()
        .filter_map(|(name, timer)| Some((name, timer.as_ref()?)));
    let mut set = Vec::from_iter(set);
    set.sort_by_key(|(_, timer)| timer.due);
    set
}

//! The members as the application sees them, and the changes and broadcasts that it has not read.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::Stream;

use crate::{Change, Member};

/// The most changes, and the most broadcasts, that wait for a reader.
pub(super) const UNREAD: usize = 1024;

type Members = BTreeMap<String, Member>;

/// The stream of a node's changes: see [`Gossip::changes`](crate::Gossip::changes).
#[derive(Debug)]
pub struct Changes(pub(super) Arc<View>);

impl Changes {
    /// Waits for the next change, and returns `None` after the node has ended. Dropping the future
    /// loses no change.
    pub async fn next(&mut self) -> Option<Change> {
        futures::StreamExt::next(self).await
    }
}

impl Stream for Changes {
    type Item = Change;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        let mut state = self.0.lock();
        if mem::take(&mut state.has_overflowed) {
            state.unread = state.difference();
        }
        let Some(change) = state.unread.pop_front() else {
            return state.poll_end(cx).map(|()| None);
        };
        apply_to(&mut state.seen, &change);
        Poll::Ready(Some(change))
    }
}

/// The state that the task of a node shares with its handles.
#[derive(Default, Debug)]
pub(super) struct View(Mutex<State>);

#[derive(Default, Debug)]
pub(super) struct State {
    pub(super) members: Members,
    /// The members according to the changes that were read.
    seen: Members,
    unread: VecDeque<Change>,
    /// Whether `unread` has a gap, so that the next read must compare `seen` with `members`.
    has_overflowed: bool,
    pub(super) broadcasts: VecDeque<(Member, Bytes)>,
    pub(super) has_ended: bool,
    wakers: Vec<Waker>,
}

impl View {
    /// Changes the state, and wakes all readers.
    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        let wakers = mem::take(&mut state.wakers);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Applies a change, unless the view has it already.
    pub(super) fn apply(&mut self, change: Change) {
        self.has_overflowed |= self.unread.len() >= UNREAD;
        if apply_to(&mut self.members, &change) && !self.has_overflowed {
            self.unread.push_back(change);
        }
    }

    pub(super) fn poll_end(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.has_ended {
            return Poll::Ready(());
        }
        if !self.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.wakers.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Returns the changes that lead from `seen` to `members`.
    fn difference(&self) -> VecDeque<Change> {
        let is_gone = |seen: &&Member| same_life(&self.members, seen).is_none();
        let gone = self.seen.values().filter(is_gone).cloned();
        let mut changes = VecDeque::from_iter(gone.map(Change::Down));
        for member in self.members.values().cloned() {
            match same_life(&self.seen, &member) {
                None => changes.push_back(Change::Up(member)),
                Some(seen) if *seen != member => changes.push_back(Change::Changed(member)),
                Some(_) => {}
            }
        }
        changes.extend((self.members.len() == 1).then_some(Change::Alone));
        changes
    }
}

fn same_life<'a>(members: &'a Members, member: &Member) -> Option<&'a Member> {
    let found = members.get(member.name())?;
    (found.life() == member.life()).then_some(found)
}

/// Returns whether the change is news for `members`.
fn apply_to(members: &mut Members, change: &Change) -> bool {
    let is_news = match change {
        Change::Up(member) => !members.contains_key(member.name()),
        Change::Changed(member) => {
            same_life(members, member).is_some_and(|found| found.version() < member.version())
        }
        Change::Left(member) | Change::Down(member) => members.remove(member.name()).is_some(),
        Change::Alone | Change::Conflict(_) => true,
    };
    if is_news && let Change::Up(member) | Change::Changed(member) = change {
        members.insert(member.name().into(), member.clone());
    }
    is_news
}

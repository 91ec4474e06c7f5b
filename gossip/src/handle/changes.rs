//! The members as the application sees them, and the changes that it has not read.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::mem;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::Stream;

use crate::event::Change;
use crate::member::Member;

/// The most changes that wait for a reader.
const UNREAD: usize = 1024;

type Members = BTreeMap<String, Member>;

/// The stream of a node's changes: see [`Gossip::changes`](crate::Gossip::changes).
#[derive(Debug)]
pub struct Changes(pub(super) Arc<View>);

impl Changes {
    /// Waits for the next change, and returns `None` after the node has ended. Dropping the future
    /// loses no change.
    pub async fn next(&mut self) -> Option<Change> {
        poll_fn(|cx| self.0.poll_change(cx)).await
    }
}

impl Stream for Changes {
    type Item = Change;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        self.0.poll_change(cx)
    }
}

/// The state that the task of a node shares with its handles.
#[derive(Debug)]
pub(super) struct View(Mutex<State>);

#[derive(Debug)]
struct State {
    local: Member,
    members: Members,
    /// The members according to the changes that were read.
    seen: Members,
    unread: VecDeque<Change>,
    /// Whether `unread` was discarded, so that the next read must compare `seen` with `members`.
    has_overflowed: bool,
    /// The latest conflict that has not reached a reader. It survives an overflow.
    conflict: Option<Member>,
    has_ended: bool,
    wakers: Vec<Waker>,
}

impl View {
    /// Creates the view of a node that has only itself, with the change that says so.
    pub(super) fn new(local: Member) -> Self {
        let view = Self(Mutex::new(State {
            local: local.clone(),
            members: Members::new(),
            seen: Members::new(),
            unread: VecDeque::new(),
            has_overflowed: false,
            conflict: None,
            has_ended: false,
            wakers: Vec::new(),
        }));
        view.apply(Change::Up(local));
        view
    }

    pub(super) fn local(&self) -> Member {
        self.state().local.clone()
    }

    pub(super) fn members(&self) -> Vec<Member> {
        self.state().members.values().cloned().collect()
    }

    pub(super) fn is_alone(&self) -> bool {
        self.state().members.len() <= 1
    }

    /// Applies a change, unless the view has it already.
    pub(super) fn apply(&self, change: Change) {
        let mut state = self.state();
        if !apply_to(&mut state.members, &change) {
            return;
        }
        match &change {
            Change::Changed(member) if member.life() == state.local.life() => {
                state.local = member.clone();
            }
            Change::Conflict(twin) => state.conflict = Some(twin.clone()),
            _ => {}
        }
        if state.has_overflowed || state.unread.len() >= UNREAD {
            state.unread.clear();
            state.has_overflowed = true;
        } else {
            state.unread.push_back(change);
        }
        wake_all(state);
    }

    pub(super) fn end(&self) {
        let mut state = self.state();
        state.has_ended = true;
        wake_all(state);
    }

    pub(super) async fn ended(&self) {
        poll_fn(|cx| self.state().poll_end(cx)).await;
    }

    fn poll_change(&self, cx: &Context<'_>) -> Poll<Option<Change>> {
        let mut state = self.state();
        if mem::take(&mut state.has_overflowed) {
            state.unread = state.difference();
        }
        let Some(change) = state.unread.pop_front() else {
            return state.poll_end(cx).map(|()| None);
        };
        apply_to(&mut state.seen, &change);
        state
            .conflict
            .take_if(|twin| change == Change::Conflict(twin.clone()));
        Poll::Ready(Some(change))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn poll_end(&mut self, cx: &Context<'_>) -> Poll<()> {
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
        let mut changes = VecDeque::new();
        for seen in self.seen.values() {
            match same_life(&self.members, seen) {
                None => changes.push_back(Change::Down(seen.clone())),
                Some(member) if member != seen => {
                    changes.push_back(Change::Changed(member.clone()))
                }
                Some(_) => {}
            }
        }
        let new = |member: &&Member| same_life(&self.seen, member).is_none();
        changes.extend(self.members.values().filter(new).cloned().map(Change::Up));
        changes.extend(self.conflict.clone().map(Change::Conflict));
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

fn wake_all(mut state: MutexGuard<'_, State>) {
    let wakers = mem::take(&mut state.wakers);
    drop(state);
    wakers.into_iter().for_each(Waker::wake);
}

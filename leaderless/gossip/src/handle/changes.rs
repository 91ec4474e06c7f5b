//! The members as the application sees them, and the changes and broadcasts that it has not read.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;

use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::Stream;
use futures::task::AtomicWaker;

use crate::{Change, Gossip, JoinError, Member};

/// The most changes, and the most broadcasts, that wait for a reader.
pub(super) const UNREAD: usize = 1024;

type Members = BTreeMap<String, Member>;

/// The stream of a node's changes: see [`Gossip::changes`]. It keeps the node in the cluster.
#[derive(Debug)]
pub struct Changes(pub(super) Gossip);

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
        let mut reader = self.0.reader.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.0.node.view.lock();
        match reader.next(&state) {
            None => state.poll_end(&reader.waker, cx).map(|()| None),
            next => Poll::Ready(next),
        }
    }
}

/// The position of one reader. The node does not know its readers, so none can hold it up.
#[derive(Default)]
pub(super) struct Reader {
    /// The members according to the changes that were read.
    seen: Members,
    /// The number of the next change in the log.
    position: u64,
    /// The rest of the difference that leads to `position`.
    difference: VecDeque<Change>,
    waker: Arc<AtomicWaker>,
}

impl Reader {
    fn next(&mut self, state: &State) -> Option<Change> {
        // The log may pass this reader again while it reads a difference.
        while !self.difference.is_empty() || self.position < state.forgotten {
            match self.difference.pop_front() {
                Some(change) if apply_to(&mut self.seen, &change) => return Some(change),
                Some(_) => {}
                None => {
                    self.difference = state.difference(&self.seen);
                    self.position = state.forgotten + state.log.len() as u64;
                }
            }
        }
        let change = state.log.get((self.position - state.forgotten) as usize)?;
        self.position += 1;
        apply_to(&mut self.seen, change);
        Some(change.clone())
    }
}

/// The state that the task of a node shares with its handles.
pub(super) struct View(Mutex<State>);

pub(super) struct State {
    pub(super) local: Member,
    pub(super) members: Members,
    /// The latest changes.
    log: VecDeque<Change>,
    /// The number of changes before `log`.
    forgotten: u64,
    pub(super) is_listed: bool,
    /// The seeds as [`JoinError::NoAnswer`] gives them.
    pub(super) seeds: String,
    pub(super) broadcasts: VecDeque<(Member, Bytes)>,
    pub(super) has_ended: bool,
    /// The callers that wait. One that has given up leaves only a dead reference.
    wakers: Vec<Weak<AtomicWaker>>,
    /// Whether the machine has reported `Alone`, and no member since.
    is_alone: bool,
}

impl View {
    pub(super) fn new(local: Member, seeds: String) -> Self {
        Self(Mutex::new(State {
            members: Members::from([(local.name().into(), local.clone())]),
            log: VecDeque::from([Change::Up(local.clone())]),
            local,
            forgotten: 0,
            is_listed: false,
            seeds,
            broadcasts: VecDeque::new(),
            has_ended: false,
            wakers: Vec::new(),
            is_alone: false,
        }))
    }

    /// Changes the state, and wakes all readers.
    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        // The weak references end under the lock, since a caller takes one for its registration.
        let wakers = Vec::from_iter(state.wakers.drain(..).filter_map(|waker| waker.upgrade()));
        drop(state);
        wakers.iter().for_each(|waker| waker.wake());
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Applies a change, unless the view has it already.
    pub(super) fn apply(&mut self, change: Change) {
        if !apply_to(&mut self.members, &change) {
            return;
        }
        self.is_listed &= change != Change::Alone;
        self.is_alone = (self.is_alone || change == Change::Alone) && self.members.len() <= 1;
        // `members` loses this node when it leaves.
        if let Some(local) = same_life(&self.members, &self.local) {
            self.local = local.clone();
        }
        self.log.push_back(change);
        if self.log.len() > UNREAD {
            self.log.pop_front();
            self.forgotten += 1;
        }
    }

    /// Waits for the end of the node, and wakes the owner of `waker` at the next update.
    pub(super) fn poll_end(&mut self, waker: &Arc<AtomicWaker>, cx: &Context<'_>) -> Poll<()> {
        if self.has_ended {
            return Poll::Ready(());
        }
        waker.register(cx.waker());
        if Arc::weak_count(waker) == 0 {
            if self.wakers.len() == self.wakers.capacity() {
                self.wakers.retain(|waker| waker.strong_count() > 0);
            }
            self.wakers.push(Arc::downgrade(waker));
        }
        Poll::Pending
    }

    /// Returns the reason why this node has not joined within `limit`.
    pub(super) fn obstacle(&self, limit: Duration) -> JoinError {
        let address = self.local.address();
        if self.members.len() > 1 {
            return JoinError::Unlisted { limit, address };
        }
        let seeds = self.seeds.clone();
        JoinError::NoAnswer { limit, seeds }
    }

    /// Returns changes that lead from `seen` to the present. The reader skips those that are no
    /// news to it.
    fn difference(&self, seen: &Members) -> VecDeque<Change> {
        let local = &self.local;
        let is_gone = |member: &&Member| same_life(&self.members, member).is_none();
        let others = seen.values().filter(|seen| seen.life() != local.life());
        let mut changes = VecDeque::from([Change::Up(local.clone())]);
        changes.extend(others.filter(is_gone).cloned().map(Change::Down));
        for member in self.members.values() {
            changes.extend([Change::Up(member.clone()), Change::Changed(member.clone())]);
        }
        changes.extend(self.is_alone.then_some(Change::Alone));
        changes.extend(is_gone(&local).then(|| Change::Left(local.clone())));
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

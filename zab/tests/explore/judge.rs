//! The invariants of every state (Junqueira, Reed, Serafini: *Zab*, 2011, §IV) and their
//! conditions. They are checked by disks, status and delivered entries, never by the internals of
//! the machine.

use synod_core::{NodeId, Role};

use crate::member::{Deed, Sight};
use crate::model::{Breach, Change, Input, Scene};
use crate::setups::Budget;
use crate::view::{BLANK, Disk, Mark, VOTERS, View};
use crate::world::Action;
use crate::zab::Ensemble;

/// A committed entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Fact {
    /// The epoch of the entry, and the index after which the epoch began.
    mark: (u64, u64),
    /// The command, once a node has delivered it.
    what: Option<u8>,
    /// The epoch of the first node that knew the entry to be committed.
    era: u64,
}

/// Facts of the past that no node shows any more, and the numbers of events that may still occur.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Past {
    pub(crate) left: Budget,
    /// The last command that was proposed.
    pub(crate) asked: u8,
    /// The number of requested changes of the voters.
    pub(crate) changed: u8,
    ledger: Vec<Fact>,
    /// The established leader of each epoch.
    leaders: Vec<(u64, u8)>,
    /// The index after which each epoch began.
    bases: Vec<(u64, u64)>,
    /// The latest epoch that each node has reported as accepted.
    said: Vec<u64>,
    /// The commands that a node has reported as never committed.
    disowned: Vec<u8>,
    /// For each pending read: the number of entries that were committed when it was requested, plus
    /// one.
    floors: Vec<u8>,
}

fn ensure(holds: bool, breach: impl FnOnce() -> String) -> Result<(), Breach> {
    if holds { Ok(()) } else { Err(Breach(breach())) }
}

/// Returns the value of `key` in a table, and inserts `value` if there is none.
fn first<V: Copy>(table: &mut Vec<(u64, V)>, key: u64, value: V) -> V {
    match table.binary_search_by_key(&key, |(known, _)| *known) {
        Ok(place) => table[place].1,
        Err(place) => {
            table.insert(place, (key, value));
            value
        }
    }
}

impl Past {
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            left: Budget::NONE,
            asked: 0,
            changed: 0,
            ledger: Vec::new(),
            leaders: Vec::new(),
            bases: Vec::new(),
            said: vec![0; nodes],
            disowned: Vec::new(),
            floors: vec![0; nodes],
        }
    }

    pub(crate) fn update(&mut self, change: &Change<'_, Ensemble>) -> Result<(), Breach> {
        let place = change.place;
        self.spend(change.action);
        if let Action::Do { input, .. } = change.action
            && *input == Input::Deed(Deed::Read)
        {
            self.floors[place] = 1 + self.ledger.len() as u8;
        }
        let (before, after) = (&change.before.view, &change.after.view);
        self.commit(place, after)?;
        for sight in change.sights {
            self.see(place, sight, after.era)?;
        }
        if !change.after.is_reading() {
            self.floors[place] = 0;
        }
        self.promise(place, &before.durable, &after.durable)?;
        if after.shadow.log != before.shadow.log {
            self.follow_primaries(place, &after.shadow)?;
            agree(&change.scene, place)?;
        }
        for (leader, member) in change.scene.all().enumerate() {
            if member.view.role == Role::Leader {
                self.lead(leader, &member.view)?;
            }
        }
        self.outlive(&change.scene)
    }

    fn spend(&mut self, action: &Action<Deed>) {
        let left = &mut self.left;
        let input = match action {
            Action::Do { input, .. } => Some(input),
            Action::Torn { input, .. } => {
                left.crashes = left.crashes.saturating_sub(1);
                Some(input)
            }
            Action::Crash { .. } => {
                left.crashes = left.crashes.saturating_sub(1);
                None
            }
        };
        let Some(Input::Deed(deed)) = input else {
            return;
        };
        let spent = match deed {
            Deed::Stand => &mut left.stands,
            Deed::Quit => &mut left.quits,
            Deed::Beat => &mut left.beats,
            Deed::Propose(_) => {
                self.asked += 1;
                &mut left.commands
            }
            Deed::Change(_) => {
                self.changed += 1;
                &mut left.changes
            }
            Deed::Read => &mut left.reads,
            Deed::Compact => &mut left.snapshots,
            Deed::Slow => &mut left.slows,
            Deed::Break(_) => &mut left.breaks,
            Deed::Follow(_) | Deed::Transfer(_) | Deed::Finish => return,
        };
        *spent = spent.saturating_sub(1);
    }

    /// Checks agreement and total order: all nodes that know an index to be committed have the same
    /// entry there.
    fn commit(&mut self, place: usize, view: &View) -> Result<(), Breach> {
        for (index, mark) in view.committed.iter().enumerate() {
            let id = place + 1;
            match (self.ledger.get(index), *mark) {
                (Some(known), mark) => ensure(mark.is_none_or(|mark| known.mark == mark), || {
                    let index = index + 1;
                    format!("n{id} commits {mark:?} at {index}, where {known:?} was")
                })?,
                (None, Some(mark)) => self.ledger.push(Fact {
                    mark,
                    what: None,
                    era: view.era,
                }),
                (None, None) => {
                    let breach = format!("n{id} has a snapshot of what was never committed");
                    return Err(Breach(breach));
                }
            }
        }
        Ok(())
    }

    fn see(&mut self, place: usize, sight: &Sight, era: u64) -> Result<(), Breach> {
        let id = place + 1;
        match sight {
            Sight::Trouble(what) => Err(Breach(format!("n{id}: {what}"))),
            Sight::Said(epoch) => {
                self.said[place] = self.said[place].max(*epoch);
                Ok(())
            }
            Sight::Handed(first, marks) => {
                for (index, mark) in (*first..).zip(marks.iter().copied()) {
                    self.hand(id, index as usize, mark, era)?;
                }
                Ok(())
            }
            Sight::Read(index) => ensure(*index + 1 >= u64::from(self.floors[place]), || {
                let floor = self.floors[place] - 1;
                format!("n{id} reads at {index}, and {floor} was committed when it was asked")
            }),
            // Another node may have been asked for the same voters.
            Sight::Disowned(VOTERS) => Ok(()),
            Sight::Disowned(command) => {
                if let Err(at) = self.disowned.binary_search(command) {
                    self.disowned.insert(at, *command);
                }
                self.hold_word()
            }
        }
    }

    /// Checks integrity: nodes deliver only proposed commands, each once, and all nodes the same
    /// ones.
    fn hand(&mut self, id: usize, index: usize, mark: Mark, era: u64) -> Result<(), Breach> {
        let (epoch, base, what) = mark;
        let changes = matches!(what, VOTERS | BLANK) && self.changed > 0;
        ensure(changes || (1..=self.asked).contains(&what), || {
            format!("n{id} hands out {what}, which nobody proposed")
        })?;
        let twice = self.ledger.iter().enumerate();
        let twice = twice.filter(|(at, fact)| at + 1 != index && fact.what == Some(what));
        ensure(changes || twice.count() == 0, || {
            format!("{what} again, at {index}")
        })?;
        if self.ledger.len() + 1 == index {
            // The node has crashed since, and does not know the entry any more.
            self.ledger.push(Fact {
                mark: (epoch, base),
                what: None,
                era,
            });
        }
        let Some(fact) = self.ledger.get_mut(index - 1) else {
            return Err(Breach(format!("n{id} hands out {index}, not committed")));
        };
        let known = (fact.mark, *fact.what.get_or_insert(what));
        ensure(known == ((epoch, base), what), || {
            format!("n{id} hands out {mark:?} at {index}, where {known:?} was")
        })?;
        self.hold_word()
    }

    /// Checks that displaced and refused commands are not committed.
    fn hold_word(&self) -> Result<(), Breach> {
        let handed = self.ledger.iter().filter_map(|fact| fact.what);
        let mut broken = handed.filter(|what| self.disowned.contains(what));
        let broken = broken.next();
        ensure(broken.is_none(), || {
            format!("command {broken:?} was disowned and is committed")
        })
    }

    /// Checks that promises survive crashes, and were durable before the node told a peer of them.
    fn promise(&self, place: usize, before: &Disk, after: &Disk) -> Result<(), Breach> {
        let (id, said) = (place + 1, self.said[place]);
        let rises = before.accepted <= after.accepted && before.current <= after.current;
        ensure(rises && after.current <= after.accepted, || {
            format!("epochs of n{id} go from {before:?} to {after:?}")
        })?;
        ensure(said <= after.accepted, || {
            let durable = after.accepted;
            format!("n{id} has said that it accepts epoch {said}, and durable is {durable}")
        })
    }

    /// Checks global primary order: an epoch begins once, after earlier epochs, and a node that has
    /// an entry of an epoch has accepted it.
    fn follow_primaries(&mut self, place: usize, disk: &Disk) -> Result<(), Breach> {
        let id = place + 1;
        ensure(disk.log.is_sorted_by_key(|(epoch, ..)| *epoch), || {
            format!("epochs go back in the log of n{id}: {disk:?}")
        })?;
        let Some(&(epoch, base, _)) = disk.log.last() else {
            return Ok(());
        };
        ensure(epoch <= disk.accepted, || {
            format!("n{id} has entries of an epoch that it has not accepted: {disk:?}")
        })?;
        let known = first(&mut self.bases, epoch, base);
        ensure(known == base, || {
            format!("epoch {epoch} began behind {known}, and at n{id} behind {base}")
        })
    }

    /// Checks primary integrity: an epoch has one established leader, which has all entries that
    /// were committed in earlier epochs.
    fn lead(&mut self, place: usize, view: &View) -> Result<(), Breach> {
        let (id, era) = (place + 1, view.era);
        let leader = first(&mut self.leaders, era, place as u8);
        ensure(usize::from(leader) == place, || {
            format!("n{} and n{id} are both established in {era}", leader + 1)
        })?;
        let earlier = self.ledger.iter().enumerate();
        let mut earlier = earlier.rev().filter(|(_, fact)| fact.era < era);
        let last = earlier.next();
        ensure(
            last.is_none_or(|(index, fact)| holds(&view.shadow, index, fact)),
            || format!("n{id} leads epoch {era} without {last:?}"),
        )
    }

    /// Checks that committed entries are on enough disks that no later epoch can begin without
    /// them.
    fn outlive(&self, scene: &Scene<'_, Ensemble>) -> Result<(), Breach> {
        let Some(last) = self.ledger.last() else {
            return Ok(());
        };
        let index = self.ledger.len() - 1;
        for (place, member) in scene.all().enumerate() {
            let own = &member.view.durable;
            let id = NodeId(place as u64 + 1);
            let follows = |voter: &&NodeId| {
                let other = &scene.member(voter.0 as usize - 1).view.durable;
                own.end() >= other.end()
            };
            let could = own.deciders.iter().all(|voters| {
                let votes = voters.iter().filter(follows).count();
                voters.contains(&id) && votes > voters.len() / 2
            });
            ensure(holds(own, index, last) || !could, || {
                format!("if all crashed now, {id} could lead without {last:?}")
            })?;
        }
        Ok(())
    }
}

fn holds(disk: &Disk, index: usize, fact: &Fact) -> bool {
    let own = disk.log.get(index);
    own.is_some_and(|(epoch, base, _)| (*epoch, *base) == fact.mark)
}

/// Checks local primary order: two logs that agree on a position agree on all earlier entries.
fn agree(scene: &Scene<'_, Ensemble>, place: usize) -> Result<(), Breach> {
    let own = &scene.member(place).view.shadow.log;
    for other in scene.all().map(|member| &member.view.shadow.log) {
        let same = |(a, b): (&Mark, &Mark)| (a.0, a.1) == (b.0, b.1);
        let common = own.iter().zip(other).rposition(same);
        let common = common.map_or(0, |last| last + 1);
        ensure(own[..common] == other[..common], || {
            format!("n{} has {own:?}, another {other:?}", place + 1)
        })?;
    }
    Ok(())
}

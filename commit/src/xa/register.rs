//! The register that stores one seat: Paxos over conditional writes, with a failure detector.
//!
//! A [`Register`] is the proposer and the learner. A store runs no code of ours, so the proposer
//! also applies the acceptor's rules to the record that it has read, and a conditional write makes
//! that step atomic. Taking a seat is phase 1, and fences the earlier holder. Each write of the
//! holder is phase 2 (*Paxos Made Simple* §2.2), and renews its lease. The value that phase 1 finds
//! may be on a minority only, so the new holder must write before it acts on that value.
//!
//! A store that has lost its data has forgotten promises and commits. Its versions begin again, so
//! late writes can rebuild any earlier record, and no record proves that a store is intact. The
//! part of a store therefore ends with a read of its identity, which `founding.rs` keeps from
//! coming back.
//!
//! A ballot names no proposer. A store promises each ballot once, so at most one proposer wins it.
//!
//! The module is public for the simulator, the explorer and the fuzzer. It is not an interface.

mod message;
pub mod planted;
mod record;

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::time::Duration;

use synod_core::machine::{Envelope, Ghost, Link, LinkId, LoadId, Output, Wake, WriteId};
use synod_core::{Decode, Encode as _, Instant, Machine, NodeId};
use synod_quorum::{Quorum, Tally, Verdict};

use super::seat::Seat;
pub use message::{Command, Event, Exchange, Failure, Lease, Message, Reading};
use planted::planted;
pub(super) use record::Pointer;
pub use record::{Identity, Record, decode};

/// How long a read waits for the other stores when a majority has answered.
const STRAGGLER_WAIT: Duration = Duration::from_millis(250);

/// The most writes of one command, to all stores. A write is repeated after a conflict, which is a
/// late write of this process, or the holder's last one before it is fenced.
const MAX_WRITES: u32 = 64;

type RegisterOutput = Output<(u64, Message), Infallible, Event, Infallible>;

/// One process's access to one seat. It has no storage. Its peers are the stores, whose ids are
/// their positions.
#[derive(Clone, Hash, Debug)]
pub struct Register {
    pub(super) seat: u64,
    log: u64,
    timeout: Duration,
    /// The serial number of the latest request to each store, and the state of that store.
    acceptors: Vec<(Ghost<u64>, Acceptor)>,
    /// The ballot that this process has won, and the number of its accepts in that ballot.
    won: Option<(u64, u64)>,
    /// The progress that the failure detector has seen last, and since when.
    silence: Option<(Progress, Instant)>,
    phase: Phase,
    began: Instant,
    deadline: Instant,
    tally: Tally,
    writes: Ghost<u32>,
    outputs: Ghost<VecDeque<RegisterOutput>>,
    /// The bug that a test has planted.
    #[cfg(feature = "planted")]
    pub bug: Option<planted::Bug>,
}

#[derive(Clone, Hash, Debug)]
enum Phase {
    Idle,
    Read,
    Prepare(u64),
    Accept(Record),
}

/// The part of one store in the latest command. A number is the version of the record.
#[derive(Clone, Hash, Debug)]
enum Acceptor {
    Reading,
    /// The store has no promise, and must show that it has not lost the log before it gets one.
    Identifying(u64),
    Writing(u64, Record),
    /// The store has shown or written this record, and must show that it has not lost the log.
    Confirming(u64, Record),
    /// The store has done its part. The next command writes on this version without a read.
    Done(u64, Record),
    Failed(Failure),
}

/// The highest promise and the latest accept. Each step of a live process changes one of them.
type Progress = (u64, (u64, u64));

impl Register {
    /// Creates the register of `seat` in the log with the identity `log`. A command fails if too few
    /// of the `stores` have answered `timeout` after its last request.
    #[must_use]
    pub fn new(log: u64, seat: u64, stores: usize, timeout: Duration) -> Self {
        let quorum = Quorum::majority((0..stores as u64).map(NodeId));
        Self {
            seat,
            log,
            timeout,
            acceptors: alloc::vec![(Ghost(0), Acceptor::Reading); stores],
            won: None,
            silence: None,
            phase: Phase::Idle,
            began: Instant::START,
            deadline: Instant::START,
            tally: Tally::new(quorum.expect("a log has 1 to 15 stores")),
            writes: Ghost(0),
            outputs: Ghost::default(),
            #[cfg(feature = "planted")]
            bug: None,
        }
    }

    /// Returns the next state of a store after its response.
    fn on_response(&self, store: usize, response: Message) -> Result<Acceptor, String> {
        Ok(match (&self.acceptors[store].1, response) {
            (_, Message::Failed(error)) => return Err(error),
            (Acceptor::Reading, Message::Value(version, value)) => match self.decode(value)? {
                Record { promised: 0, .. } => Acceptor::Identifying(version),
                record if matches!(self.phase, Phase::Read) => self.confirm(version, record),
                record => self.on_record(version, record),
            },
            (Acceptor::Identifying(version), Message::Value(_, value)) => {
                self.check_identity(value)?;
                self.on_record(*version, Record::default())
            }
            (Acceptor::Confirming(version, record), Message::Value(_, value)) => {
                self.check_identity(value)?;
                Acceptor::Done(*version, record.clone())
            }
            (Acceptor::Writing(version, record), Message::Written(true)) if record.promised > 0 => {
                self.confirm(version.saturating_add(1), record.clone())
            }
            (_, Message::Written(_)) if *self.writes <= MAX_WRITES => Acceptor::Reading,
            _ => return Err("the record keeps changing".into()),
        })
    }

    fn check_identity(&self, value: bytes::Bytes) -> Result<(), String> {
        let log = decode::<Identity>(value)?.map(|identity| identity.log);
        if log != Some(self.log) && !planted!(self, CountsStoreWithoutLog) {
            return Err("it has lost the log, or is another store now".into());
        }
        Ok(())
    }

    /// Returns the state of a store that has shown or written a record. An accept needs the check,
    /// too: late writes can give a lost store the version that a fenced holder expects.
    fn confirm(&self, version: u64, record: Record) -> Acceptor {
        // A log does not survive the loss of its only store, so only a takeover pays for the read.
        let is_exempt = self.acceptors.len() == 1 && !matches!(self.phase, Phase::Prepare(2..));
        if is_exempt || planted!(self, CreatesRecordWithPromise) {
            return Acceptor::Done(version, record);
        }
        Acceptor::Confirming(version, record)
    }

    /// Applies the rules of an acceptor to the record that a store has.
    fn on_record(&self, version: u64, record: Record) -> Acceptor {
        let new = match self.phase {
            Phase::Idle | Phase::Read => return Acceptor::Done(version, record),
            // A write for version 0 also succeeds after the store has lost its data. It creates
            // only an empty record, because `confirm` does not check the first promise of a single
            // store (`a_single_store_that_is_lost_during_a_start_gives_no_seat`).
            _ if version == 0 => Record::default(),
            Phase::Prepare(promised) if record.promised < promised => Record { promised, ..record },
            Phase::Prepare(_) if planted!(self, PromisesTwice) => record,
            // A store that has lost a promise lets a second process win the same ballot.
            Phase::Accept(ref new)
                if record.accepted >= new.accepted
                    && record.promised == new.promised
                    && record != *new
                    && !planted!(self, PromisesTwice) =>
            {
                return Acceptor::Failed(Failure::Fenced);
            }
            Phase::Accept(ref new) if record.promised <= new.promised => new.clone(),
            Phase::Accept(ref new) if planted!(self, AcceptsBelowPromise) => new.clone(),
            Phase::Prepare(_) | Phase::Accept(_) => return Acceptor::Failed(Failure::Fenced),
        };
        Acceptor::Writing(version, new)
    }

    /// Puts a store in a state, and sends the request of that state or counts its vote.
    fn advance(&mut self, now: Instant, store: usize, state: Acceptor) {
        let (Ghost(serial), acceptor) = &mut self.acceptors[store];
        *serial += 1;
        *acceptor = state;
        let to = NodeId(store as u64);
        let request = match acceptor {
            Acceptor::Reading => Message::Read,
            Acceptor::Identifying(_) | Acceptor::Confirming(..) => Message::ReadIdentity,
            Acceptor::Writing(version, record) => Message::Write(*version, record.to_bytes()),
            Acceptor::Done(..) | Acceptor::Failed(_) => {
                let is_done = matches!(acceptor, Acceptor::Done(..));
                self.tally.record(to, is_done);
                return;
            }
        };
        self.deadline = now + self.timeout;
        self.outputs.push_back(Output::Send(Envelope {
            from: NodeId(u64::MAX),
            to,
            link: LinkId(1),
            message: (*serial, request),
        }));
    }

    /// Ends the command if its result is known.
    fn conclude(&mut self, now: Instant) {
        match (self.tally.verdict(), &self.phase) {
            (Verdict::Pending, _) => {}
            // Further records can show that a value is chosen, and failures should be reported.
            (Verdict::Won, Phase::Read) if self.tally.answered().len() < self.acceptors.len() => {
                self.deadline = self.deadline.min(now + STRAGGLER_WAIT);
            }
            (Verdict::Won | Verdict::Lost, _) => self.become_idle(now),
        }
    }

    fn become_idle(&mut self, now: Instant) {
        let result = self.result(now);
        if result.is_err() {
            // The holder could not renew its lease during an outage either.
            self.silence = None;
        } else if let Phase::Prepare(ballot) = self.phase {
            self.won = Some((ballot, 0));
        }
        self.phase = Phase::Idle;
        self.outputs.push_back(Output::Event(result));
    }

    fn result(&mut self, now: Instant) -> Event {
        let (mut records, mut errors, mut is_fenced) = (Vec::new(), Vec::new(), false);
        for (number, (_, acceptor)) in (1..).zip(&self.acceptors) {
            match acceptor {
                Acceptor::Done(_, record) => records.push(record.clone()),
                Acceptor::Failed(Failure::Fenced) => is_fenced = true,
                Acceptor::Failed(error) => errors.push(format!("store {number}: {error}")),
                _ if now < self.deadline => {}
                _ => errors.push(format!("store {number}: no answer in time")),
            }
        }
        records.sort_by_key(|record| record.accepted);
        let is_won = self.tally.verdict() == Verdict::Won || planted!(self, CountsMinority);
        let latest = match records.last() {
            Some(_) if is_won && planted!(self, IgnoresLatestValue) => &records[0],
            Some(latest) if is_won => latest,
            _ if is_fenced => return Err(Failure::Fenced),
            _ => return Err(Failure::Unavailable(errors.join("; "))),
        };
        let value = latest.value.clone();
        let seat = self.decode(value.clone()).map_err(Failure::Unavailable)?;
        Ok(Reading {
            lease: self.detect(now, latest.accepted, &seat),
            value,
            majority: self.acceptors.len() / 2 + 1,
            records,
            errors,
            seat,
        })
    }

    /// Judges the lease of the holder. The silence lasts from the end of one read to the beginning
    /// of another, so that neither a slow store nor a pause of this process prolongs it.
    fn detect(&mut self, now: Instant, accepted: (u64, u64), seat: &Seat) -> Lease {
        let progress = (self.promised(), accepted);
        // A promise above the last accept belongs to a process that is taking the seat.
        let length = match seat.holder {
            Some(_) => seat.lease,
            None if self.promised() > accepted.0 => self.timeout,
            None => return Lease::Free,
        };
        let (seen, since) = *self.silence.get_or_insert((progress, now));
        if seen != progress && !planted!(self, IgnoresRenewals) {
            self.silence = Some((progress, now));
            Lease::Renewed
        } else if self.began >= since + length {
            Lease::Expired
        } else {
            Lease::Silent
        }
    }

    /// Decodes a record or its value. The default is that of a seat that was never written.
    fn decode<T: Decode + Default>(&self, value: bytes::Bytes) -> Result<T, String> {
        let decoded = decode(value).map_err(|error| format!("seat {}: {error}", self.seat))?;
        Ok(decoded.unwrap_or_default())
    }

    /// Returns the highest promise that the latest command has seen.
    fn promised(&self) -> u64 {
        let promises = self.acceptors.iter().map(|(_, acceptor)| match acceptor {
            Acceptor::Done(_, record) => record.promised,
            _ => 0,
        });
        promises.fold(0, u64::max)
    }
}

impl Machine for Register {
    type Command = Command;
    type Reply = ();
    type Message = (u64, Message);
    type Record = Infallible;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    /// Begins a command, which ends with one event. An unfinished command is abandoned without one.
    ///
    /// # Panics
    ///
    /// For an accept before the first successful prepare.
    fn call(&mut self, now: Instant, command: Command) {
        self.phase = match (command, &mut self.won) {
            (Command::Read, _) => Phase::Read,
            (Command::Prepare, _) => Phase::Prepare(self.promised().saturating_add(1)),
            (Command::Accept(value), won) => {
                let (ballot, accepts) = won.as_mut().expect("phase 1 precedes phase 2");
                *accepts += 1;
                Phase::Accept(Record {
                    promised: *ballot,
                    accepted: (*ballot, *accepts),
                    value,
                })
            }
        };
        self.began = now;
        self.tally = Tally::new(self.tally.quorum().clone());
        self.writes = Ghost(0);
        for store in 0..self.acceptors.len() {
            let state = match &self.acceptors[store].1 {
                Acceptor::Done(version, record) | Acceptor::Confirming(version, record)
                    if !matches!(self.phase, Phase::Read) =>
                {
                    self.on_record(*version, record.clone())
                }
                _ => Acceptor::Reading,
            };
            self.advance(now, store, state);
        }
        self.conclude(now);
    }

    fn step(&mut self, now: Instant, envelope: Exchange) {
        let (serial, response) = envelope.message;
        let store = envelope.from.0 as usize;
        let latest = self.acceptors.get(store).map(|(latest, _)| latest.0);
        let is_latest = latest == Some(serial) || planted!(self, CountsLateResponse);
        if is_latest && self.deadline().is_some() && !self.tally.answered().contains(store) {
            *self.writes += u32::from(matches!(response, Message::Written(_)));
            let failed = |error| Acceptor::Failed(Failure::Unavailable(error));
            let state = self.on_response(store, response).unwrap_or_else(failed);
            self.advance(now, store, state);
            self.conclude(now);
        }
    }

    fn link(&mut self, _: Instant, _: NodeId, _: Link) {}

    fn tick(&mut self, now: Instant) {
        if self.deadline().is_some_and(|wake| wake.at <= now) {
            self.become_idle(now);
        }
    }

    fn persisted(&mut self, _: Instant, _: WriteId) {}

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<RegisterOutput> {
        self.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Wake> {
        let (at, why) = (self.deadline, "stores");
        (!matches!(self.phase, Phase::Idle)).then_some(Wake { at, why })
    }
}

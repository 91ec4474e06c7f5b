//! A log of one node, built from the shared parts and driven by hand. It implements only the methods
//! that the traits had in the first release.

use bytes::Bytes;
use synod_core::{
    Batch, Change, Committed, Configurations, Desk, DeskSettings, Entry, Envelope, FailStop,
    Generation, Input, Instant, LeaderLog, Link, LinkId, LoadId, LogCommand, LogEvent, LogImage,
    LogIndex, LogLoad, LogLoaded, LogOutbox, LogRecord, Machine, NodeId, Outbox, Output, Place,
    ReadLevel, Refusal, Rejected, ReplicatedLog, Role, RoleChange, SessionToken, SnapshotMeta,
    Stamp, Status, Ticket, TicketRange, Wake, WriteId,
};

const STAMP: Stamp = Stamp::of(1);

struct ToyLog {
    log: LeaderLog,
    desk: Desk,
    history: Configurations<u64>,
    outbox: LogOutbox<Bytes, &'static str, LogIndex>,
}

impl ToyLog {
    fn new() -> Self {
        let settings = DeskSettings {
            unapplied_bytes: 1 << 20,
            load_bytes: 1 << 20,
            patience: core::time::Duration::from_millis(500),
            pause: core::time::Duration::from_millis(50),
        };
        Self {
            log: LeaderLog::new(Place::START),
            desk: Desk::new(LogIndex::START, settings),
            history: Configurations::new(LogIndex::START, 1),
            outbox: Outbox::new(1),
        }
    }

    const fn refuse<T>(command: Option<Bytes>, refusal: Refusal) -> Result<T, Rejected> {
        Err(Rejected {
            command,
            leader: None,
            refusal,
        })
    }
}

impl Machine for ToyLog {
    type Command = LogCommand;
    type Reply = Result<Option<Ticket>, Rejected>;
    type Message = Bytes;
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Event = LogEvent<&'static str>;

    fn call(&mut self, now: Instant, command: LogCommand) -> Self::Reply {
        command.give(self, now)
    }

    fn step(&mut self, _: Instant, envelope: Envelope<Bytes>) {
        let evidence = format!("{:?}", envelope.message);
        let stop = FailStop {
            rule: "a log of one node has no peers",
            evidence,
        };
        self.outbox.event_now(LogEvent::Stopped(stop));
    }

    fn link(&mut self, _: Instant, _: NodeId, link: Link) {
        let what = match link {
            Link::Up(LinkId(_)) => "up",
            Link::Down => "down",
        };
        self.outbox.event_now(LogEvent::Detail(what));
    }

    fn tick(&mut self, now: Instant) {
        self.desk.touch(now);
        self.desk.tick(now, &mut self.outbox);
        self.desk.lose_touch(now, &mut self.outbox);
    }

    fn persisted(&mut self, _: Instant, write: WriteId) {
        self.outbox.persisted(write);
        while let Some(through) = self.outbox.next_note() {
            self.log.persisted(through);
            self.desk.commit_to(through);
            self.desk.persisted();
        }
    }

    fn loaded(&mut self, now: Instant, load: LoadId, answer: Option<LogLoaded>) {
        if let Some(LogLoaded::Entries { runs, .. }) = answer
            && self.desk.is_loaded(load)
        {
            self.desk
                .hand_loaded(now, &self.log, runs, &mut self.outbox);
        }
    }

    fn poll(&mut self) -> Option<Output<Bytes, LogRecord, Self::Event, LogLoad>> {
        if self.desk.is_due() && self.desk.take_due() {
            self.desk.hand_out(&self.log, &mut self.outbox);
        }
        self.outbox.poll()
    }

    fn deadline(&self) -> Option<Wake> {
        self.desk.deadline(true)
    }
}

impl ReplicatedLog for ToyLog {
    type Detail = &'static str;

    fn propose(&mut self, _: Instant, command: Bytes) -> Result<Ticket, Rejected> {
        if command.len() > 8 {
            let len = command.len();
            return Self::refuse(Some(command), Refusal::TooLarge { len, limit: 8 });
        }
        let ticket = self.desk.next_proposal();
        let index = self.log.open(STAMP, Entry::command(command));
        self.desk.claim(index, STAMP, ticket);
        let run = self.log.seal(STAMP).unwrap();
        self.outbox.write(LogRecord::Put(run));
        self.outbox.note_after(index);
        Ok(ticket)
    }

    fn read(&mut self, now: Instant, level: ReadLevel) -> Result<Ticket, Rejected> {
        let index = match level {
            ReadLevel::Linearizable | ReadLevel::Stale => self.desk.commit(),
            ReadLevel::Session(SessionToken(index)) => index,
            ReadLevel::Lease => return Self::refuse(None, Refusal::Unsupported("a lease")),
        };
        let ticket = self.desk.begin_read();
        self.desk.ripen_at(now, index, TicketRange::one(ticket));
        Ok(ticket)
    }

    fn reconfigure(&mut self, _: Instant, change: Change) -> Result<Ticket, Rejected> {
        match change {
            Change::AddLearner(node) | Change::RemoveLearner(node) => {
                let rule = "is not a member";
                Self::refuse(None, Refusal::BadChange { node, rule })
            }
            _ => Self::refuse(None, Refusal::ChangeUnderWay(LogIndex(1))),
        }
    }

    fn transfer(&mut self, _: Instant, _: NodeId) -> Result<(), Rejected> {
        let role = RoleChange {
            role: Role::Leader,
            era: 1,
            leader: Some(NodeId(1)),
            why: "the only node",
        };
        self.outbox.event_now(LogEvent::Role(role));
        Ok(())
    }

    fn applied(&mut self, _: Instant, through: LogIndex) {
        self.desk.applied_to(&self.log, through);
    }

    fn describe(&self, applied: LogIndex) -> Option<SnapshotMeta> {
        self.desk
            .describe(&self.log, &self.history, Generation(7), applied)
    }

    fn compact(&mut self, _: Instant, snapshot: SnapshotMeta) {
        let (log, history) = (&mut self.log, &mut self.history);
        self.desk
            .compact(log, history, snapshot, 0, &mut self.outbox);
    }

    fn status(&self) -> Status {
        Status {
            node: NodeId(1),
            generation: Generation(7),
            role: Role::Leader,
            era: STAMP.number,
            leader: Some(NodeId(1)),
            committed: self.desk.commit(),
            applied: self.desk.applied(),
            durable: self.log.durable(),
            last: self.log.last(),
            compacted: self.log.base().index,
            snapshot: self.desk.covered(),
            log_bytes: self.log.bytes(),
            uncommitted_bytes: 0,
            peers: Vec::new(),
            voters: vec![NodeId(1)],
            learners: Vec::new(),
            dropped_messages: 0,
        }
    }
}

/// The reply to a command, and the events.
type Fed = (
    Option<Result<Option<Ticket>, Rejected>>,
    Vec<LogEvent<&'static str>>,
);

/// Gives one input to the log, carries out what follows on `disk`, and returns the events.
fn feed(log: &mut ToyLog, disk: &mut LogImage, input: Input<LogCommand, Bytes, LogLoaded>) -> Fed {
    let now = Instant::from_millis(1);
    let reply = input.feed(log, now);
    let mut events = Vec::new();
    while let Some(output) = log.poll() {
        match output {
            Output::Persist(write, records) => {
                let records: Batch<LogRecord> = records;
                for record in records {
                    disk.apply(record).unwrap();
                }
                let reply = Input::Persisted(write).feed(log, now);
                assert_eq!(reply, None, "only calls have a reply");
            }
            Output::Load(load, what) => {
                let answer = disk.load(&what);
                Input::Loaded(load, answer).feed(log, now);
            }
            Output::Event(event) => events.push(event),
            Output::Send(envelope) => panic!("no peers, but {envelope:?}"),
        }
    }
    (reply, events)
}

#[test]
fn a_log_of_the_first_release_commits_reads_and_compacts() {
    let (mut log, mut disk) = (ToyLog::new(), LogImage::new());
    let mut call = |command| feed(&mut log, &mut disk, Input::Call(command));

    let (reply, events) = call(LogCommand::Propose("a".into()));
    let ticket = reply.unwrap().unwrap();
    let [LogEvent::Committed(committed)] = &events[..] else {
        panic!("{events:?}");
    };
    let Committed { entries, ticket: t } = committed;
    assert_eq!((entries.first(), *t), (LogIndex(1), ticket));

    let (reply, events) = call(LogCommand::Read(ReadLevel::Linearizable));
    let (ticket, index) = (reply.unwrap().unwrap().unwrap(), LogIndex(1));
    assert_eq!(events, [LogEvent::Read { ticket, index }]);

    let (reply, _) = call(LogCommand::Propose("too long a command".into()));
    let rejected = reply.unwrap().unwrap_err();
    assert_eq!(rejected.command, Some("too long a command".into()));
    let (reply, _) = call(LogCommand::Reconfigure(Change::AddLearner(NodeId(2))));
    assert!(matches!(
        reply.unwrap().unwrap_err().refusal,
        Refusal::BadChange { .. }
    ));
    let (reply, events) = call(LogCommand::Transfer(NodeId(1)));
    assert_eq!(reply, Some(Ok(None)));
    assert!(matches!(&events[..], [LogEvent::Role(change)] if change.role == Role::Leader));

    assert_eq!(call(LogCommand::Applied(LogIndex(1))).0, Some(Ok(None)));
    let snapshot = log.describe(LogIndex(1)).unwrap();
    assert_eq!(snapshot.id.origin, Generation(7));
    let reply = log.call(Instant::START, LogCommand::Compact(snapshot));
    assert_eq!(reply, Ok(None));
    let status = log.status();
    assert_eq!(
        (status.compacted, status.snapshot),
        (LogIndex(1), LogIndex(1))
    );
}

#[test]
fn the_other_inputs_of_the_first_release_arrive() {
    let (mut log, mut disk) = (ToyLog::new(), LogImage::new());
    let up = Input::Link(NodeId(2), Link::Up(LinkId(1)));
    assert_eq!(feed(&mut log, &mut disk, up).1, [LogEvent::Detail("up")]);
    let envelope = Envelope {
        from: NodeId(2),
        to: NodeId(1),
        link: LinkId(1),
        message: Bytes::new(),
    };
    let (_, events) = feed(&mut log, &mut disk, Input::Step(envelope));
    assert!(matches!(&events[..], [LogEvent::Stopped(_)]));
    assert_eq!(feed(&mut log, &mut disk, Input::Tick), (None, Vec::new()));
    assert_eq!(log.deadline(), None);
}

//! The register of a seat in XA's log, among stores that say anything.

use core::time::Duration;

use arbitrary::{Result, Unstructured};
use bytes::{Bytes, BytesMut};
use synod_commit::protocol::{self, TransactionId};
use synod_commit::xa::register::{Command, Exchange, Identity, Message, Record, Register};
use synod_core::machine::Output;
use synod_core::{Decode as _, Encode as _, Instant, Machine as _, NodeId};

use crate::decode::canonical;
use crate::draw::number;

const LOG: u64 = 7;
const TIMEOUT: Duration = Duration::from_secs(1);

/// Checks that each record has one encoding, that any bytes are a seat or an error, and that no
/// response causes a panic, a second event for a command, or a command without an end.
pub fn step_anything(data: &[u8]) {
    canonical::<Record>(data);
    canonical::<Identity>(data);
    read_seat(Bytes::copy_from_slice(data));
    let mut input = Unstructured::new(data);
    let mut script = Script::new(*input.choose(&[1, 3, 5]).unwrap_or(&1));
    while !input.is_empty() && script.step(&mut input).is_ok() {
        script.poll();
    }
    script.register.tick(script.now + TIMEOUT);
    script.poll();
    assert!(script.command.is_none(), "each command ends");
    assert_eq!(script.register.deadline(), None, "it is idle");
}

/// Gives a value to the decoder of seats. Returns whether it is one.
fn read_seat(value: Bytes) -> bool {
    let record = Record {
        promised: 1,
        accepted: (1, 1),
        value,
    };
    let mut script = Script::new(1);
    script.call(Command::Read);
    script.poll();
    script.respond(0, Message::Value(1, record.to_bytes()));
    matches!(script.register.poll(), Some(Output::Event(Ok(_))))
}

struct Script {
    register: Register,
    now: Instant,
    /// The command under way.
    command: Option<Command>,
    has_ballot: bool,
    /// All requests so far.
    requests: Vec<Exchange>,
}

impl Script {
    fn new(stores: usize) -> Self {
        Self {
            register: Register::new(LOG, 0, stores, TIMEOUT),
            now: Instant::START,
            command: None,
            has_ballot: false,
            requests: Vec::new(),
        }
    }

    fn step(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        match input.int_in_range(0..=15)? {
            0 => self.call(Command::Read),
            1 => self.call(Command::Prepare),
            2 if self.has_ballot => self.call(Command::Accept(value(input)?)),
            3 => {
                self.now = self.now + TIMEOUT / 4 * input.int_in_range(0..=8)?;
                self.register.tick(self.now);
            }
            kind => {
                // Most responses are for a recent request.
                let age = number(input)? as usize % 6;
                if let Some(request) = self.requests.len().checked_sub(age + 1) {
                    if kind == 4 {
                        self.requests[request].to = NodeId(number(input)?);
                    }
                    let response = response(input, &self.requests[request].message.1)?;
                    self.respond(request, response);
                }
            }
        }
        Ok(())
    }

    fn call(&mut self, command: Command) {
        self.command = Some(command.clone());
        self.register.call(self.now, command);
    }

    fn respond(&mut self, request: usize, response: Message) {
        let mut envelope = self.requests[request].clone();
        envelope.from = envelope.to;
        envelope.message.1 = response;
        self.register.step(self.now, envelope);
    }

    fn poll(&mut self) {
        while let Some(output) = self.register.poll() {
            match output {
                Output::Send(request) => {
                    if let Message::Write(_, bytes) = &request.message.1 {
                        Record::decode_all(bytes.clone()).expect("a write reads back");
                        assert!(
                            !matches!(self.command, Some(Command::Read)),
                            "a read writes"
                        );
                    }
                    self.requests.push(request);
                }
                Output::Event(event) => {
                    let command = self.command.take().expect("a command ends once");
                    self.has_ballot |= matches!(command, Command::Prepare) && event.is_ok();
                }
                Output::Persist(..) | Output::Load(..) => unreachable!("it has no storage"),
            }
        }
    }
}

/// Draws a response, which mostly fits the request.
fn response(input: &mut Unstructured<'_>, request: &Message) -> Result<Message> {
    Ok(match (input.int_in_range(0..=15)?, request) {
        (0, _) => Message::Failed(String::new()),
        (1, _) => Message::Read,
        (2, _) => Message::Value(number(input)?, value(input)?),
        (kind @ 3, _) | (kind, Message::Write(..)) => Message::Written(kind % 4 != 0),
        (_, Message::ReadIdentity) => Message::Value(2, identity().to_bytes()),
        _ => {
            let record = Record {
                promised: number(input)?,
                accepted: (number(input)?, number(input)?),
                value: value(input)?,
            };
            Message::Value(number(input)?, record.to_bytes())
        }
    })
}

/// Draws no value, a seat, or any bytes.
fn value(input: &mut Unstructured<'_>) -> Result<Bytes> {
    Ok(match input.int_in_range(0..=7)? {
        0 => Bytes::new(),
        1 => Bytes::copy_from_slice(input.arbitrary()?),
        _ => seat(
            input.arbitrary::<bool>()?.then_some("holder"),
            number(input)?,
        ),
    })
}

const fn identity() -> Identity {
    Identity {
        log: LOG,
        position: (0, 1),
        is_founded: true,
    }
}

/// Returns a seat with a party, an open commit, a closed one and an incident.
fn seat(holder: Option<&str>, lease_millis: u64) -> Bytes {
    let id = TransactionId {
        log: LOG,
        coordinator: NodeId(0),
        start: 1,
        sequence: 1,
    };
    let records = vec![
        protocol::Record::Started(id),
        protocol::Record::Committed(id, [NodeId(4096)].into()),
    ];
    let mut out = BytesMut::new();
    ((1_u8, holder.map(String::from)), lease_millis).encode(&mut out);
    (vec![String::from("ledger")], records).encode(&mut out);
    (vec![(1_u64, 0_u64)], (0_u64, 0_u64)).encode(&mut out);
    vec![(id, String::from("incident"))].encode(&mut out);
    out.freeze()
}

/// Returns an identity, a seat, and its record.
pub fn seeds() -> Vec<Vec<u8>> {
    let value = seat(Some("holder"), 10_000);
    assert!(read_seat(value.clone()));
    let record = Record {
        promised: 1,
        accepted: (1, 2),
        value: value.clone(),
    };
    [identity().to_bytes(), value, record.to_bytes()]
        .map(Vec::from)
        .into()
}

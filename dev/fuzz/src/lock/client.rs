//! A lock client among servers that say anything.

use core::time::Duration;
use std::collections::BTreeSet;

use arbitrary::{Result, Unstructured};
use synod_core::io::Ticketed;
use synod_core::machine::{Envelope, Link, LinkId, Output, Ticket};
use synod_core::{Instant, Machine, NodeId};
use synod_lock::client::{Call, Command, LockClient, Message};
use synod_lock::protocol::{ClaimId, ClientId, Operation, Outcome};
use synod_lock::{Config, LockRequest, ServerError, Token};

const CLIENT: NodeId = NodeId(9);
const LINK: LinkId = LinkId(1);
const CLAIMS: [ClaimId; 3] = [ClaimId(0), ClaimId(1), ClaimId(2)];

/// Checks that no input causes a panic or a busy loop, that each ticket ends once, and that the client becomes idle.
pub fn step_anything(data: &[u8]) {
    let Some((size, data)) = data.split_first() else {
        return;
    };
    let servers = Vec::from_iter((0..=u64::from(size % 4)).map(NodeId));
    let client = LockClient::new(CLIENT, ClientId(1), &servers, Config::default());
    let mut script = Script {
        client: client.expect("these settings are valid"),
        now: Instant::START,
        calls: Vec::new(),
        tickets: BTreeSet::new(),
    };
    for server in servers {
        script.client.link(script.now, server, Link::Up(LINK));
    }
    let mut input = Unstructured::new(data);
    while !input.is_empty() && script.step(&mut input).is_ok() {
        script.poll();
    }
    for claim in CLAIMS {
        script.command(Command::Release(claim));
    }
    script.client.tick(script.now + Duration::from_secs(60));
    script.poll();
    assert_eq!(script.tickets, BTreeSet::new(), "each ticket ends");
    assert_eq!(script.client.deadline(), None, "nothing outlasts its lease");
}

struct Script {
    client: LockClient,
    now: Instant,
    /// All calls so far, with their servers.
    calls: Vec<(NodeId, Call)>,
    tickets: BTreeSet<Ticket>,
}

impl Script {
    fn step(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        match input.int_in_range(0..=15)? {
            0 | 1 => self.command(Command::Acquire(*input.choose(&CLAIMS)?, request(input)?)),
            2 => self.command(Command::AwaitLoss(*input.choose(&CLAIMS)?)),
            3 => self.command(Command::Release(*input.choose(&CLAIMS)?)),
            4 => {
                let link = *input.choose(&[Link::Up(LINK), Link::Down])?;
                self.client
                    .link(self.now, NodeId(input.int_in_range(0..=4)?), link);
            }
            5 => self.now = self.now + duration(input)?,
            6 | 7 => {
                self.now = self
                    .client
                    .deadline()
                    .map_or(self.now, |wake| wake.at.max(self.now));
                self.client.tick(self.now);
                assert!(self.client.deadline().is_none_or(|wake| wake.at > self.now));
            }
            _ => self.receive(input)?,
        }
        Ok(())
    }

    /// Answers a recent call, which may come back changed.
    fn receive(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        let Some((mut from, mut call)) = self
            .calls
            .iter()
            .nth_back(input.int_in_range(0..=7)?)
            .cloned()
        else {
            return Ok(());
        };
        match (input.int_in_range(0..=15)?, &mut call.request.operation) {
            (1, _) => from = NodeId(input.int_in_range(0..=4)?),
            (2, _) => call.round = input.arbitrary()?,
            (3, _) => call.sent = Instant::from_nanos(input.arbitrary()?),
            (4, _) => call.request.owner.serial = input.int_in_range(0..=255)?,
            (5, _) => call.request.owner.claim = *input.choose(&CLAIMS)?,
            (6, Operation::Acquire(terms)) => terms.ttl = duration(input)?,
            (7, operation) => *operation = Operation::Inspect,
            _ => {}
        }
        let message = match input.int_in_range(0..=7)? {
            1 => Message::Wake(call.request.owner),
            2 => Message::Call(call),
            _ => Message::Reply(call, answer(input)?),
        };
        self.client.step(
            self.now,
            Envelope {
                from,
                to: CLIENT,
                link: LINK,
                message,
            },
        );
        Ok(())
    }

    fn command(&mut self, command: Command) {
        if let Ok(ticket) = self.client.call(self.now, command) {
            assert!(self.tickets.insert(ticket));
        }
    }

    fn poll(&mut self) {
        while let Some(output) = self.client.poll() {
            match output {
                Output::Send(Envelope {
                    to,
                    message: Message::Call(call),
                    ..
                }) => self.calls.push((to, call)),
                Output::Event(event) => {
                    let was_open =
                        LockClient::ends(&event).is_some_and(|ticket| self.tickets.remove(&ticket));
                    assert!(was_open, "{event:?} ends no open ticket");
                }
                other => panic!("a client sends only calls, not {other:?}"),
            }
        }
    }
}

fn request(input: &mut Unstructured<'_>) -> Result<LockRequest> {
    let mut request = LockRequest::new(*input.choose(&["a", "b"])?, duration(input)?, "l");
    request.mode = *input.choose(&super::MODES)?;
    request.min_hold = duration(input)?.min(request.ttl);
    let wait = duration(input)?;
    request.wait = *input.choose(&[None, Some(wait), Some(Duration::MAX)])?;
    Ok(request)
}

fn answer(input: &mut Unstructured<'_>) -> Result<Result<Outcome, ServerError>> {
    let blocked = |retry_after| Outcome::Blocked {
        by: "l".into(),
        retry_after,
    };
    Ok(match input.int_in_range(0..=15)? {
        1 => Ok(blocked(duration(input)?)),
        2 => Ok(blocked(Duration::MAX)),
        3 => Ok(Outcome::Ended),
        4 => Ok(Outcome::NotHeld),
        5 => Ok(Outcome::Recalled),
        6 => Ok(Outcome::Broken("r".into())),
        7 => Ok(Outcome::Leases(Vec::new())),
        8 => Err(ServerError::Unreachable(String::new())),
        9 => Err(ServerError::Unknown(String::new())),
        10 => Err(ServerError::Unusable(String::new())),
        _ => Ok(Outcome::Granted(Token(*input.choose(&[0, 1, u64::MAX])?))),
    })
}

fn duration(input: &mut Unstructured<'_>) -> Result<Duration> {
    let nanos = [0, 3, 10_000_000, 400_000_000, 1_000_000_000, 30_000_000_000];
    Ok(Duration::from_nanos(*input.choose(&nanos)?))
}

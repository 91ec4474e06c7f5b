//! All connections of one address, without I/O: how they begin and end, and whose turn it is.
//!
//! A request for a connection leaves no state. Its answer offers a name whose tag is a keyed hash,
//! and the connection begins when a datagram repeats that name for the first time, within 10 s. So
//! no connection begins with a later datagram, a copy, one for an earlier start or a false sender.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::fmt::Display;
use core::hash::{Hash, Hasher as _};
use core::mem;
use core::time::Duration;
use std::hash::DefaultHasher;

use bytes::Bytes;
use synod_core::Instant;

use super::connection::{Connection, SILENCE};
use super::planted::{Planted, planted};
use super::wire::{Body, Header, Name, SHORTEST};

/// The longest datagram that is sent, whatever the medium takes.
const LONGEST: usize = 65_000;

/// The number of connections from which no further one is accepted. It is above the 20,000 clients
/// of a server with the backlog and the lingering ones, so a server can close an idle one in time.
const CONNECTIONS: usize = 24_000;

/// How long an offer holds. A dialler waits 5 s for it, and 5 s more for the next answer.
const OFFER: Duration = Duration::from_secs(10);

/// The most offers that are remembered as used. All earlier ones count as used, too.
const USED: usize = 4096;

/// The most offers and resets that wait for a flush.
const ANSWERS: usize = 1024;

/// How long a released connection tries to deliver its bytes, and how many may do so at a time.
const LINGER: Duration = Duration::from_secs(2);
const LINGERING: usize = 256;

/// How long the connections to an address keep a lower limit after a black hole (RFC 8899 §5.1.1),
/// and the most such addresses.
const PMTU_RAISE_TIMER: Duration = Duration::from_mins(10);
const NARROW_PATHS: usize = 1024;

/// The serial number of a connection at this end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(u64);

pub(super) struct Endpoint {
    longest: u16,
    /// The lower limits for addresses whose paths have lost longer datagrams, and when they end.
    narrow_paths: BTreeMap<Arc<str>, (u16, Instant)>,
    secret: u64,
    /// The last serial number. That of an offer is at least its time in nanoseconds.
    serial: u64,
    used: BTreeSet<u64>,
    /// The greatest serial number that was removed from `used`.
    forgotten: u64,
    connections: BTreeMap<Id, Slot>,
    /// The released connections, with the end of their time.
    lingering: BTreeMap<Id, Instant>,
    /// The connections that may have something to send.
    touched: BTreeSet<Id>,
    alarms: BTreeSet<(Instant, Id)>,
    answers: Vec<(Arc<str>, Bytes)>,
    strays: Strays,
    pub(super) planted: Planted,
}

/// The time and the sender of the latest datagrams that were of no use.
#[derive(Default)]
struct Strays {
    unreadable: Option<(Instant, Arc<str>)>,
    /// A request, while no offer was ever taken up.
    request: Option<(Instant, Arc<str>)>,
}

impl Strays {
    /// Returns what they add to the error about a silent peer.
    fn hint(&self, now: Instant) -> String {
        match (&self.unreadable, &self.request) {
            (Some((at, from)), _) if now <= *at + SILENCE => format!(
                ", but messages from {from:?} were dropped as damaged or foreign; check that \
                 `deliver` gets exactly the bytes that `send` got"
            ),
            (_, Some((at, from))) if now <= *at + SILENCE => format!(
                ", and the answers to requests from {from:?} had no effect; check that `send` \
                 reaches their sender at that address"
            ),
            _ => String::new(),
        }
    }
}

struct Slot {
    connection: Connection,
    /// Its time in `alarms`. That may be before its deadline, which moves with each datagram.
    alarm: Instant,
}

impl Endpoint {
    /// Makes an endpoint for datagrams of `max_bytes`. `secret` must be random at each start.
    pub(super) fn new(max_bytes: usize, secret: u64) -> Self {
        assert!(
            max_bytes >= SHORTEST.into(),
            "max_bytes ({max_bytes}) must be at least {SHORTEST}"
        );
        Self {
            longest: max_bytes.min(LONGEST) as u16,
            narrow_paths: BTreeMap::new(),
            secret,
            serial: 0,
            used: BTreeSet::new(),
            forgotten: 0,
            connections: BTreeMap::new(),
            lingering: BTreeMap::new(),
            touched: BTreeSet::new(),
            alarms: BTreeSet::new(),
            answers: Vec::new(),
            strays: Strays::default(),
            planted: Planted::default(),
        }
    }

    #[cfg(feature = "planted")]
    pub(super) fn plant(&mut self, secret: u64, bug: Option<super::PlantedBug>) {
        self.secret = secret;
        self.planted.bug = bug;
    }

    /// Begins a connection. The caller must [`release`](Self::release) or [`abort`](Self::abort) it.
    pub(super) fn connect(&mut self, now: Instant, address: &str) -> Id {
        self.serial += 1;
        self.insert(now, address.into(), self.name(self.serial, None), None)
    }

    /// Takes a datagram. Returns the connection that it begins, which the caller must end as after
    /// [`connect`](Self::connect). `is_listening` says whether connections are accepted now.
    pub(super) fn deliver(
        &mut self,
        now: Instant,
        from: &dyn Display,
        bytes: &[u8],
        is_listening: &dyn Fn() -> bool,
    ) -> Option<Id> {
        let Some((header, payload)) = Header::unseal(bytes, self.planted) else {
            self.strays.unreadable = Some((now, from.to_string().into()));
            return None;
        };
        let id = Id(header.to.serial);
        if let Some(slot) = self.connections.get_mut(&id)
            && slot.connection.deliver(now, &header, payload)
        {
            self.touched.insert(id);
            return None;
        }
        // These get no answer, or two endpoints could answer each other forever.
        if matches!(header.body, Body::Offer | Body::Reset) {
            return None;
        }

        let address = Arc::<str>::from(from.to_string());
        let dialler = Some((header.from, &*address));
        let is_offered = header.to == self.name(id.0, dialler) && self.holds(now, id);
        let (own, body) = match (header.body, is_listening()) {
            (Body::Open, true) => {
                self.strays.request = self.used.is_empty().then(|| (now, Arc::clone(&address)));
                self.serial += 1;
                if !planted!(self.planted, ReuseSecret) {
                    self.serial = self.serial.max(now.as_nanos());
                }
                (self.name(self.serial, dialler), Body::Offer)
            }
            (Body::Stream { .. }, true) if is_offered => {
                self.accept(now, address, &header)?;
                self.get(id).deliver(now, &header, payload);
                return Some(id);
            }
            _ => (header.to, Body::Reset),
        };
        // No answer is longer than its cause, so a false sender gains nothing by it.
        let answer = Header {
            from: own,
            to: header.from,
            longest: self.longest,
            body,
        };
        self.answer(address, &answer);
        None
    }

    /// Returns whether the offer of `id` is neither used nor too old.
    fn holds(&self, now: Instant, id: Id) -> bool {
        let is_used = id.0 <= self.forgotten || self.used.contains(&id.0);
        let is_old =
            now.since(Instant::from_nanos(id.0)) >= OFFER && !planted!(self.planted, ReuseSecret);
        let holds = !(is_used || is_old) || planted!(self.planted, ReuseOffer);
        holds && !self.connections.contains_key(&id)
    }

    fn accept(&mut self, now: Instant, address: Arc<str>, first: &Header) -> Option<Id> {
        // A reset would tell the dialler that this node has ended. It tries again instead.
        if self.connections.len() >= CONNECTIONS {
            return None;
        }
        // With that bug, an offer of an earlier start holds, and its number must not be drawn again.
        if planted!(self.planted, ReuseSecret) {
            self.serial = self.serial.max(first.to.serial);
        }
        self.strays.request = None;
        self.used.insert(first.to.serial);
        if self.used.len() > USED {
            self.forgotten = self.used.pop_first()?;
        }
        Some(self.insert(now, address, first.to, Some(first.from)))
    }

    fn name(&self, serial: u64, dialler: Option<(Name, &str)>) -> Name {
        let secret = (!planted!(self.planted, ReuseSecret)).then_some(self.secret);
        let mut hasher = DefaultHasher::new();
        (secret, serial, dialler).hash(&mut hasher);
        let tag = hasher.finish();
        Name { serial, tag }
    }

    fn insert(&mut self, now: Instant, address: Arc<str>, own: Name, peer: Option<Name>) -> Id {
        let longest = match self.narrow_paths.get(&address) {
            Some(&(longest, until)) if now < until => longest,
            _ => self.longest,
        };
        let slot = Slot {
            connection: Connection::new(now, address, own, peer, longest, self.planted),
            alarm: Instant::NEVER,
        };
        let id = Id(own.serial);
        self.connections.insert(id, slot);
        self.touched.insert(id);
        id
    }

    fn answer(&mut self, address: Arc<str>, header: &Header) {
        if self.answers.len() < ANSWERS {
            self.answers.push((address, header.seal(&[])));
        }
    }

    /// Returns a connection that the caller has not ended. The next flush looks at it.
    pub(super) fn get(&mut self, id: Id) -> &mut Connection {
        self.touched.insert(id);
        self.peek(id)
    }

    /// Returns such a connection, for a call that makes no datagram due.
    pub(super) fn peek(&mut self, id: Id) -> &mut Connection {
        let slot = self.connections.get_mut(&id);
        &mut slot.expect("only its owner ends a connection").connection
    }

    /// Gives up a connection, which still delivers what was written if that is quick.
    pub(super) fn release(&mut self, now: Instant, id: Id) {
        self.note_black_hole(now, id);
        if self.get(id).reset().is_none() {
            return self.abort(id);
        }
        self.lingering.insert(id, now + LINGER);
        if self.lingering.len() > LINGERING
            && let Some((oldest, _)) = self.lingering.pop_first()
        {
            self.abort(oldest);
        }
    }

    /// Halves the limit for the next connections on the path of this one, if it has a black hole. This
    /// one cannot use that limit, because its segments are numbered.
    pub(super) fn note_black_hole(&mut self, now: Instant, id: Id) {
        let connection = self.peek(id);
        let Some(longest) = connection.black_hole() else {
            return;
        };
        let address = Arc::clone(&connection.address);
        self.narrow_paths.retain(|_, (_, until)| now < *until);
        if self.narrow_paths.len() < NARROW_PATHS {
            let limit = ((longest / 2).max(SHORTEST), now + PMTU_RAISE_TIMER);
            self.narrow_paths.insert(address, limit);
        }
    }

    /// Ends a connection at once.
    pub(super) fn abort(&mut self, id: Id) {
        let Some(Slot { connection, alarm }) = self.connections.remove(&id) else {
            return;
        };
        self.alarms.remove(&(alarm, id));
        self.touched.remove(&id);
        self.lingering.remove(&id);
        if let Some(reset) = connection.reset() {
            self.answer(connection.address, &reset);
        }
    }

    /// Passes each datagram that is due to `send`, and each connection that may have changed to
    /// `notice`.
    pub(super) fn flush(
        &mut self,
        now: Instant,
        send: &mut dyn FnMut(&Arc<str>, Bytes),
        notice: &mut dyn FnMut(Id, &Connection),
    ) {
        while let Some(&(_, id)) = self.alarms.first().filter(|(at, _)| *at <= now) {
            self.alarms.pop_first();
            self.touched.insert(id);
        }
        while let Some(id) = self.touched.pop_first() {
            let slot = self.connections.get_mut(&id);
            let Slot { connection, alarm } = slot.expect("an ended connection is not touched");
            let lingers_until = self.lingering.get(&id).copied();
            if lingers_until.is_some() {
                _ = connection.poll_read(<[u8]>::len);
                connection.close();
            }
            connection.transmit(now, send, &|| self.strays.hint(now));
            notice(id, connection);
            if lingers_until.is_some_and(|until| connection.close() || now >= until) {
                self.abort(id);
                continue;
            }
            let deadline = connection.deadline();
            let deadline = lingers_until.map_or(deadline, |until| until.min(deadline));
            if *alarm <= now || deadline < *alarm {
                self.alarms.remove(&(mem::replace(alarm, deadline), id));
                self.alarms.insert((deadline, id));
            }
        }
        for (address, datagram) in self.answers.drain(..) {
            send(&address, datagram);
        }
    }

    /// Returns the time for the next flush, if nothing else happens before.
    pub(super) fn deadline(&self) -> Instant {
        self.alarms.first().map_or(Instant::NEVER, |(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::START;

    fn flush(endpoint: &mut Endpoint) -> Vec<Bytes> {
        let mut sent = Vec::new();
        endpoint.flush(NOW, &mut |_, bytes| sent.push(bytes), &mut |_, _| ());
        sent
    }

    /// Returns the first datagram of a new dialler that repeats an offer of `listener`.
    fn repeat_of_offer(listener: &mut Endpoint, secret: u64) -> Bytes {
        let mut dialler = Endpoint::new(1200, secret);
        dialler.connect(NOW, "b");
        flush(listener);
        listener.deliver(NOW, &"a", &flush(&mut dialler)[0], &|| true);
        dialler.deliver(NOW, &"b", &flush(listener)[0], &|| false);
        flush(&mut dialler).remove(0)
    }

    #[test]
    fn a_flood_of_requests_leaves_no_state_and_spoils_no_offer() {
        let (mut listener, mut flooder) = (Endpoint::new(1200, 1), Endpoint::new(1200, 2));
        let repeat = repeat_of_offer(&mut listener, 3);
        flooder.connect(NOW, "b");
        let request = flush(&mut flooder).remove(0);
        for port in 0..10_000 {
            assert!(listener.deliver(NOW, &port, &request, &|| true).is_none());
        }
        assert!(listener.connections.is_empty() && listener.used.is_empty());
        let answers = flush(&mut listener);
        assert_eq!(answers.len(), ANSWERS);
        assert_eq!(answers[0].len(), request.len());

        assert!(listener.deliver(NOW, &"c", &repeat, &|| true).is_none());
        assert!(listener.deliver(NOW, &"a", &repeat, &|| true).is_some());
    }

    #[test]
    fn connections_are_limited_and_a_forgotten_offer_stays_used() {
        let mut listener = Endpoint::new(1200, 1);
        let accept = |listener: &mut Endpoint, secret| {
            let repeat = repeat_of_offer(listener, secret);
            Some((listener.deliver(NOW, &"a", &repeat, &|| true)?, repeat))
        };
        let secrets = 0..CONNECTIONS as u64 + 9;
        let all = Vec::from_iter(secrets.filter_map(|secret| accept(&mut listener, secret)));
        assert_eq!(all.len(), CONNECTIONS);
        all.iter().for_each(|(id, _)| listener.release(NOW, *id));
        assert_eq!(listener.connections.len(), LINGERING);

        assert!(accept(&mut listener, 0).is_some());
        assert_eq!(listener.used.len(), USED);
        assert!(listener.deliver(NOW, &"a", &all[0].1, &|| true).is_none());
    }
}

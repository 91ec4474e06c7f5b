//! A TCP proxy between two nodes, for faults that netem cannot cause on every machine: broken
//! connections, silence in one direction, delay, trickle, and damaged, repeated or lost bytes.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_core::NodeId;
use synod_core::machine::Rng;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The size of a read in bytes, which is less than some frames, so that these are forwarded in
/// parts.
const CHUNK: usize = 16 << 10;

/// The bytes that pass at once on a trickling link, and the pause after them.
const DROP: usize = 24;
const BETWEEN_DROPS: Duration = Duration::from_millis(1);

/// The state of a link in one direction.
#[derive(Clone, Default, Debug)]
pub(crate) struct Mode {
    /// All connections end.
    pub(crate) cut: bool,
    /// No bytes arrive, and the connections stay open.
    pub(crate) silent: bool,
    /// Each chunk is delayed, at most for this time.
    pub(crate) delay: Option<Duration>,
    /// A few bytes arrive at a time.
    pub(crate) trickle: bool,
    /// At most this many bytes arrive per second.
    pub(crate) rate: Option<u32>,
}

/// A single fault for the next chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Shot {
    /// A bit is flipped.
    Flip,
    /// A part that is not a whole number of frames arrives twice.
    Duplicate,
    /// The whole chunk arrives twice.
    Repeat,
    /// A part is lost.
    Hole,
    /// The connection ends within the chunk.
    Close,
}

impl Shot {
    /// Returns whether the bytes that arrive differ from those that were sent.
    const fn is_damage(self) -> bool {
        match self {
            Self::Flip | Self::Duplicate | Self::Hole => true,
            // These may be whole frames, which a machine recognises as repeated.
            Self::Repeat | Self::Close => false,
        }
    }
}

/// The counters of faults that had an effect.
#[derive(Default, Debug)]
pub(crate) struct Counts {
    pub(crate) shots: Mutex<BTreeMap<Shot, u64>>,
    /// Connections that a fault has ended.
    pub(crate) cut: AtomicU64,
    /// Chunks that were suppressed.
    pub(crate) held: AtomicU64,
    /// Chunks that were delayed.
    pub(crate) delayed: AtomicU64,
    /// Pieces of trickling chunks.
    pub(crate) trickled: AtomicU64,
    /// Open connections with damaged bytes.
    pub(crate) damaged: AtomicU64,
}

/// A link in one direction.
#[derive(Debug)]
pub(crate) struct Way {
    mode: watch::Sender<Mode>,
    shot: Mutex<Option<Shot>>,
    rng: Mutex<Rng>,
}

impl Way {
    fn new(seed: u64) -> Self {
        Self {
            mode: watch::Sender::new(Mode::default()),
            shot: Mutex::default(),
            rng: Mutex::new(Rng::new(seed)),
        }
    }

    fn draw(&self, below: usize) -> usize {
        let mut rng = self.rng.lock().unwrap();
        usize::try_from(rng.below(below as u64)).unwrap()
    }

    fn take_shot(&self) -> Option<Shot> {
        self.shot.lock().unwrap().take()
    }
}

/// All links between the nodes of a cluster, with a proxy for each ordered pair.
#[derive(Debug)]
pub(crate) struct Proxies {
    ways: BTreeMap<(NodeId, NodeId), Arc<Way>>,
    pub(crate) counts: Arc<Counts>,
    addresses: BTreeMap<(NodeId, NodeId), String>,
    _tasks: JoinSet<()>,
}

impl Proxies {
    /// Listens for the connections of each node to each other node in `targets`.
    pub(crate) async fn new(targets: &BTreeMap<NodeId, String>, seed: u64) -> io::Result<Self> {
        let pairs = targets
            .keys()
            .flat_map(|from| targets.keys().map(move |to| (*from, *to)));
        let pairs: Vec<_> = pairs.filter(|(from, to)| from != to).collect();
        let way = |pair: &(NodeId, NodeId)| Arc::new(Way::new(seed ^ (pair.0.0 * 16 + pair.1.0)));
        let ways: BTreeMap<_, _> = pairs.iter().map(|pair| (*pair, way(pair))).collect();
        let counts = Arc::new(Counts::default());
        let (mut tasks, mut addresses) = (JoinSet::new(), BTreeMap::new());
        for (from, to) in pairs {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            addresses.insert((from, to), listener.local_addr()?.to_string());
            let proxy = Proxy {
                target: targets[&to].clone(),
                there: Arc::clone(&ways[&(from, to)]),
                back: Arc::clone(&ways[&(to, from)]),
                counts: Arc::clone(&counts),
            };
            tasks.spawn(proxy.run(listener));
        }
        Ok(Self {
            ways,
            counts,
            addresses,
            _tasks: tasks,
        })
    }

    /// Returns the address that `from` uses for `to`.
    pub(crate) fn address(&self, from: NodeId, to: NodeId) -> Option<&String> {
        self.addresses.get(&(from, to))
    }

    /// Sets the state of the link from one node to another.
    pub(crate) fn set(&self, from: NodeId, to: NodeId, change: impl FnOnce(&mut Mode)) {
        self.ways[&(from, to)].mode.send_modify(change);
    }

    /// Applies a fault to the next bytes from one node to another.
    pub(crate) fn shoot(&self, from: NodeId, to: NodeId, shot: Shot) {
        let way = &self.ways[&(from, to)];
        *way.shot.lock().unwrap() = Some(shot);
    }

    /// Returns whether each two nodes have a connection through a proxy.
    pub(crate) fn link_all(&self) -> bool {
        self.ways.values().all(|way| way.mode.receiver_count() > 0)
    }

    /// Ends all faults.
    pub(crate) fn heal(&self) {
        for way in self.ways.values() {
            way.mode.send_replace(Mode::default());
            way.take_shot();
        }
    }
}

struct Proxy {
    target: String,
    there: Arc<Way>,
    back: Arc<Way>,
    counts: Arc<Counts>,
}

/// The cause of the end of a connection.
enum End {
    Node,
    Fault,
}

impl Proxy {
    async fn run(self, listener: TcpListener) {
        let proxy = Arc::new(self);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Ok((stream, _)) = listener.accept() => {
                    if !proxy.is_cut() {
                        connections.spawn(Arc::clone(&proxy).connection(stream));
                    }
                }
                Some(_) = connections.join_next() => {}
            }
        }
    }

    fn is_cut(&self) -> bool {
        self.there.mode.borrow().cut || self.back.mode.borrow().cut
    }

    async fn connection(self: Arc<Self>, dialler: TcpStream) {
        let Ok(target) = TcpStream::connect(&self.target).await else {
            return;
        };
        for stream in [&dialler, &target] {
            let _slower_at_worst = stream.set_nodelay(true);
        }
        let (from_dialler, to_dialler) = dialler.into_split();
        let (from_target, to_target) = target.into_split();
        let mut there = Pump::new(&self.there, &self.counts, from_dialler, to_target);
        let mut back = Pump::new(&self.back, &self.counts, from_target, to_dialler);
        // Both streams are closed as soon as one direction has ended.
        let end = tokio::select! {
            end = there.run() => end,
            end = back.run() => end,
        };
        if matches!(end, End::Fault) {
            self.counts.cut.fetch_add(1, Ordering::Relaxed);
        }
    }
}

struct Pump<'a> {
    way: &'a Way,
    mode: watch::Receiver<Mode>,
    counts: &'a Counts,
    from: OwnedReadHalf,
    to: OwnedWriteHalf,
    /// Whether the received bytes differ from those that were sent.
    is_damaged: bool,
}

impl Drop for Pump<'_> {
    fn drop(&mut self) {
        if self.is_damaged {
            self.counts.damaged.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl<'a> Pump<'a> {
    fn new(way: &'a Way, counts: &'a Counts, from: OwnedReadHalf, to: OwnedWriteHalf) -> Self {
        Self {
            mode: way.mode.subscribe(),
            way,
            counts,
            from,
            to,
            is_damaged: false,
        }
    }

    async fn run(&mut self) -> End {
        let mut mode = self.mode.clone();
        tokio::select! {
            end = self.pass_on() => end,
            _ = mode.wait_for(|mode| mode.cut) => End::Fault,
        }
    }

    async fn pass_on(&mut self) -> End {
        let mut buffer = vec![0; CHUNK];
        loop {
            let Ok(count @ 1..) = self.from.read(&mut buffer).await else {
                return End::Node;
            };
            self.hold(count).await;
            let chunk = &mut buffer[..count];
            let sent = match self.way.take_shot() {
                None => self.send(chunk).await,
                Some(shot) => match self.shoot(shot, chunk).await {
                    Ok(true) => Ok(()),
                    Ok(false) => return End::Fault,
                    Err(error) => Err(error),
                },
            };
            if sent.is_err() {
                return End::Node;
            }
        }
    }

    /// Waits for the delay of the next `count` bytes.
    async fn hold(&mut self, count: usize) {
        let mode = self.mode.borrow().clone();
        if mode.silent {
            self.counts.held.fetch_add(1, Ordering::Relaxed);
            // The sender exists as long as the link.
            let _healed = self.mode.wait_for(|mode| !mode.silent).await;
        }
        if let Some(most) = mode.delay {
            self.counts.delayed.fetch_add(1, Ordering::Relaxed);
            let micros = self.way.draw(usize::try_from(most.as_micros()).unwrap());
            sleep(Duration::from_micros(micros as u64)).await;
        }
        if let Some(rate) = mode.rate {
            sleep(Duration::from_secs(1) * u32::try_from(count).unwrap() / rate).await;
        }
    }

    async fn send(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while self.mode.borrow().trickle && !bytes.is_empty() {
            let (drop, rest) = bytes.split_at(DROP.min(bytes.len()));
            self.counts.trickled.fetch_add(1, Ordering::Relaxed);
            self.to.write_all(drop).await?;
            bytes = rest;
            sleep(BETWEEN_DROPS).await;
        }
        self.to.write_all(bytes).await
    }

    /// Returns whether the connection continues.
    async fn shoot(&mut self, shot: Shot, chunk: &mut [u8]) -> io::Result<bool> {
        let place = self.way.draw(chunk.len());
        let part = inside_a_frame(chunk, place);
        *self.counts.shots.lock().unwrap().entry(shot).or_default() += 1;
        if shot.is_damage() && !self.is_damaged {
            self.is_damaged = true;
            self.counts.damaged.fetch_add(1, Ordering::Relaxed);
        }
        match shot {
            Shot::Flip => {
                chunk[place] ^= 1 << self.way.draw(8);
                self.to.write_all(chunk).await?;
            }
            Shot::Duplicate => {
                self.to.write_all(&chunk[..part]).await?;
                self.to.write_all(chunk).await?;
            }
            Shot::Repeat => {
                self.to.write_all(chunk).await?;
                self.to.write_all(chunk).await?;
            }
            Shot::Hole => self.to.write_all(&chunk[part..]).await?,
            Shot::Close => {
                self.to.write_all(&chunk[..part]).await?;
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns a position near `place` that is not between two frames (`synod_core::frame`). A lost or
/// repeated part of the stream is detected unless it consists of whole frames.
fn inside_a_frame(chunk: &[u8], place: usize) -> usize {
    let mut at = 0;
    while at < place
        && let Some(length) = chunk.get(at..at + 4)
    {
        at += 8 + u32::from_le_bytes(length.try_into().unwrap()) as usize;
    }
    if at == place || place == 0 {
        place + 1
    } else {
        place
    }
}

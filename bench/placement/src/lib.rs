//! The peers of `synod-hashring`, set up to hash as it does.

use core::hash::{BuildHasherDefault, Hash, Hasher};

use anchorhash::AnchorHash;
use hashring::HashRing;
use maglev::Maglev as MaglevPeer;
use synod_hashring::{KeyHash, Maglev, NodeId, Ring};

/// Our name in reports.
pub const OURS: &str = "synod-hashring";

/// Returns the first nodes.
pub fn ids(count: u32) -> impl Iterator<Item = NodeId> {
    (0..count.into()).map(NodeId)
}

/// Returns the virtual nodes of these nodes.
pub fn points(nodes: impl Iterator<Item = u32>) -> Vec<Point> {
    let of = |node| (0..Ring::POINTS).map(move |number| Point { node, number });
    nodes.flat_map(of).collect()
}

/// Creates a ring of `hashring`.
pub fn ring_peer(points: Vec<Point>) -> HashRing<Point, BuildKeyHasher> {
    let mut ring = HashRing::with_hasher(BuildKeyHasher::default());
    ring.batch_add(points);
    ring
}

/// Creates a table of `maglev`, with the size of ours.
pub fn maglev_peer(nodes: u32) -> MaglevPeer<KeyHash, BuildKeyHasher> {
    // Names that are hashes already, as all keys here.
    let names = ids(nodes).map(|id| KeyHash::of(&id.0.to_le_bytes()));
    MaglevPeer::with_capacity_and_hasher(names, Maglev::SIZE as usize, BuildKeyHasher::default())
}

/// Creates an `anchorhash` with room for as many more nodes, as ours has.
pub fn anchor_peer(nodes: u32) -> AnchorHash<KeyHash, NodeId, BuildKeyHasher> {
    let builder = anchorhash::Builder::with_hasher(BuildKeyHasher::default());
    builder.with_resources(ids(nodes)).build(2 * nodes as u16)
}

/// Builds a [`KeyHasher`] for each key.
pub type BuildKeyHasher = BuildHasherDefault<KeyHasher>;

/// [`KeyHash`] as a hasher: XXH3 for a text, and a `KeyHash` is what it is.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyHasher(u64);

impl Hasher for KeyHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= KeyHash::of(bytes).0;
    }

    #[inline]
    fn write_u64(&mut self, hash: u64) {
        self.0 ^= hash;
    }

    /// What `maglev` sends ahead, to have two hashes of a node.
    fn write_u32(&mut self, seed: u32) {
        self.0 = seed.into();
    }

    /// What `str` sends after its bytes, so that texts in a row are kept apart. Here is only one.
    fn write_u8(&mut self, _end: u8) {}

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// A virtual node, as `hashring` wants it: in as few bytes as possible, and at the place that it has in
/// our ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Point {
    /// The id of the node.
    pub node: u32,
    /// Which of its points this is.
    pub number: u32,
}

impl Hash for Point {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let salt = scatter(u64::from(self.number) + 1);
        state.write_u64(scatter(u64::from(self.node) ^ salt));
    }
}

/// SplitMix64, of which our ring makes its points.
fn scatter(state: u64) -> u64 {
    let x = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

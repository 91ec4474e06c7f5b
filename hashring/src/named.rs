//! [`NamedRing`]: a ring that takes nodes with names, and returns them.

use alloc::boxed::Box;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;

use crate::NodeId;
use crate::error::PlacementError;
use crate::hash::KeyHash;
use crate::layout::Layout;
use crate::limits::MAX_REPLICAS;
use crate::node::Node;
use crate::placement::Placement as _;
use crate::plan::Plan;
use crate::replicas::Replicas;
use crate::ring::Ring;
use crate::span::HashRange;

/// A [`Ring`] of nodes with names. It may be empty.
///
/// The id of a node is `NodeId(KeyHash::of(name.as_bytes()).0)`, and the hash of a key is
/// [`KeyHash::of`]. A `Ring` with these ids and the same weights has the same home for every key.
///
/// ```
/// use synod_hashring::NamedRing;
///
/// let mut ring = NamedRing::default();
/// assert_eq!(ring.get("user:42"), None);
/// ring.insert("cache-1")?;
/// assert_eq!(ring.get("user:42"), Some(&"cache-1"));
/// # Ok::<(), synod_hashring::PlacementError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedRing<N> {
    /// The nodes at their positions in the ring.
    nodes: Vec<N>,
    ring: Option<Ring>,
}

/// A node of a [`NamedRing`]: a name, a pair of a name and a weight, or a type of your own.
///
/// ```
/// use synod_hashring::{Named, NamedRing};
///
/// struct Server { name: &'static str, zone: &'static str, address: &'static str }
///
/// impl Named for Server {
///     fn name(&self) -> &str { self.name }
///     fn zone(&self) -> &str { self.zone }
/// }
///
/// let ring = NamedRing::new([
///     Server { name: "cache-1", zone: "east", address: "10.0.1.1:11211" },
///     Server { name: "cache-2", zone: "east", address: "10.0.1.2:11211" },
///     Server { name: "cache-3", zone: "west", address: "10.0.2.1:11211" },
/// ])?;
/// assert!(ring.replicas("user:42", 2).any(|server| server.address == "10.0.2.1:11211"));
/// # Ok::<(), synod_hashring::PlacementError>(())
/// ```
pub trait Named {
    /// Returns the name, which decides the keys of the node. Choose one that does not change, such
    /// as a host name. **Do not use an address**: after a change of its address, a machine would
    /// count as a new node, and clients would look for its keys on other nodes. If a cluster already
    /// uses addresses as names, keep the old one as the name after such a change.
    fn name(&self) -> &str;

    /// Returns the [weight](Node::weight). Default: 1.
    fn weight(&self) -> u32 {
        1
    }

    /// Returns the name of the [zone](Node::zone). Default: the same for all nodes.
    fn zone(&self) -> &str {
        Default::default()
    }

    /// Returns the name of the [rack](Node::rack). Default: the same for all nodes.
    fn rack(&self) -> &str {
        Default::default()
    }
}

macro_rules! impl_for_texts {
    ($($text:ty),*) => {$(
        impl Named for $text {
            fn name(&self) -> &str {
                self
            }
        }
    )*};
}

impl_for_texts!(&str, &String, String, Arc<str>);

/// A name and a weight.
impl<S: AsRef<str>> Named for (S, u32) {
    fn name(&self) -> &str {
        self.0.as_ref()
    }

    fn weight(&self) -> u32 {
        self.1
    }
}

fn id(name: &str) -> NodeId {
    NodeId(KeyHash::of(name.as_bytes()).0)
}

fn numbered(node: &impl Named) -> Node {
    Node {
        id: id(node.name()),
        weight: node.weight(),
        zone: id(node.zone()).0 as u32,
        rack: id(node.rack()).0 as u32,
    }
}

fn refusal(node: &impl Named, why: PlacementError) -> PlacementError {
    let (name, why) = (node.name().into(), Box::new(why));
    PlacementError::Named { name, why }
}

impl<N> Default for NamedRing<N> {
    /// Creates an empty ring.
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            ring: None,
        }
    }
}

impl<N: Named> NamedRing<N> {
    /// Creates a ring from nodes in any order.
    ///
    /// # Errors
    ///
    /// [`Named`](PlacementError::Named) for a repeated name or an invalid weight, and otherwise as
    /// [`Ring::new`].
    pub fn new(nodes: impl IntoIterator<Item = N>) -> Result<Self, PlacementError> {
        let mut nodes = Vec::from_iter(nodes);
        nodes.sort_by_cached_key(|node| id(node.name()));
        let ring = match Ring::new(nodes.iter().map(numbered)) {
            Ok(ring) => Some(ring),
            Err(PlacementError::Empty) => None,
            Err(why @ (PlacementError::Duplicate(node) | PlacementError::Weight { node, .. })) => {
                let position = nodes.partition_point(|other| id(other.name()) < node);
                return Err(refusal(&nodes[position], why));
            }
            Err(why) => return Err(why),
        };
        Ok(Self { nodes, ring })
    }

    /// Returns the home node of `key`, or `None` if the ring is empty.
    #[inline]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&N> {
        let position = self.by_id()?.position(KeyHash::of(key.as_ref()));
        Some(&self.nodes[position])
    }

    /// Returns the nodes that should store `key`, as [`replicas`](crate::Placement::replicas) does,
    /// but without its limit: `usize::MAX` copies are all nodes, in the order for a failover.
    ///
    /// Each further group of [`MAX_REPLICAS`] is chosen as if the earlier nodes were down. That
    /// allocates and visits every node, but only when the iterator reaches the group.
    pub fn replicas<K: AsRef<[u8]>>(
        &self,
        key: K,
        copies: usize,
    ) -> impl Iterator<Item = &N> + use<'_, N, K> {
        let key = KeyHash::of(key.as_ref());
        let ids = self.by_id().map(|ring| ring.replicas(key, copies));
        let (mut group, mut at, mut earlier) = (ids.unwrap_or_default(), 0, Vec::new());
        core::iter::from_fn(move || {
            if at == MAX_REPLICAS && earlier.len() + at < copies {
                earlier.extend_from_slice(&group);
                let ring = self.by_id()?;
                let rest = ring.nodes().with_down(earlier.iter().copied());
                (group, at) = (ring.replicas_among(key, copies - earlier.len(), &rest), 0);
            }
            let id = *group.get(at)?;
            at += 1;
            self.node(id)
        })
    }

    /// Adds a node.
    ///
    /// # Errors
    ///
    /// [`Named`](PlacementError::Named), with an error of [`Ring::insert`].
    pub fn insert(&mut self, node: N) -> Result<(), PlacementError> {
        let new = numbered(&node);
        let inserted = match &mut self.ring {
            Some(ring) => ring.insert(new),
            None => Ring::new([new]).map(|ring| self.ring = Some(ring)),
        };
        inserted.map_err(|why| refusal(&node, why))?;
        let position = self.position(new.id).expect("the node has joined");
        self.nodes.insert(position, node);
        Ok(())
    }

    /// Removes the node with this name and returns it, if the ring has it.
    pub fn remove(&mut self, name: &str) -> Option<N> {
        let position = self.position(id(name))?;
        // A `Ring` refuses only to lose its last node.
        self.ring.take_if(|ring| ring.remove(id(name)).is_err());
        Some(self.nodes.remove(position))
    }

    /// Returns all nodes, in ascending order of their ids.
    pub fn nodes(&self) -> &[N] {
        &self.nodes
    }

    /// Returns the node with an id from a plan, a route or [`by_id`](Self::by_id).
    pub fn node(&self, id: NodeId) -> Option<&N> {
        Some(&self.nodes[self.position(id)?])
    }

    /// Returns the ring of the ids, or `None` if there are no nodes.
    pub const fn by_id(&self) -> Option<&Ring> {
        self.ring.as_ref()
    }

    fn position(&self, id: NodeId) -> Option<usize> {
        self.by_id()?.nodes().position(id)
    }
}

/// Refuses a layout that would leave out some of the nodes that [`NamedRing::replicas`] returns.
fn listed(copies: usize) -> usize {
    assert!(
        copies <= MAX_REPLICAS,
        "the number of copies ({copies}) must be at most {MAX_REPLICAS} in a plan or a table"
    );
    copies
}

/// A ring with a number of copies. In an empty one, no key has nodes.
///
/// # Panics
///
/// If there are more copies than [`MAX_REPLICAS`].
impl<N: Named> Layout for (&NamedRing<N>, usize) {
    type Span = HashRange;

    fn around(&self, key: &KeyHash) -> (HashRange, Replicas) {
        let around = self
            .0
            .by_id()
            .map(|ring| (ring, listed(self.1)).around(key));
        around.unwrap_or_else(|| (HashRange::ALL, Replicas::default()))
    }

    fn rule(&self) -> Option<(&dyn Any, usize)> {
        Some((self.0.by_id()?, listed(self.1)))
    }

    fn differences(&self, rule: &dyn Any, copies: usize) -> Option<Vec<HashRange>> {
        (self.0.by_id()?, self.1).differences(rule, copies)
    }
}

impl Plan {
    /// Returns the text of the plan, with the names that its nodes have in these rings.
    pub fn with_names<N: Named>(&self, old: &NamedRing<N>, new: &NamedRing<N>) -> String {
        let name = |id| {
            let node = new.node(id).or_else(|| old.node(id));
            node.map_or_else(|| id.to_string(), |node| node.name().into())
        };
        let mut text = String::new();
        self.write(&mut text, &name)
            .expect("a string takes any text");
        text
    }
}

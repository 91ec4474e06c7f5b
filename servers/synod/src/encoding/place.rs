//! Tells a sequence that a state stores from a set, or from a temporary copy of a set.
//!
//! Serde shows all of them as sequences. But its methods are generic, so they show the declared
//! type and the address of each part. A part is *stored* if its parent is stored and the part is
//! not a temporary of the parent's `Serialize`. Only a stored `Vec`, `VecDeque`, `LinkedList` or
//! slice has an order. Each rule depends on types alone, never on a capacity or another accident
//! of one replica.

use std::any::type_name;
use std::hint::black_box;
use std::ptr;

/// The addresses at which the parts of a value are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Region {
    /// The value itself is not stored.
    Nowhere,
    /// The first address and the size of the parent.
    Within(usize, usize),
    /// The parent is behind a pointer, as the items of all collections are, and a generic method
    /// cannot follow a pointer. Temporaries are recognised by their position on the stack.
    OffStack,
    Everywhere,
}

impl Region {
    /// Returns the region of the fields of `part`. `base` is an address on the stack between the
    /// caller of the digest and the first `Serialize`.
    pub(super) fn of_part<T: ?Sized>(self, part: &T, base: usize) -> Self {
        let address = ptr::from_ref(part).addr();
        let is_stored = match self {
            Self::Nowhere => false,
            Self::Within(start, size) => (start..start + size).contains(&address),
            // A slice is on the heap even if its `Vec` is a temporary.
            Self::OffStack if size_of::<&T>() > size_of::<usize>() => false,
            Self::OffStack => (address < base) == (address < top_of_stack()),
            Self::Everywhere => true,
        };
        let name = type_name::<T>();
        if !is_stored {
            Self::Nowhere
        } else if self == Self::OffStack || name.starts_with('&') || name.starts_with("alloc::") {
            // All levels below a pointer follow one rule, or `T` and `Some(T)` could differ.
            Self::OffStack
        } else {
            Self::Within(address, size_of_val(part))
        }
    }
}

/// The kinds of collections whose `Serialize` is known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Collection {
    Unknown,
    /// A sequence whose order is part of its value.
    List,
    /// A map or a set whose order is an accident.
    Hashed,
    /// Another map or set.
    Keyed,
}

impl Collection {
    /// Classifies a type, and looks through pointers and cells. It relies on the names of crates
    /// and types, but not of modules, which may change with the compiler.
    pub(super) fn named(name: &str) -> Self {
        let (path, inner) = name.split_once('<').unwrap_or((name, ""));
        let path = path.trim_start_matches(['&', '\'', '_', ',', ' ']);
        let (origin, _) = path.split_once(':').unwrap_or_default();
        let (_, last) = path.rsplit_once(':').unwrap_or_default();
        match last {
            _ if path.starts_with('[') => Self::List,
            _ if !["alloc", "core", "std", "hashbrown", "indexmap"].contains(&origin) => {
                Self::Unknown
            }
            "Box" | "Arc" | "Rc" | "Cow" | "RefCell" | "Mutex" | "RwLock" => Self::named(inner),
            "Vec" | "VecDeque" | "LinkedList" => Self::List,
            "HashMap" | "HashSet" => Self::Hashed,
            "BTreeMap" | "BTreeSet" | "BinaryHeap" | "IndexMap" | "IndexSet" => Self::Keyed,
            _ => Self::Unknown,
        }
    }
}

/// Returns an address beyond the frames of all callers.
#[inline(never)]
fn top_of_stack() -> usize {
    let local = 0_u8;
    ptr::from_ref(black_box(&local)).addr()
}

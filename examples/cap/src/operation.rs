//! The operations of clients. Each key holds a set of items, such as a shopping cart.

/// The name of a set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key(pub u64);

/// An element of a set. No two writes of a run add the same item.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Item(pub u64);

/// An operation of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Op {
    /// Returns the items of a set.
    Read(Key),
    /// Adds an item to a set.
    Add(Key, Item),
}

/// The answer to a successful operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The items that a read has found.
    Items(Vec<Item>),
    /// The acknowledgement of the write of this item.
    Added(Item),
}

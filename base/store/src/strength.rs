//! The guarantees of stores, as types.

use core::fmt;

/// The guarantee of a store: [`Linearizable`] or [`BestEffort`].
pub trait Strength: Copy + fmt::Debug + Send + Sync + 'static {}

/// The strength of a store that keeps each acknowledged write through every crash and failover. The
/// fencing tokens of its locks always grow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Linearizable {}

/// The strength of a store that can lose acknowledged writes. It can repeat or lower a fencing token
/// if it loses data or its clock is wrong. Ids and XA do not accept it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BestEffort {}

impl Strength for Linearizable {}
impl Strength for BestEffort {}

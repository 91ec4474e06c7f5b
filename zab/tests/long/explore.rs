//! Exhaustive exploration of the real machine: a breadth-first search through all states that a
//! small ensemble can reach within bounds, from its creation and from deep states.
//!
//! Each link has a queue in each direction, which delivers messages in order and without gaps, as
//! ZAB requires. When a link breaks, any prefix of its queued messages may still arrive. A new link
//! replaces the broken one. Each end learns of it independently, and what it sends until then is
//! lost. A crash breaks all links of a node, and leaves any prefix of the pending write on disk, up
//! to 3 records. On a new link, a follower rejoins its leader, and may abandon that leader at any
//! later step.
//!
//! The search has these reductions:
//!
//! - Only the outcome of an election is explored. Any voter may win at any time, regardless of its
//!   log, and each other node may or may not learn the result. Real elections allow fewer outcomes,
//!   but safety must not depend on that.
//! - A message from a leader-follower session that has ended would change nothing, so the explorer
//!   removes it from its link at once. A test compares all node states reached with and without
//!   this reduction, where both searches complete.
//! - Time does not advance. Instead of a time-out, an explicit step makes a node give up its leader
//!   or its leadership.

mod clean;
mod heal;
mod judge;
mod member;
mod model;
mod planted;
mod setups;
mod transfer;
mod view;

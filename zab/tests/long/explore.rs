//! Exhaustive exploration of the real machine: a breadth-first search through all states that a
//! small ensemble can reach within bounds, from its creation and from deep states. See
//! `explore/README.md`.

mod clean;
mod heal;
mod judge;
mod member;
mod model;
mod planted;
mod setups;
mod transfer;
mod view;

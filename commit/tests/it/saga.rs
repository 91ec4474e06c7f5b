//! Sagas and TCC.

mod input;
mod operations;
mod participants;
mod recovery;
mod simulation;
mod support;

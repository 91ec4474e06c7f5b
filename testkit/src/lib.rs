//! The parts that the tests of several crates share. This crate is not published, and knows no
//! protocol.

//! [`Diagram`]: the progress of the members, drawn as text.

use crate::Quorum;
use alloc::string::{String, ToString};
use core::fmt;

/// A text diagram of the members' progress, made by [`Quorum::diagram`].
#[derive(Debug)]
pub struct Diagram<'a> {
    quorum: &'a Quorum,
    values: &'a [u64],
}

impl<'a> Diagram<'a> {
    pub(crate) fn new(quorum: &'a Quorum, values: &'a [u64]) -> Self {
        assert_eq!(values.len(), quorum.members().len(), "one value per member");
        Self { quorum, values }
    }
}

impl fmt::Display for Diagram<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reached = self.quorum.highest(self.values);
        writeln!(f, "{} has reached {reached}", self.quorum)?;
        let names: alloc::vec::Vec<String> = self
            .quorum
            .members()
            .iter()
            .map(ToString::to_string)
            .collect();
        let width = names.iter().map(String::len).max().unwrap_or(0);
        for (name, value) in names.iter().zip(self.values) {
            let rank = self.values.iter().filter(|other| *other <= value).count();
            let bar = "x".repeat(rank);
            let mark = if *value >= reached { " *" } else { "" };
            writeln!(f, "{name:width$} {bar}> {value}{mark}")?;
        }
        Ok(())
    }
}

//! Traces as text with a column for each node.

use core::fmt;

use super::{Moment, Trace, What, Who};

/// A trace with a column for each node; see [`Trace::columns`].
#[derive(Clone, Copy, Debug)]
pub struct Columns<'a> {
    trace: &'a Trace,
    width: usize,
}

impl<'a> Columns<'a> {
    pub(super) fn new(trace: &'a Trace, width: usize) -> Self {
        let width = width.max(8);
        Self { trace, width }
    }
}

impl fmt::Display for Columns<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { trace, width } = self;
        write!(f, "{:10}", "")?;
        for place in 0..trace.nodes.len() {
            write!(f, " {:<width$}", trace.name(Who::Node(place)))?;
        }
        writeln!(f)?;
        for step in &trace.steps {
            let peer = |place| trace.name(Who::Node(place));
            let text = match step.what {
                What::Send { to, .. } => format!(">{} {}", peer(to), step.text),
                What::Receive { from, .. } => format!("{}> {}", peer(from), step.text),
                What::Lost { to, .. } => format!(">{} LOST {}", peer(to), step.text),
                what if what.is_for_pages() => continue,
                _ => step.text.replace('\n', " "),
            };
            write!(f, "{}", Moment(step.at))?;
            match step.who {
                Who::Node(place) => {
                    for _ in 0..place {
                        write!(f, " {:<width$}", "|")?;
                    }
                    let cut: String = text.chars().take(*width).collect();
                    write!(f, " {cut:<width$}")?;
                    for _ in place + 1..trace.nodes.len() {
                        write!(f, " {:<width$}", "|")?;
                    }
                    writeln!(f)?;
                }
                Who::Client(client) => writeln!(f, " -- c{client} {text}")?,
                Who::World => writeln!(f, " == {text}")?,
            }
        }
        Ok(())
    }
}

//! Traces for `ShiViz` (Beschastnikh et al., CACM 2016): each step has the vector clock of its
//! node.

use alloc::collections::BTreeMap;
use core::fmt;

use super::{Moment, Trace, What, Who};

/// The regular expression to enter in `ShiViz` for the log of [`Trace::shiviz`]. It is the one from
/// the manual for two lines per event, `host clock` and `event`.
pub const SHIVIZ_PARSER: &str = r"(?<host>\S*) (?<clock>{.*})\n(?<event>.*)";

/// A trace as a log for `ShiViz`.
pub(super) struct ShiViz<'a>(pub(super) &'a Trace);

impl fmt::Display for ShiViz<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(trace) = self;
        let hosts: Vec<String> = (0..trace.nodes.len())
            .map(|place| trace.name(Who::Node(place)))
            .collect();
        let mut clocks = vec![vec![0_u64; hosts.len()]; hosts.len()];
        // The vector clock of each message when it was sent. A message may arrive twice.
        let mut sent: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for step in &trace.steps {
            let Who::Node(place) = step.who else { continue };
            if step.what.is_for_pages() {
                continue;
            }
            if let What::Receive { message, .. } = step.what
                && let Some(theirs) = sent.get(&message)
            {
                let ours = clocks[place].iter_mut().zip(theirs);
                ours.for_each(|(ours, theirs)| *ours = (*ours).max(*theirs));
            }
            clocks[place][place] += 1;
            if let What::Send { message, .. } = step.what {
                sent.insert(message, clocks[place].clone());
            }
            let known = hosts.iter().zip(&clocks[place]);
            let known = known.filter(|(_, count)| **count > 0);
            let counts = known.map(|(host, count)| format!("\"{host}\":{count}"));
            let clock = Vec::from_iter(counts).join(",");
            let peer = match step.what {
                What::Send { to, .. } | What::Lost { to, .. } => format!(" to {}", hosts[to]),
                What::Receive { from, .. } => format!(" from {}", hosts[from]),
                _ => String::new(),
            };
            let text = step.text.replace(['\n', '\r'], " ");
            let (host, kind, at) = (&hosts[place], step.what.name(), Moment(step.at));
            writeln!(f, "{host} {{{clock}}}")?;
            writeln!(f, "{}s {kind}{peer} {text}", at.to_string().trim_start())?;
        }
        Ok(())
    }
}

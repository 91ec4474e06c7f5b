//! [`Shares`]: the diagram of a layout.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write};

use super::circle::{self, Copy};
use super::names::{Entry, Names, blocks, others, percent};
use super::svg::{self, LETTER, LINE};
use crate::layout::Layout;
use crate::node::Nodes;
use crate::span::HashRange;

/// The maximum number of nodes. With more nodes, the diagram lists the fullest and the emptiest
/// ones, half of each.
const NAMED: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct Shares {
    nodes: usize,
    /// The maximum number of copies of a key.
    copies: usize,
    /// The shares in ascending order of the ids, or, if nodes are combined, beginning with the
    /// fullest node.
    shares: Vec<Share>,
    ticks: Vec<usize>,
}

#[derive(Clone, Debug)]
struct Share {
    entry: Entry,
    /// The fraction of all copies that the node stores. For combined nodes, it is the mean.
    real: f64,
    /// The weight of the node as a fraction of all weights.
    fair: f64,
    copies: Vec<Copy>,
}

impl Share {
    fn fullness(&self) -> f64 {
        self.real / self.fair
    }

    /// Combines several nodes into one entry.
    fn mean(shares: impl ExactSizeIterator<Item = Self>) -> Self {
        let count = shares.len();
        let mut mean = Self {
            entry: Entry::Others(count),
            real: 0.0,
            fair: 0.0,
            copies: Vec::new(),
        };
        for share in shares {
            mean.real += share.real / count as f64;
            mean.fair += share.fair / count as f64;
            mean.copies.extend(share.copies);
        }
        mean.copies.sort_unstable();
        mean
    }
}

impl Shares {
    pub(super) fn new(nodes: &Nodes, layout: &impl Layout<Span = HashRange>) -> Self {
        let fair = |weight| f64::from(weight) / nodes.weight() as f64;
        let nodes = nodes.iter().map(|node| (node.id, (0.0, fair(node.weight))));
        // The layout can contain nodes that are not in `nodes`. The diagram shows them, too.
        let mut shares: BTreeMap<_, (f64, f64)> = nodes.collect();
        let (mut all, mut copies) = (0.0, 0);
        for (range, replicas) in circle::ranges(layout) {
            copies = copies.max(replicas.len());
            for node in replicas {
                shares.entry(node).or_default().0 += range.share();
                all += range.share();
            }
        }
        let mut copies_of = circle::copies(layout);
        let share = |(id, (real, fair))| Share {
            entry: Entry::Node(id),
            // An empty layout has no copies.
            real: if all > 0.0 { real / all } else { 0.0 },
            fair,
            copies: copies_of.remove(&id).unwrap_or_default(),
        };
        let mut shares: Vec<Share> = shares.into_iter().map(share).collect();
        let nodes = shares.len();
        let others = others(nodes, NAMED);
        if others > 0 {
            shares.sort_by(|one, other| other.fullness().total_cmp(&one.fullness()));
            let middle = NAMED / 2..NAMED / 2 + others;
            let mean = Share::mean(shares.drain(middle));
            shares.insert(NAMED / 2, mean);
        }
        Self {
            nodes,
            copies,
            shares,
            ticks: circle::ticks(layout),
        }
    }

    /// Returns the share of the fullest node divided by its fair share. Nodes without a fair share
    /// are ignored.
    fn fullest(&self) -> f64 {
        let should_have = self.shares.iter().filter(|share| share.fair > 0.0);
        should_have.map(Share::fullness).fold(0.0, f64::max)
    }

    fn headline(&self) -> String {
        format!(
            "nodes: {}, copies: {}, the fullest has {:.2} times its fair share",
            self.nodes,
            self.copies,
            self.fullest()
        )
    }

    /// Returns the share of the longest bar.
    fn most(&self) -> f64 {
        let both = |share: &Share| f64::max(share.real, share.fair);
        self.shares.iter().map(both).fold(0.0, f64::max)
    }

    fn width(&self, names: &Names) -> usize {
        names.width(self.shares.iter().map(|share| &share.entry))
    }

    /// Writes the text. A bar is solid up to the smaller of the real and the fair share.
    pub(super) fn print(&self, names: &Names, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (width, most) = (self.width(names), self.most());
        write!(f, "{}\n{:width$}     share      fair", self.headline(), "")?;
        for share in &self.shares {
            let name = names.of(share.entry);
            let [real, fair] = [share.real, share.fair].map(|share| percent(share, most));
            write!(f, "\n{name:width$}  {real:>8}  {fair:>8}  ")?;
            let [real, fair] = [share.real, share.fair].map(|share| blocks(share, most));
            let rest = if real > fair { "▓" } else { "░" };
            f.write_str(&"█".repeat(real.min(fair)))?;
            f.write_str(&rest.repeat(real.abs_diff(fair)))?;
        }
        Ok(())
    }

    /// Draws the circle around the origin, and the list on its right.
    pub(super) fn draw(&self, names: &Names, f: &mut String) -> fmt::Result {
        let list = List::new(self.width(names), self.most());
        let top = LINE * self.shares.len() as f64 / -2.0;
        let height = f64::max(circle::EDGE, LINE - top);
        let origin = [circle::EDGE, height];
        svg::open(f, &self.headline(), origin, circle::EDGE + list.end)?;

        svg::text(f, "middle", [0.0, -28.0], "the fullest has")?;
        svg::text(f, "large", [0.0, 0.0], &format!("{:.2} ×", self.fullest()))?;
        svg::text(f, "middle", [0.0, 28.0], "its fair share")?;
        circle::draw_ticks(f, &self.ticks)?;

        svg::text(f, "end", [list.real, top], "share")?;
        svg::text(f, "end", [list.fair, top], "fair")?;
        f.write_str("\n")?;
        for (index, share) in self.shares.iter().enumerate() {
            let name = names.of(share.entry);
            let colour = svg::colour(share.entry, index);
            let y = top + LINE * (index + 1) as f64;
            svg::part(f, colour, &name, |f| {
                circle::draw_copies(f, &share.copies, self.copies)?;
                list.draw(f, y, colour, &name, share)
            })?;
        }
        svg::close(f)
    }
}

/// The columns of the list: the left edge of names and bars, and the right edge of numbers.
struct List {
    name: f64,
    real: f64,
    fair: f64,
    bar: f64,
    end: f64,
    /// The share of the longest bar.
    most: f64,
}

impl List {
    const BAR: f64 = 220.0;

    fn new(letters: usize, most: f64) -> Self {
        let name = circle::EDGE + 20.0;
        let real = name + LETTER * letters as f64 + 70.0;
        let fair = real + 70.0;
        let bar = fair + 20.0;
        Self {
            name,
            real,
            fair,
            bar,
            end: bar + Self::BAR + 20.0,
            most,
        }
    }

    fn draw(&self, f: &mut String, y: f64, colour: &str, name: &str, share: &Share) -> fmt::Result {
        let [real, fair] = [share.real, share.fair].map(|share| percent(share, self.most));
        svg::text(f, "start", [self.name, y], name)?;
        svg::text(f, "end", [self.real, y], &real)?;
        svg::text(f, "end", [self.fair, y], &fair)?;
        let [real, fair] = [share.real, share.fair].map(|share| share / self.most * Self::BAR);
        svg::bar(f, colour, [self.bar, y - 6.0], [real, 12.0])?;
        svg::mark(f, [self.bar + fair, y])
    }
}

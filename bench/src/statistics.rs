//! Medians, ranges, and the ratios to peers.

use crate::Metric;
use crate::data::{Row, Table};

/// Returns the value that `percent` of the values are below, interpolated, or NaN if there are none.
pub fn percentile(values: impl IntoIterator<Item = f64>, percent: usize) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let Some(last) = values.len().checked_sub(1) else {
        return f64::NAN;
    };

    let rank = last * percent;
    let (below, above) = (values[rank / 100], values[rank.div_ceil(100)]);
    below + (above - below) * (rank % 100) as f64 / 100.0
}

/// Returns the items without repetitions, in their order.
pub(crate) fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for item in items {
        if !seen.contains(&item) {
            seen.push(item);
        }
    }
    seen
}

/// The median and the range of several passes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spread {
    pub low: f64,
    pub median: f64,
    pub high: f64,
}

impl Spread {
    fn of(values: &[f64]) -> Option<Self> {
        let [low, median, high] = [0, 50, 100].map(|at| percentile(values.iter().copied(), at));
        (!values.is_empty()).then_some(Self { low, median, high })
    }
}

impl Row {
    fn values(&self, metric: &Metric) -> &[f64] {
        let figure = self.figures.iter().find(|(known, _)| known == metric);
        figure.map_or(&[], |(_, values)| values)
    }

    pub(crate) fn spread(&self, metric: &Metric) -> Option<Spread> {
        Spread::of(self.values(metric))
    }
}

impl Table {
    pub(crate) fn metrics(&self) -> Vec<&Metric> {
        let figures = self.rows.iter().flat_map(|row| &row.figures);
        distinct(figures.map(|(metric, _)| metric))
    }

    /// Returns the families of the peers.
    pub(crate) fn peers(&self) -> Vec<&str> {
        let peers = self.rows.iter().filter(|row| !row.subject.is_ours);
        distinct(peers.map(|row| &*row.subject.family))
    }

    /// Returns how many times better a row of ours is than the best setting of `peer`, pass by pass.
    pub(crate) fn ratio(&self, ours: &Row, peer: &str) -> Option<Spread> {
        let (metric, values) = ours.figures.first().filter(|_| ours.subject.is_ours)?;
        let against = |theirs: &Row| {
            let pairs = values.iter().zip(theirs.values(metric));
            let ratios = pairs.map(|(ours, theirs)| match metric.more_is_better {
                true => ours / theirs,
                false => theirs / ours,
            });
            // A zero on either side gives no ratio.
            Spread::of(&Vec::from_iter(ratios.filter(|ratio| ratio.is_normal())))
        };

        let rivals = self
            .rows
            .iter()
            .filter(|row| row.case == ours.case && !row.subject.is_ours);
        let settings = rivals.filter(|row| row.subject.family == peer);
        settings
            .filter_map(against)
            .min_by(|one, other| one.median.total_cmp(&other.median))
    }
}

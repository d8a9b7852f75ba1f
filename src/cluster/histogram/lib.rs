//! The histogram for openraft's statistics, with one bucket for each power of two.
//!
//! It replaces the published crate `base2histogram`, which keeps 26 MB of lookup tables in every node. openraft records
//! its statistics even if nothing reads them, so this crate has the part of that interface which openraft uses.

use std::fmt;
use std::marker::PhantomData;

/// Counts values by their number of bits. The type parameter exists only because openraft names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: [u64; 65],
    tag: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Histogram<T> {
        Histogram { counts: [0; 65], tag: PhantomData }
    }
}

impl<T> Histogram<T> {
    /// An empty histogram.
    #[must_use]
    pub fn new() -> Histogram<T> {
        Histogram::default()
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value several times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += count;
    }

    /// The usual percentiles.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        let samples: u64 = self.counts.iter().sum();
        let [p0_1, p1, p5, p10, p50, p90, p99, p99_9] = [1, 10, 50, 100, 500, 900, 990, 999]
            .map(|per_mille| self.value_of_rank(samples.saturating_mul(per_mille).div_ceil(1000)));
        PercentileStats { samples, p0_1, p1, p5, p10, p50, p90, p99, p99_9 }
    }

    fn value_of_rank(&self, rank: u64) -> u64 {
        let mut seen = 0;
        let bits = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        bits.and_then(|bits| bits.checked_sub(1)).map_or(0, |exponent| 1 << exponent)
    }
}

/// The number of samples, and their percentiles, each rounded down to a power of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each field is the percentile that it names")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Several named histograms, for display.
#[derive(Debug, Default)]
pub struct AsciiChart(Vec<String>);

impl AsciiChart {
    /// A chart without histograms.
    #[must_use]
    pub fn new() -> AsciiChart {
        AsciiChart::default()
    }

    /// Adds a line for a histogram.
    #[must_use]
    pub fn add(mut self, name: &str, histogram: Histogram) -> AsciiChart {
        self.0.push(format!("{name}: {}", histogram.percentile_stats()));
        self
    }

    /// The lines of all histograms.
    #[must_use]
    pub fn detailed(&self) -> String {
        self.0.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_rounded_down_to_powers_of_two() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        (0..99).chain([u64::MAX]).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!([stats.samples, stats.p1, stats.p50, stats.p99, stats.p99_9], [100, 0, 32, 64, 1 << 63]);
    }
}

//! Computes the rates and samples of statistics from their histories, and runs the task that takes the samples.

use crate::answers::Fault;
use crate::model::statistics::{LazyDetails, MessageStats, QueueTotals, Sample};
use fairlead_engine::report::Reports;
use fairlead_engine::samples::{History, Samples};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

/// The maximum number of samples in a response. They take about 20 MB.
const MAX_SAMPLES: usize = 500_000;

/// Takes samples for as long as the broker and the current runtime exist.
pub(crate) fn start_sampling(source: &Arc<Reports>) -> Arc<Samples> {
    let samples = Arc::new(Samples::default());
    let (source, taken) = (Arc::downgrade(source), Arc::clone(&samples));
    let rounds = async move {
        while let Some(source) = source.upgrade() {
            let taken = Arc::clone(&taken);
            // A round over very many queues would hold up the connections of this thread.
            let Ok(rest) = spawn_blocking(move || source.sample(&taken)).await else { return };
            tokio::time::sleep(rest).await;
        }
    };
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(rounds);
    }
    samples
}

/// The kinds of figures. A request asks for the samples of each kind separately.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Lengths,
    Messages,
    Data,
    Node,
}

/// For each [`Kind`], how many seconds of samples are wanted, and how many seconds apart.
pub(crate) type Ranges = [Option<(u64, u64)>; 4];

/// The samples that a request asks for, and the number that its response contains so far.
pub(crate) struct Sampling {
    ranges: Ranges,
    count: Rc<Cell<usize>>,
}

impl Sampling {
    pub(crate) fn new(ranges: Ranges) -> Sampling {
        Sampling { ranges, count: Rc::default() }
    }

    /// Fails once the response contains too many samples.
    pub(crate) fn check_limit(&self) -> Result<(), Fault> {
        if self.count.get() > MAX_SAMPLES {
            return Err(Fault::Address(format!(
                "the response would have more than {MAX_SAMPLES} samples: use pagination, select fewer \
                 columns or request a shorter history"
            )));
        }
        Ok(())
    }
}

/// The current values of `N` statistics, with their history.
pub(crate) struct Figures<'a, const N: usize> {
    sampling: &'a Sampling,
    now: [u64; N],
    rates: [f64; N],
    histories: &'a [History<N>],
}

impl<'a, const N: usize> Figures<'a, N> {
    pub(crate) fn new(sampling: &'a Sampling, now: [u64; N], history: &'a History<N>) -> Self {
        Figures { sampling, now, rates: history.rates(), histories: std::slice::from_ref(history) }
    }

    /// The sums of the newest values of several histories.
    pub(crate) fn sum_of(sampling: &'a Sampling, histories: &'a [History<N>]) -> Self {
        let (mut now, mut rates) = ([0; N], [0.0; N]);
        for history in histories {
            now.iter_mut().zip(history.newest()).for_each(|(sum, value)| *sum += value);
            rates.iter_mut().zip(history.rates()).for_each(|(sum, rate)| *sum += rate);
        }
        Figures { sampling, now, rates, histories }
    }

    /// Replaces the first two values by the current numbers of ready and unacknowledged messages.
    pub(crate) fn set_lengths(&mut self, ready: u64, unacknowledged: u64) {
        self.now[..2].copy_from_slice(&[ready, unacknowledged]);
    }

    /// The sum of the values at these indexes, and its rate and samples.
    pub(crate) fn get(&self, kind: Kind, indexes: &[usize]) -> (u64, LazyDetails) {
        let (mut value, mut rate) = (0, 0.0);
        for &index in indexes {
            value += self.now[index];
            rate += self.rates[index];
        }
        if matches!(kind, Kind::Messages) {
            // The counters of a queue start again when its leader changes or its owner node restarts.
            rate = f64::max(rate, 0.0);
        }
        let Some(range) = self.sampling.ranges[kind as usize] else {
            return (value, LazyDetails { rate, samples: None });
        };
        let (histories, indexes, count) =
            (self.histories.to_vec(), indexes.to_vec(), Rc::clone(&self.sampling.count));
        let read = move || {
            let samples = samples(&histories, &indexes, range, value);
            count.set(count.get() + samples.len());
            samples
        };
        (value, LazyDetails { rate, samples: Some(Box::new(read)) })
    }

    /// Like [`Figures::get`], for a pair of optional fields.
    pub(crate) fn optional(&self, kind: Kind, indexes: &[usize]) -> (Option<u64>, Option<LazyDetails>) {
        let (value, details) = self.get(kind, indexes);
        (Some(value), Some(details))
    }

    /// Interprets the first two values as the numbers of ready and unacknowledged messages.
    pub(crate) fn lengths(&self) -> QueueTotals {
        let (messages, messages_details) = self.get(Kind::Lengths, &[0, 1]);
        let (messages_ready, messages_ready_details) = self.get(Kind::Lengths, &[0]);
        let (messages_unacknowledged, messages_unacknowledged_details) = self.get(Kind::Lengths, &[1]);
        QueueTotals {
            messages,
            messages_details,
            messages_ready,
            messages_ready_details,
            messages_unacknowledged,
            messages_unacknowledged_details,
        }
    }
}

impl Figures<'_, 7> {
    /// The message counters of a queue or virtual host.
    pub(crate) fn message_stats(&self) -> MessageStats {
        let mut stats = MessageStats::default();
        (stats.publish, stats.publish_details) = self.optional(Kind::Messages, &[2]);
        (stats.deliver_get, stats.deliver_get_details) = self.optional(Kind::Messages, &[3]);
        (stats.deliver, stats.deliver_details) = self.optional(Kind::Messages, &[4]);
        (stats.ack, stats.ack_details) = self.optional(Kind::Messages, &[5]);
        (stats.redeliver, stats.redeliver_details) = self.optional(Kind::Messages, &[6]);
        stats
    }
}

/// The samples of a sum of statistics, newest first.
fn samples<const N: usize>(
    histories: &[History<N>],
    indexes: &[usize],
    (age, step): (u64, u64),
    current: u64,
) -> Vec<Sample> {
    let mut sums = BTreeMap::new();
    for (timestamp, values) in histories.iter().flat_map(|history| history.samples(age, step)) {
        *sums.entry(timestamp).or_default() += indexes.iter().map(|index| values[*index]).sum::<u64>();
    }
    // Clients read the first sample without a check, even if the object has not been sampled yet.
    if sums.is_empty() {
        sums.insert(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64, current);
    }
    sums.into_iter().rev().map(|(timestamp, sample)| Sample { sample, timestamp }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_serialised_samples_count_towards_the_limit() {
        let (sampling, history) = (Sampling::new([Some((60, 5)); 4]), History::default());
        sampling.count.set(MAX_SAMPLES);
        let (_, details) = Figures::new(&sampling, [7], &history).get(Kind::Data, &[0]);
        assert!(sampling.check_limit().is_ok());
        assert_eq!(serde_json::to_value(details).unwrap()["samples"][0]["sample"], 7);
        assert!(sampling.check_limit().unwrap_err().to_string().contains("use pagination"));
    }
}

//! Figures with their rates and samples: `"publish": 70, "publish_details": {"rate": 2.0}`.

use super::object::Object;
use fairlead_engine::report::Source;
use fairlead_engine::samples::{History, Samples};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

/// Has samples taken for as long as the broker and the present runtime exist.
pub(crate) fn start_sampling(source: &Arc<impl Source>) -> Arc<Samples> {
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

/// The names of a figure and its details.
pub(crate) struct Names {
    pub(crate) figure: &'static str,
    pub(crate) details: &'static str,
    /// The JSON before and after the figure, when its rate is 0.
    pub(crate) at_rest: [&'static str; 2],
}

/// The [`Names`] of a figure.
macro_rules! named {
    ($name:literal) => {
        &$crate::lists::rates::Names {
            figure: $name,
            details: concat!($name, "_details"),
            at_rest: [concat!('"', $name, "\":"), concat!(",\"", $name, r#"_details":{"rate":0.0}"#)],
        }
    };
}
pub(crate) use named;

#[derive(Serialize)]
struct Sample {
    sample: u64,
    timestamp: u64,
}

/// Some figures as they are now, with their history.
pub(crate) struct Figures<'a, const N: usize> {
    now: [u64; N],
    rates: [f64; N],
    histories: &'a [History<N>],
}

impl<'a, const N: usize> Figures<'a, N> {
    pub(crate) fn new(now: [u64; N], history: &'a History<N>) -> Self {
        Figures { now, rates: history.rates(), histories: std::slice::from_ref(history) }
    }

    /// The sums of the newest figures of several histories.
    pub(crate) fn sum_of(histories: &'a [History<N>]) -> Self {
        let (mut now, mut rates) = ([0; N], [0.0; N]);
        for history in histories {
            now.iter_mut().zip(history.newest()).for_each(|(sum, value)| *sum += value);
            rates.iter_mut().zip(history.rates()).for_each(|(sum, rate)| *sum += rate);
        }
        Figures { now, rates, histories }
    }

    /// Replaces the first two figures by the current numbers of ready and unacknowledged messages.
    pub(crate) fn set_lengths(&mut self, ready: u64, unacknowledged: u64) {
        self.now[..2].copy_from_slice(&[ready, unacknowledged]);
    }

    /// Writes the sum of the figures at these places, and its details.
    pub(crate) fn put(&self, object: &mut Object<'_>, kind: Kind, names: &Names, places: &[usize]) {
        let sum = |values: &[u64; N]| places.iter().map(|place| values[*place]).sum::<u64>();
        let rate: f64 = places.iter().map(|place| self.rates[*place]).sum();
        let range = object.output.ranges[kind as usize];
        // Nearly half of a queue's members are figures and their details, and in a long list most of them rest.
        if rate == 0.0 && range.is_none() && object.is_whole() {
            return object.put_between(names.at_rest, sum(&self.now));
        }
        object.put(names.figure, sum(&self.now));
        object.object(names.details, |details| {
            // A sum of fifths is not exact.
            details.put("rate", (rate * 1000.0).round() / 1000.0);
            if let Some((age, step)) = range {
                let mut sums = BTreeMap::new();
                for (timestamp, values) in
                    self.histories.iter().flat_map(|history| history.samples(age, step))
                {
                    *sums.entry(timestamp).or_default() += sum(&values);
                }
                // Clients take the first sample without a check, also of an object that was not sampled yet.
                if sums.is_empty() {
                    sums.insert(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64, sum(&self.now));
                }
                let samples = sums.into_iter().rev().map(|(timestamp, sample)| Sample { sample, timestamp });
                put_samples(details, &samples.collect::<Vec<_>>());
            }
        });
    }

    /// Writes the first two figures as ready and unacknowledged messages.
    pub(crate) fn put_lengths(&self, object: &mut Object<'_>) {
        self.put(object, Kind::Lengths, named!("messages"), &[0, 1]);
        self.put(object, Kind::Lengths, named!("messages_ready"), &[0]);
        self.put(object, Kind::Lengths, named!("messages_unacknowledged"), &[1]);
    }
}

impl Figures<'_, 7> {
    /// Writes the counts of a queue or virtual host.
    pub(crate) fn put_counts(&self, object: &mut Object<'_>) {
        let names =
            [named!("publish"), named!("deliver_get"), named!("deliver"), named!("ack"), named!("redeliver")];
        for (names, place) in names.into_iter().zip(2..) {
            self.put(object, Kind::Messages, names, &[place]);
        }
    }
}

impl Figures<'_, 2> {
    /// Writes the bytes of a connection or virtual host.
    pub(crate) fn put_bytes(&self, object: &mut Object<'_>) {
        self.put(object, Kind::Data, named!("recv_oct"), &[0]);
        self.put(object, Kind::Data, named!("send_oct"), &[1]);
    }
}

fn put_samples(details: &mut Object<'_>, samples: &[Sample]) {
    details.output.samples += samples.len();
    details.put("samples", samples);
    if let [newest, .., oldest] = samples {
        let seconds = (newest.timestamp - oldest.timestamp) as f64 / 1000.0;
        details.put("avg_rate", (newest.sample as f64 - oldest.sample as f64) / seconds);
        details.put("avg", samples.iter().map(|one| one.sample as f64).sum::<f64>() / samples.len() as f64);
    }
}

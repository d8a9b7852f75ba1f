//! A time series of statistics, stored in a limited number of bytes.
//!
//! Time is counted in ticks of 5 s since 1970. A point is stored only for a tick at which a value changed,
//! and holds the values from that tick onwards. Points are stored newest first, as differences in a
//! variable-length encoding.

use fairlead_kernel::Time;

/// The length of a tick.
pub const TICK_SECONDS: u64 = 5;
/// Up to which age, in seconds, values are kept how many seconds apart. RabbitMQ's charts ask for these.
pub const RETENTION: [(u64, u64); 4] = [(600, 5), (3600, 60), (28_800, 600), (86_400, 1800)];
/// Memory grows in steps of this many bytes, so that most new points need no allocation.
const GROWTH: usize = 32;

/// One round of sampling.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    pub(crate) tick: u64,
    /// The tick of the round before. `None` in the first round of a process.
    pub(crate) previous: Option<u64>,
}

/// The tick that a time is in.
pub(crate) fn tick_of(time: Time) -> u64 {
    time.since(Time(0)).as_secs() / TICK_SECONDS
}

/// The values that `N` figures had over time.
#[derive(Clone, Debug, Default)]
pub struct History<const N: usize> {
    points: Vec<u8>,
    /// The ticks of the last round and of the one before. They are more than one apart after a standstill.
    last: u32,
    previous: u32,
}

type Point<const N: usize> = (u64, [u64; N]);

impl<const N: usize> History<N> {
    /// The figures at the last round.
    #[must_use]
    pub fn newest(&self) -> [u64; N] {
        self.points().next().map_or([0; N], |(_, values)| values)
    }

    /// By how much a second each figure has changed between the last two rounds.
    #[must_use]
    pub fn rates(&self) -> [f64; N] {
        let mut points = self.points();
        let changed = points.next().filter(|(tick, _)| *tick == self.last_tick());
        let Some(((_, new), (_, old))) = changed.zip(points.next()) else { return [0.0; N] };
        let seconds = u64::from(self.last - self.previous) * TICK_SECONDS;
        std::array::from_fn(|figure| new[figure].wrapping_sub(old[figure]) as i64 as f64 / seconds as f64)
    }

    /// The figures of the last `age` seconds, newest first, each with its time in milliseconds since 1970.
    /// They are `step` seconds apart, or more if that is how they were kept. Unknown ones are left out.
    #[must_use]
    pub fn samples(&self, age: u64, step: u64) -> Vec<(u64, [u64; N])> {
        let [.., oldest] = RETENTION;
        let (most, kept) = RETENTION.into_iter().find(|(most, _)| age <= *most).unwrap_or(oldest);
        let step = step.clamp(1, most).next_multiple_of(kept) / TICK_SECONDS;
        let newest = self.last_tick() / step * step;
        let mut points = self.points().peekable();
        let sample = |number: u64| {
            let tick = newest.checked_sub(number * step)?;
            while points.next_if(|(changed, _)| *changed > tick).is_some() {}
            let is_kept = tick.is_multiple_of(kept_apart(self.last_tick() - tick)?);
            points.peek().filter(|_| is_kept).map(|(_, values)| (tick * TICK_SECONDS * 1000, *values))
        };
        (0..=age.min(most) / TICK_SECONDS / step).map_while(sample).collect()
    }

    pub(crate) fn last_tick(&self) -> u64 {
        self.last.into()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.points.len()
    }

    /// Note the figures of this round, and forget the oldest points beyond `room` bytes. Returns the figures of
    /// the round before.
    pub(crate) fn record(&mut self, round: Round, values: [u64; N], room: usize) -> [u64; N] {
        let before = self.newest();
        (self.last, self.previous) = (round.tick as u32, round.previous.unwrap_or(round.tick) as u32);
        let is_new = self.points.is_empty();
        let changed = (is_new || values != before).then_some((round.tick, values));
        if changed.is_some() || self.points.len() > room {
            // What was not there in the round before has begun at 0.
            let beginning = round.previous.filter(|_| is_new).map(|tick| (tick, [0; N]));
            let points = encode(changed.into_iter().chain(beginning).chain(self.points()), round.tick, room);
            let capacity = points.len().next_multiple_of(GROWTH);
            self.points.clear();
            self.points.shrink_to(capacity + GROWTH);
            self.points.reserve_exact(capacity);
            self.points.extend(points);
        }
        before
    }

    fn points(&self) -> impl Iterator<Item = Point<N>> {
        let mut bytes = self.points.iter();
        let mut point = (0u64, [0u64; N]);
        std::iter::from_fn(move || {
            for number in std::iter::once(&mut point.0).chain(&mut point.1) {
                *number = number.wrapping_add(read_difference(&mut bytes)?);
            }
            Some(point)
        })
    }
}

/// How many ticks apart values of this age, in ticks, are kept. `None` if they are too old.
fn kept_apart(age: u64) -> Option<u64> {
    // One step more, because the newest sample of a chart may be almost a step old.
    let found = RETENTION.into_iter().find(|(most, step)| age * TICK_SECONDS <= most + step);
    found.map(|(_, step)| step / TICK_SECONDS)
}

/// Encode the points that are still needed at `now`. The first two are kept in any case: they give the rates.
fn encode<const N: usize>(points: impl Iterator<Item = Point<N>>, now: u64, room: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(room);
    let mut newer = (0u64, [0u64; N]);
    for (number, (tick, values)) in points.enumerate() {
        if number >= 2 {
            // A point holds until the newer one, and is needed if a kept tick lies between them.
            let Some(step) = kept_apart(now + 1 - newer.0) else { break };
            if tick.next_multiple_of(step) >= newer.0 {
                continue;
            }
        }
        let length = bytes.len();
        write_difference(&mut bytes, tick.wrapping_sub(newer.0));
        for (value, newer) in values.iter().zip(newer.1) {
            write_difference(&mut bytes, value.wrapping_sub(newer));
        }
        if number >= 2 && bytes.len() > room {
            bytes.truncate(length);
            break;
        }
        newer = (tick, values);
    }
    bytes
}

/// Write a wrapped difference as a zigzag varint, so that small ones of either sign take one byte.
fn write_difference(bytes: &mut Vec<u8>, difference: u64) {
    let mut rest = (difference << 1) ^ (difference >> 63).wrapping_neg();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

fn read_difference(bytes: &mut std::slice::Iter<'_, u8>) -> Option<u64> {
    let mut number = 0u64;
    for (place, byte) in bytes.enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * place);
        if *byte < 0x80 {
            return Some((number >> 1) ^ (number & 1).wrapping_neg());
        }
    }
    None
}

/// Ready and unacknowledged messages; then published, delivered, delivered to be acknowledged, acknowledged
/// and redelivered ones.
pub type QueueHistory = History<7>;

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 360_000_007;

    fn round(tick: u64) -> Round {
        Round { tick, previous: (tick > START).then(|| tick - 1) }
    }

    /// A count and a length that rest for a part of each hour.
    fn figures(tick: u64) -> [u64; 2] {
        let tick = tick - (tick % 700).saturating_sub(150);
        [tick * 1000, tick * 7919 % 1013]
    }

    #[test]
    fn every_sample_of_a_day_is_the_value_at_its_time() {
        let mut history = History::default();
        for tick in START..START + 19_000 {
            history.record(round(tick), figures(tick), 4096);
            if tick < START + 18_000 || tick % 7 != 0 {
                continue;
            }
            for (age, step) in RETENTION {
                assert_eq!(history.samples(age, step).len() as u64, age / step + 1, "{age} at {tick}");
            }
            for (age, step) in RETENTION.into_iter().chain([(600, 35), (601, 1), (u64::MAX, u64::MAX)]) {
                for (time, values) in history.samples(age, step) {
                    assert_eq!(values, figures(time / 5000), "{age} by {step} at {tick}");
                }
            }
        }
        assert!(history.bytes() < 1500, "{}", history.bytes());
    }

    #[test]
    fn little_room_shortens_the_history_also_while_nothing_changes() {
        let mut history = History::default();
        for tick in START..START + 100 {
            history.record(round(tick), [tick], 4096);
        }
        history.record(round(START + 100), [START + 99], 40);
        assert!(history.points.capacity() <= 40 + 2 * GROWTH);
        let samples = history.samples(600, 5);
        assert_eq!((samples.len(), samples[16]), (17, ((START + 84) * 5000, [START + 84])));
    }

    #[test]
    fn rates_are_those_between_the_last_two_rounds() {
        let mut history = History::default();
        for (tick, previous, values, rates) in [
            // What a start has found did not come in 5 s.
            (10, None, [500, u64::MAX], [0.0, 0.0]),
            (11, Some(10), [550, u64::MAX - 5], [10.0, -1.0]),
            (12, Some(11), [550, u64::MAX - 5], [0.0, 0.0]),
            (16, Some(12), [590, u64::MAX - 5], [2.0, 0.0]),
        ] {
            history.record(Round { tick, previous }, values, 0);
            assert_eq!((history.rates(), history.newest()), (rates, values), "at {tick}");
        }
        let mut new = History::default();
        new.record(Round { tick: 11, previous: Some(10) }, [15], 0);
        assert_eq!(new.rates(), [3.0]);
    }
}

//! The settings that hold back a queue's deliveries: a pause, a rate, and a limit on messages in progress.
//!
//! Like the settings for delays, the limits are stored only as policy keys, or as queue arguments with the prefix `x-`.

use crate::value::Value;

/// The policy key for [`DeliveryLimits::rate`].
pub const MAX_DELIVERY_RATE: &str = "max-delivery-rate";
/// The policy key for [`DeliveryLimits::max_unacked`].
pub const MAX_UNACKED: &str = "max-unacked";
/// The policy key for [`DeliveryLimits::max_unacked_per_key`].
pub const MAX_UNACKED_PER_KEY: &str = "max-unacked-per-key";

/// The largest burst. With the lowest rate, the time to refill it still fits into 64 bits of nanoseconds.
pub const LARGEST_BURST: u32 = 1_000_000;

const MILLION: u64 = 1_000_000;

/// A number of deliveries per second, kept in millionths so that it compares exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rate(pub(crate) u64);

impl Rate {
    /// The valid values, for error messages.
    pub const EXPECTED: &str = "a number of deliveries per second from 0.0001 to 1000000";

    /// Reads a valid rate. It may be a string, because some clients cannot send fractions in any other way.
    #[must_use]
    pub fn of(value: &Value) -> Option<Rate> {
        let millionths = (value.as_number()? * MILLION as f64).round();
        (100.0..=1e12).contains(&millionths).then_some(Rate(millionths as u64))
    }

    /// The rate as a number.
    #[must_use]
    pub fn per_second(self) -> f64 {
        self.0 as f64 / MILLION as f64
    }

    /// The whole deliveries that the rate allows in a minute.
    #[must_use]
    pub fn per_minute(self) -> u64 {
        self.0 * 60 / MILLION
    }

    /// The time between two deliveries in nanoseconds, rounded up so that the rate is never exceeded.
    pub(crate) fn interval(self) -> u64 {
        (1_000_000_000 * MILLION).div_ceil(self.0)
    }
}

/// What limits the deliveries of a queue, for all its consumers together. `None` is not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeliveryLimits {
    /// Whether an operator has paused the queue.
    pub is_paused: bool,
    /// The highest average rate.
    pub rate: Option<Rate>,
    /// How many deliveries may follow each other at once after an idle time. It has no effect without a rate.
    pub burst: Option<u64>,
    /// The most messages that are delivered and not settled.
    pub max_unacked: Option<u64>,
    /// The same for each key of a fair queue. It has no effect on other queues.
    pub max_unacked_per_key: Option<u64>,
}

impl DeliveryLimits {
    /// The burst in force, if there is a rate. The default is a tenth of a second's deliveries, and at least one.
    #[must_use]
    pub fn effective_burst(&self) -> Option<u64> {
        self.rate.map(|rate| self.burst.unwrap_or((rate.0 / (10 * MILLION)).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_may_be_any_kind_of_number_or_a_string() {
        let decimal = Value::Decimal { scale: 1, mantissa: 25 };
        for value in [Value::Float32(2.5), Value::Float64(2.5), decimal, Value::Text(" 2.5".into())] {
            assert_eq!(Rate::of(&value).map(Rate::per_second), Some(2.5), "{value:?}");
        }
        assert_eq!(Rate::of(&Value::Int64(3)).map(Rate::interval), Some(333_333_334));
    }

    #[test]
    fn a_rate_outside_the_range_is_invalid() {
        let numbers = [0.0, -1.0, 0.000_09, 1_000_001.0, f64::NAN, f64::INFINITY].map(Value::Float64);
        for value in
            numbers.into_iter().chain([Value::Text("10/s".into()), Value::Boolean(true), Value::Void])
        {
            assert_eq!(Rate::of(&value), None, "{value:?}");
        }
    }
}

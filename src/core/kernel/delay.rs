//! How clients ask for delayed delivery: message headers, and the retry settings of a queue.

pub use crate::exchange_kind::DELAYED_TYPE;

use crate::delivery::Outcome;
use crate::ids::Time;
use crate::settings::EXPIRY_MAX;
use crate::value::Value;

/// The header with the earliest time of delivery, in milliseconds since 1970 or as a timestamp.
pub const DELIVERY_TIME: &str = "x-opt-delivery-time";
/// The header with the delay before delivery, in milliseconds.
pub const DELIVERY_DELAY: &str = "x-opt-delivery-delay";

/// The header with the milliseconds for which a delayed exchange holds a message.
pub const EXCHANGE_DELAY: &str = "x-delay";

/// The longest delay in milliseconds, which is ten years.
const MAX_DELAY: u64 = EXPIRY_MAX.unsigned_abs();

/// Why a delay header is invalid. Each variant has the name of the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDelay {
    /// The value has an unsuitable type.
    #[error("invalid header '{0}': expected an integer number of milliseconds")]
    Type(&'static str),
    /// The value is not a number.
    #[error("invalid header '{0}': expected a number of milliseconds")]
    NotANumber(&'static str),
    /// The time is too far in the future.
    #[error("invalid header '{0}': expected a time at most ten years ahead")]
    TooFar(&'static str),
}

/// The due time that a message's headers ask for. `None` if they ask for none, or for one that has passed.
///
/// # Errors
/// The header that applies is invalid.
pub fn due_time(header: impl Fn(&str) -> Option<Value>, now: Time) -> Result<Option<Time>, InvalidDelay> {
    let (name, value, start) = match (header(DELIVERY_TIME), header(DELIVERY_DELAY)) {
        (Some(time), _) => (DELIVERY_TIME, time, Time(0)),
        (None, Some(delay)) => (DELIVERY_DELAY, delay, now),
        (None, None) => return Ok(None),
    };
    let milliseconds = match value {
        Value::Timestamp(seconds) if name == DELIVERY_TIME => seconds.saturating_mul(1000),
        Value::UInt64(milliseconds) => milliseconds,
        _ => value.as_integer().ok_or(InvalidDelay::Type(name))?.max(0).unsigned_abs(),
    };
    let due = start.after_milliseconds(milliseconds);
    if due > now.after_milliseconds(MAX_DELAY) {
        return Err(InvalidDelay::TooFar(name));
    }
    Ok((due > now).then_some(due))
}

/// The milliseconds that the header [`EXCHANGE_DELAY`] asks for. `None` if it is absent, zero or negative.
///
/// # Errors
/// The header is not a number, or asks for more than ten years.
pub fn exchange_delay(header: Option<Value>) -> Result<Option<u64>, InvalidDelay> {
    let milliseconds = match header {
        None | Some(Value::Void) => return Ok(None),
        Some(value) => value.as_number(),
    };
    match milliseconds.filter(|number| !number.is_nan()).ok_or(InvalidDelay::NotANumber(EXCHANGE_DELAY))? {
        number if number > MAX_DELAY as f64 => Err(InvalidDelay::TooFar(EXCHANGE_DELAY)),
        number => Ok((number > 0.0).then(|| number.ceil() as u64)),
    }
}

/// Which deliveries wait before the next attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum RetryType {
    /// Every failed or requeued delivery waits.
    #[default]
    All,
    /// Every failed delivery waits, except after [`Outcome::Nacked`].
    Failed,
    /// A delivery waits only after [`Outcome::Nacked`] and [`Outcome::Requeued`].
    Returned,
    /// No delivery waits.
    Disabled,
}

/// A queue's settings for delayed messages and retries. `None` is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DelaySettings {
    /// The number of delayed messages at which the queue refuses delayed publishes.
    pub max_delayed: Option<u64>,
    /// The delay after the first failure, in milliseconds. Retries are not delayed without it.
    pub retry_min: Option<u64>,
    /// The longest delay of a retry, in milliseconds.
    pub retry_max: Option<u64>,
    /// The factor by which the delay grows with each failure. Without it, the delay grows linearly.
    pub retry_multiplier: Option<u64>,
    /// The largest random reduction of a delay, in percent.
    pub retry_jitter: Option<u64>,
    /// Which deliveries wait.
    pub retry_type: Option<RetryType>,
    /// Whether [`Outcome::Requeued`] is a failed delivery, like [`Outcome::Nacked`].
    pub counts_releases: Option<bool>,
}

impl DelaySettings {
    /// How many milliseconds a message waits after that many failures, of which the last had this outcome.
    /// `None` if it does not wait.
    pub(crate) fn retry_delay(&self, outcome: Outcome, failures: u32, random: u64) -> Option<u64> {
        let is_returned = matches!(outcome, Outcome::Nacked | Outcome::Requeued);
        let applies = match self.retry_type.unwrap_or_default() {
            RetryType::All => true,
            RetryType::Failed => !is_returned,
            RetryType::Returned => is_returned,
            RetryType::Disabled => false,
        };
        let min = self.retry_min.filter(|min| applies && *min > 0)?;
        let factor = match self.retry_multiplier {
            Some(multiplier) => multiplier.max(1).saturating_pow(failures.saturating_sub(1)),
            None => failures.into(),
        };
        let delay = min.saturating_mul(factor).min(self.retry_max.unwrap_or(MAX_DELAY)).min(MAX_DELAY);
        let spread = delay * self.retry_jitter.unwrap_or(0).min(100) / 100;
        Some(delay - random % (spread + 1))
    }
}

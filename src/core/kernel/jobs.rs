//! A queue's settings for background jobs: deduplication, fairness, limits on delivery, pausing and timeouts.
//!
//! Like the settings for delays, they are stored only as policy keys, or as queue arguments with the prefix `x-`.

use crate::settings::QueueSettings;
use crate::value::Value;

/// The policy key for [`JobSettings::window`].
pub const DEDUPLICATION_WINDOW: &str = "deduplication-window";
/// The policy key for [`JobSettings::deduplicates`].
pub const MESSAGE_DEDUPLICATION: &str = "message-deduplication";
/// The policy key for [`JobSettings::cache_ttl`].
pub const CACHE_TTL: &str = "cache-ttl";
/// The policy key for [`JobSettings::cache_size`].
pub const CACHE_SIZE: &str = "cache-size";
/// The policy key for [`JobSettings::id_header`].
pub const DEDUPLICATION_HEADER: &str = "deduplication-header";
/// The policy key for [`JobSettings::max_ids`].
pub const MAX_DEDUPLICATION_IDS: &str = "max-deduplication-ids";
/// The policy key for [`JobSettings::max_unacked_per_key`].
pub const MAX_UNACKED_PER_KEY: &str = "max-unacked-per-key";
/// The policy key for [`JobSettings::delivery_interval`], in deliveries per second.
pub const MAX_DELIVERY_RATE: &str = "max-delivery-rate";
/// The policy key for [`JobSettings::delivery_burst`].
pub const MAX_DELIVERY_BURST: &str = "max-delivery-burst";
/// The policy key for [`JobSettings::max_unacked`].
pub const MAX_UNACKED: &str = "max-unacked";
/// The policy key for [`JobSettings::timeout_action`].
pub const TIMEOUT_ACTION: &str = "consumer-timeout-action";
/// The values of [`TIMEOUT_ACTION`], in the order of [`TimeoutAction::ALL`].
pub const TIMEOUT_ACTIONS: [&str; 3] = ["close", "cancel", "requeue"];
/// All policy keys of [`JobSettings`].
pub const JOB_KEYS: [&str; 11] = [
    DEDUPLICATION_WINDOW,
    MESSAGE_DEDUPLICATION,
    CACHE_TTL,
    CACHE_SIZE,
    DEDUPLICATION_HEADER,
    MAX_DEDUPLICATION_IDS,
    MAX_UNACKED_PER_KEY,
    MAX_DELIVERY_RATE,
    MAX_DELIVERY_BURST,
    MAX_UNACKED,
    TIMEOUT_ACTION,
];

/// The argument that names the header of a fair queue's keys. Every replica needs it, so it has no policy key.
pub const FAIR_KEY_ARGUMENT: &str = "x-fair-key";
/// The argument that limits the number of a fair queue's keys. It has no policy key either.
pub const MAX_FAIR_KEYS_ARGUMENT: &str = "x-max-fair-keys";

/// The longest deduplication window in milliseconds, which is seven days.
pub const LONGEST_WINDOW: u64 = 7 * 24 * 3_600_000;
/// The highest value of [`MAX_DEDUPLICATION_IDS`], [`CACHE_SIZE`] and [`MAX_FAIR_KEYS_ARGUMENT`].
pub const MOST_IDS: u64 = 10_000_000;
/// The valid values of [`MAX_DELIVERY_RATE`].
pub const DELIVERY_RATES: std::ops::RangeInclusive<f64> = 0.000_001..=1_000_000.0;
const DEFAULT_FAIR_KEYS: u64 = 100_000;

/// What happens when a delivery is not acknowledged in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TimeoutAction {
    /// The consumer's session ends.
    #[default]
    Close,
    /// The consumer is cancelled, and its messages are requeued.
    Cancel,
    /// The late message is requeued as a failed delivery.
    Requeue,
}

impl TimeoutAction {
    /// Every action.
    pub const ALL: [TimeoutAction; 3] = [TimeoutAction::Close, TimeoutAction::Cancel, TimeoutAction::Requeue];
}

/// The settings that can change while the queue exists. `None` is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct JobSettings {
    /// For how many milliseconds an id is remembered.
    pub window: Option<u64>,
    /// Whether an id is remembered while its message is in the queue, or as the two cache settings say.
    pub deduplicates: Option<bool>,
    /// With `deduplicates`, for how many milliseconds an id is remembered.
    pub cache_ttl: Option<u64>,
    /// With `deduplicates`, how many of the latest ids are remembered.
    pub cache_size: Option<u64>,
    /// The header that holds the id.
    pub id_header: Option<String>,
    /// The number of ids beyond which the oldest are forgotten early.
    pub max_ids: Option<u64>,
    /// The most unacknowledged messages of one key in a fair queue.
    pub max_unacked_per_key: Option<u64>,
    /// The average time between two deliveries, in nanoseconds.
    pub delivery_interval: Option<u64>,
    /// The size of the token bucket for deliveries.
    pub delivery_burst: Option<u64>,
    /// The most unacknowledged messages of all consumers together.
    pub max_unacked: Option<u64>,
    /// The response to an acknowledgement timeout.
    pub timeout_action: Option<TimeoutAction>,
    /// Whether an operator has paused the deliveries.
    pub is_paused: bool,
    /// An operator policy's length limit, which not even a fair queue exceeds.
    pub hard_max_messages: Option<u64>,
    /// The same in bytes.
    pub hard_max_bytes: Option<u64>,
}

/// A positive whole number. Some clients can give numbers only as strings.
fn count_of(value: &Value) -> Option<u64> {
    let parsed = || text_of(value)?.trim().parse().ok();
    value.as_integer().and_then(|number| u64::try_from(number).ok()).or_else(parsed).filter(|it| *it > 0)
}

fn text_of(value: &Value) -> Option<&str> {
    str::from_utf8(value.as_bytes()?).ok().filter(|text| !text.is_empty())
}

fn flag_of(value: &Value) -> Option<bool> {
    match value {
        Value::Boolean(flag) => Some(*flag),
        _ => value.as_integer().map(|it| it != 0).or_else(|| text_of(value)?.to_lowercase().parse().ok()),
    }
}

/// The value as a delivery rate, if it is a number within [`DELIVERY_RATES`] or a string with such a number.
#[must_use]
pub fn delivery_rate(value: &Value) -> Option<f64> {
    let rate = match *value {
        Value::Float32(rate) => rate.into(),
        Value::Float64(rate) => rate,
        Value::Decimal { scale, mantissa } => f64::from(mantissa) / 10_f64.powi(scale.into()),
        Value::Text(_) | Value::Bytes(_) => text_of(value)?.trim().parse().ok()?,
        _ => value.as_integer()? as f64,
    };
    DELIVERY_RATES.contains(&rate).then_some(rate)
}

impl JobSettings {
    /// Adds a policy key. Of two limits the stricter one applies, and of two other values the first one.
    pub(crate) fn add_key(&mut self, key: &str, value: &Value) {
        let at_most = |most: u64| count_of(value).map(|count| count.min(most));
        let lower =
            |limit: &mut Option<u64>, most: u64| *limit = (*limit).into_iter().chain(at_most(most)).min();
        match key {
            DEDUPLICATION_WINDOW => self.window = self.window.or(at_most(LONGEST_WINDOW)),
            MESSAGE_DEDUPLICATION => self.deduplicates = self.deduplicates.or(flag_of(value)),
            CACHE_TTL => self.cache_ttl = self.cache_ttl.or(at_most(LONGEST_WINDOW)),
            CACHE_SIZE => self.cache_size = self.cache_size.or(at_most(MOST_IDS)),
            DEDUPLICATION_HEADER if self.id_header.is_none() => {
                self.id_header = text_of(value).map(Into::into)
            }
            MAX_DEDUPLICATION_IDS => lower(&mut self.max_ids, MOST_IDS),
            MAX_UNACKED_PER_KEY => lower(&mut self.max_unacked_per_key, u64::MAX),
            MAX_DELIVERY_BURST => lower(&mut self.delivery_burst, u64::MAX),
            MAX_UNACKED => lower(&mut self.max_unacked, u64::MAX),
            MAX_DELIVERY_RATE => {
                let interval = delivery_rate(value).map(|rate| (1e9 / rate).round() as u64);
                self.delivery_interval = self.delivery_interval.max(interval);
            }
            TIMEOUT_ACTION => {
                let index = TIMEOUT_ACTIONS.iter().position(|word| text_of(value) == Some(word));
                self.timeout_action = self.timeout_action.or(index.map(|index| TimeoutAction::ALL[index]));
            }
            _ => {}
        }
    }
}

/// The settings of a fair queue, which never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fairness<'a> {
    /// The header that holds a message's key.
    pub header: &'a str,
    /// The number of keys beyond which further keys share one.
    pub max_keys: u64,
}

impl Fairness<'_> {
    /// `None` if the queue is not fair. An earlier release may have stored the argument beside another order.
    #[must_use]
    pub fn of(settings: &QueueSettings) -> Option<Fairness<'_>> {
        let argument = |name: &str| settings.arguments.iter().find(|it| it.name == name).map(|it| &it.value);
        let header = text_of(argument(FAIR_KEY_ARGUMENT)?)?;
        let max_keys = argument(MAX_FAIR_KEYS_ARGUMENT).and_then(count_of).unwrap_or(DEFAULT_FAIR_KEYS);
        (settings.order == crate::settings::Order::Fifo && settings.group_header.is_none())
            .then_some(Fairness { header, max_keys })
    }
}

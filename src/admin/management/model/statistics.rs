//! Counters with their rates and samples, as in `"publish": 70, "publish_details": {"rate": 2.0}`.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};
use std::borrow::Cow;

/// The rate of a statistic, and its samples if the request asked for them.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Details {
    /// The change per second over the last 5 s.
    rate: f64,
    /// The newest sample comes first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) samples: Option<Vec<Sample>>,
    /// The change per second between the oldest and the newest sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) avg_rate: Option<f64>,
    /// The mean of the samples.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) avg: Option<f64>,
}

/// The value of a statistic at one time.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Sample {
    pub(crate) sample: u64,
    /// Milliseconds since 1970.
    pub(crate) timestamp: u64,
}

/// Becomes [`Details`] when it is serialised, so that samples are only decoded for the selected columns.
pub(crate) struct LazyDetails {
    pub(crate) rate: f64,
    pub(crate) samples: Option<Box<dyn Fn() -> Vec<Sample>>>,
}

impl Serialize for LazyDetails {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A sum of fifths is not exact.
        let rate = (self.rate * 1000.0).round() / 1000.0;
        let mut details =
            Details { rate, samples: self.samples.as_ref().map(|read| read()), avg_rate: None, avg: None };
        if let Some(samples @ [newest, .., oldest]) = details.samples.as_deref() {
            let seconds = (newest.timestamp - oldest.timestamp) as f64 / 1000.0;
            details.avg_rate = Some((newest.sample as f64 - oldest.sample as f64) / seconds);
            details.avg =
                Some(samples.iter().map(|one| one.sample as f64).sum::<f64>() / samples.len() as f64);
        }
        details.serialize(serializer)
    }
}

impl JsonSchema for LazyDetails {
    fn schema_name() -> Cow<'static, str> {
        Details::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Details::json_schema(generator)
    }
}

/// The number of messages in all queues.
#[derive(Serialize, JsonSchema)]
pub(crate) struct QueueTotals {
    pub(crate) messages: u64,
    pub(crate) messages_details: LazyDetails,
    pub(crate) messages_ready: u64,
    pub(crate) messages_ready_details: LazyDetails,
    pub(crate) messages_unacknowledged: u64,
    pub(crate) messages_unacknowledged_details: LazyDetails,
}

/// Message counters since startup. Each kind of object has a subset of them.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct MessageStats {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publish: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publish_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publish_in: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publish_in_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publish_out: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) publish_out_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) confirm: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) confirm_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) return_unroutable: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) return_unroutable_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) drop_unroutable: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) drop_unroutable_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliver: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliver_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliver_no_ack: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliver_no_ack_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) get: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) get_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) get_empty: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) get_empty_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliver_get: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deliver_get_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) redeliver: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) redeliver_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ack: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ack_details: Option<LazyDetails>,
    /// Messages that a queue limit rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refused: Option<u64>,
    /// Messages whose time to live ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expired: Option<u64>,
    /// Messages that were dropped to make room for newer ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) displaced: Option<u64>,
    /// Messages that reached the delivery limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exhausted: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dead_lettered: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) duplicates: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) suspected_retries: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timed_out: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ack_ignored: Option<u64>,
}

/// The objects that were created and deleted since startup. Empty unless the user can see all virtual hosts.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Churn {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connection_created: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connection_created_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connection_closed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connection_closed_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) channel_created: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) channel_created_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) channel_closed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) channel_closed_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) queue_created: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) queue_created_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) queue_deleted: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) queue_deleted_details: Option<LazyDetails>,
}

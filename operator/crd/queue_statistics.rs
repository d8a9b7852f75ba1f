//! The statistics in the status of a Queue, and how often they are written.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The least time between two writes for a large change.
const LARGE_CHANGE_AFTER: SignedDuration = SignedDuration::from_mins(1);
/// The least time between two writes for any other change.
const SMALL_CHANGE_AFTER: SignedDuration = SignedDuration::from_mins(10);

/// A sample of a queue's statistics.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueStatistics {
    /// The number of ready and unacknowledged messages.
    pub messages: i64,
    /// The number of consumers.
    pub consumers: i64,
    /// The replicas that are online and all replicas, as in `2/3`. A queue that is not replicated has `1/1`.
    pub replicas: String,
    /// When the sample was taken.
    pub sampled_at: Time,
}

impl QueueStatistics {
    /// Whether this sample is worth a write to the API server, which stores `written`.
    pub fn supersedes(&self, written: Option<&Self>) -> bool {
        let Some(written) = written.filter(|written| written.replicas == self.replicas) else { return true };
        let age = self.sampled_at.0.duration_since(written.sampled_at.0);
        let (fewer, more) = (self.messages.min(written.messages), self.messages.max(written.messages));
        if self.consumers != written.consumers || more - fewer > more / 4 {
            age >= LARGE_CHANGE_AFTER
        } else {
            fewer != more && age >= SMALL_CHANGE_AFTER
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::jiff::Timestamp;

    fn sample(second: i64, messages: i64, consumers: i64, replicas: &str) -> QueueStatistics {
        let sampled_at = Time(Timestamp::from_second(second).unwrap());
        QueueStatistics { messages, consumers, replicas: replicas.into(), sampled_at }
    }

    #[test]
    fn smaller_changes_wait_longer_and_an_idle_queue_is_never_written() {
        let written = sample(0, 1000, 1, "3/3");
        let first_write = |messages, consumers, replicas| {
            (0..4000).find(|second| sample(*second, messages, consumers, replicas).supersedes(Some(&written)))
        };
        assert_eq!(first_write(1000, 1, "2/3"), Some(0));
        assert_eq!([first_write(0, 1, "3/3"), first_write(1000, 0, "3/3")], [Some(60); 2]);
        assert_eq!(first_write(1001, 1, "3/3"), Some(600));
        assert_eq!(first_write(1000, 1, "3/3"), None);
        assert!(written.supersedes(None));
    }
}

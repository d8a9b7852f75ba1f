//! The settings of MQTT.

use crate::config::yaml::section::Section;
use crate::config::yaml::units::show_duration;
use crate::config::yaml::values::{automatic, duration, integer, name, size};
use std::time::Duration;

/// The section `mqtt`. See [`fairlead_mqtt::Settings`] for its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field for field the same as the adapter's settings")]
pub struct Mqtt {
    pub exchange: String,
    pub session_expiry: u32,
    pub in_flight: u16,
    pub packet_size: u64,
    pub queue_messages: u64,
    pub queue_bytes: u64,
    pub retained_bytes: Option<u64>,
    pub subscriptions: u32,
}

impl Mqtt {
    pub(super) fn read(section: &Section) -> Mqtt {
        let expiry =
            section.required("session_expiry", duration(Duration::ZERO..=Duration::from_secs(3650 * 86_400)));
        if expiry.subsec_nanos() != 0 {
            section.fault("session_expiry", format!("{}, expected whole seconds", show_duration(expiry)));
        }
        Mqtt {
            exchange: section.required("exchange", name),
            session_expiry: expiry.as_secs() as u32,
            in_flight: section.required("in_flight", integer(1..=16_384)),
            packet_size: section.required("packet_size", size(1 << 10..=1 << 28)),
            queue_messages: section.required("queue_messages", integer(1..=1 << 40)),
            queue_bytes: section.required("queue_bytes", size(1 << 10..=1 << 50)),
            retained_bytes: section.required("retained_bytes", automatic(size(0..=1 << 40))),
            subscriptions: section.required("subscriptions", integer(1..=100_000)),
        }
    }
}

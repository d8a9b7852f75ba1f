//! Copies retained MQTT messages between two Fairleads. A value that a client has set on the new broker since the first
//! copy is the newer one.
//!
//! The old broker numbers its values. One bridge records up to which numbers they are copied, so that a later copy does
//! not restore a topic that a client has cleared.

use super::compare::{Comparison, Direction};
use super::host::{Host, Objects, if_revealed};
use super::{EXCHANGE_PREFIX, text};
use crate::api::{CtlError, segment};
use crate::objects::bridges::name_of;
use crate::objects::rows_of;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use ureq::http::StatusCode;

pub(super) const QUEUE: &str = "amq.mqtt.retained";
/// The header with a value's series and sequence, and the one in which a copy has those of its original.
const POSITION: &str = "x-mqtt-position";
const COPIED: &str = "x-mqtt-copied";
/// The largest payload that the API shows, in bytes.
const MAX_PAYLOAD: u64 = 8 << 20;
/// The number of simultaneous requests. Each waits for the disk twice.
const WRITERS: usize = 8;
const UNREADABLE: &str =
    "the retained messages cannot be read: give the user the read permission for amq.mqtt.retained";
pub(super) const OF_RABBITMQ: &str =
    "RabbitMQ's retained MQTT messages, which it cannot list: publish them again on this broker";

/// The highest copied sequence of each series.
type Progress = BTreeMap<u64, u64>;

fn header<'a>(message: &'a Value, name: &str) -> Option<&'a str> {
    message["properties"]["headers"][name]["value"].as_str()
}

fn position(message: &Value, name: &str) -> Option<(u64, u64)> {
    let both = u128::from_be_bytes(BASE64.decode(header(message, name)?).ok()?.try_into().ok()?);
    Some(((both >> 64) as u64, both as u64))
}

/// The values by routing key.
fn read(host: &Host) -> Result<Objects, CtlError> {
    let mut values = Objects::new();
    if host.is_rabbitmq() || if_revealed(host.api.get(&host.path("queues", QUEUE)))?.is_none() {
        return Ok(values);
    }
    let mut request = json!({
        "count": 1000, "paged": true, "typed": true, "encoding": "base64", "truncate": MAX_PAYLOAD,
    });
    loop {
        let page = match host.api.post(&format!("{}/browse", host.path("queues", QUEUE)), &request) {
            Err(CtlError::Refused { status: StatusCode::NOT_FOUND, .. }) => return Ok(values),
            page => page?,
        };
        values.extend(
            rows_of(&page["items"]).iter().map(|it| (text(it, "routing_key").to_owned(), it.clone())),
        );
        if page["next"].is_null() {
            return Ok(values);
        }
        request["after"] = page["next"].clone();
    }
}

/// The request that sets a copy of this value.
fn copy_of(value: &Value) -> Value {
    let mut properties = value["properties"].clone();
    properties["headers"][COPIED] =
        json!({ "type": "bytes", "value": header(value, POSITION).unwrap_or_default() });
    properties["headers"].as_object_mut().and_then(|headers| headers.remove(POSITION));
    json!({
        "routing_key": value["routing_key"], "properties": properties, "typed": true,
        "payload": value["payload"], "payload_encoding": "base64",
    })
}

/// What the target needs.
#[derive(Default)]
struct Plan {
    writes: Vec<Value>,
    /// The keys that cannot be copied, and the number that clients have set or cleared on the new broker.
    conflicts: Vec<String>,
    superseded: usize,
    /// The target's values.
    present: Objects,
    /// The progress after the writes.
    progress: Progress,
}

impl Plan {
    fn new(
        direction: Direction<'_>,
        (source, target): (&Host, &Host),
        copied: &Progress,
    ) -> Result<Plan, CtlError> {
        let (values, present) = (read(source)?, read(target)?);
        let is_covered =
            |value, name| position(value, name).is_some_and(|(series, at)| copied.get(&series) >= Some(&at));
        let mut plan = Plan::default();
        for (key, value) in &values {
            if let Some((series, at)) = position(value, POSITION) {
                plan.progress.entry(series).and_modify(|last| *last = at.max(*last)).or_insert(at);
            }
            let is_outdated =
                |it| header(it, COPIED).is_some_and(|at| at != header(value, POSITION).unwrap_or_default());
            let is_equal = |other: &Value| other["payload"] == value["payload"];
            match (present.get(key), direction.is_return) {
                (_, true) if header(value, COPIED).is_some() => {}
                // A value from before the migration may be the older one. An equal one becomes a copy, to follow its original.
                (Some(other), false) if copied.is_empty() && header(other, COPIED).is_none() => {
                    if !is_equal(other) {
                        plan.conflicts.push(key.clone());
                    } else if value["payload_bytes"].as_u64() <= Some(MAX_PAYLOAD) {
                        plan.writes.push(copy_of(value));
                    }
                }
                (Some(other), _) if is_equal(other) && !is_outdated(other) => {}
                (Some(other), false) if header(other, COPIED).is_none() => plan.superseded += 1,
                (None, false) if is_covered(value, POSITION) => plan.superseded += 1,
                (Some(other), true) if !is_covered(other, POSITION) => plan.conflicts.push(key.clone()),
                _ if target.is_rabbitmq() || value["payload_bytes"].as_u64() > Some(MAX_PAYLOAD) => {
                    plan.conflicts.push(key.clone());
                }
                _ => plan.writes.push(copy_of(value)),
            }
        }
        for (key, other) in present.iter().filter(|(key, _)| !values.contains_key(*key)) {
            if direction.is_return {
                plan.superseded += usize::from(is_covered(other, POSITION));
            } else if is_covered(other, COPIED)
                || (header(other, COPIED) == Some("") && !source.is_rabbitmq())
            {
                plan.writes.push(json!({ "routing_key": key, "payload": "" }));
            } else if header(other, COPIED).is_some() && !source.is_rabbitmq() {
                // An earlier migration has made this copy, possibly from another broker.
                plan.conflicts.push(key.clone());
            }
        }
        Ok(Plan { present, ..plan })
    }

    fn report(&self, source: &Host, found: &mut Comparison) {
        if source.is_rabbitmq() && source.listens_for("mqtt") {
            found.not_checked(OF_RABBITMQ, Vec::new());
        }
        if self.superseded > 0 {
            let subject =
                format!("{} retained messages that were replaced or removed on this broker", self.superseded);
            found.not_checked(&subject, Vec::new());
        }
        if let Some(first) = self.conflicts.first() {
            let detail = format!(
                "{} retained messages differ, such as that of the key {first:?}",
                self.conflicts.len()
            );
            found.differs("retained", &source.vhost, detail);
        }
    }
}

/// The bridge that holds the progress, and the progress.
fn load(new: &Host) -> Result<(Option<Value>, Progress), CtlError> {
    let bridge = new.bridges(|it| name_of(it).strip_prefix(EXCHANGE_PREFIX) == Some("amq.topic"))?.pop();
    let stored = bridge
        .as_ref()
        .and_then(|it| serde_json::from_value(it["definition"]["migration"]["retained"].clone()).ok());
    Ok((bridge, stored.unwrap_or_default()))
}

/// Compares without copying.
pub(super) fn preview(direction: Direction<'_>, found: &mut Comparison) -> Result<(), CtlError> {
    let Some(hosts) = direction.source().zip(direction.target()) else { return Ok(()) };
    let Some(plan) = if_revealed(Plan::new(direction, hosts, &load(direction.new)?.1))? else {
        found.differs("retained", &hosts.0.vhost, UNREADABLE.to_owned());
        return Ok(());
    };
    if !plan.writes.is_empty() {
        found.not_checked(
            &format!("{} retained messages that are yet to be copied", plan.writes.len()),
            Vec::new(),
        );
    }
    plan.report(hosts.0, found);
    Ok(())
}

/// Sets these values, unless a client has changed their topics since they were `present`. Returns the number of such topics.
fn write(target: &Host, writes: &[Value], present: &Objects) -> Result<usize, CtlError> {
    let mut superseded = 0;
    for write in writes {
        let key = text(write, "routing_key");
        let replaced = present.get(key).and_then(|it| header(it, POSITION));
        let query = replaced.map(|it| format!("?replaces={}", segment(it))).unwrap_or_default();
        match target.api.post(&format!("mqtt/retained/{}{query}", segment(&target.vhost)), write) {
            Err(CtlError::Refused { status: StatusCode::CONFLICT, .. }) => superseded += 1,
            Err(error @ CtlError::Refused { .. }) => {
                eprintln!("cannot copy the retained message {key:?}: {error}")
            }
            result => result.map(drop)?,
        }
    }
    Ok(superseded)
}

/// Copies what has changed, and reports what the target then still lacks.
pub(super) fn copy(direction: Direction<'_>, found: &mut Comparison) -> Result<(), CtlError> {
    let Some((source, target)) = direction.source().zip(direction.target()) else { return Ok(()) };
    let (bridge, mut progress) = load(direction.new)?;
    let Some(mut plan) = if_revealed(Plan::new(direction, (source, target), &progress))? else {
        found.differs("retained", &source.vhost, UNREADABLE.to_owned());
        return Ok(());
    };
    plan.superseded += std::thread::scope(|scope| {
        let parts = plan.writes.chunks(plan.writes.len().div_ceil(WRITERS).max(1));
        let writers: Vec<_> = parts.map(|part| scope.spawn(|| write(target, part, &plan.present))).collect();
        writers
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .sum::<Result<usize, _>>()
    })?;
    let id = |values: &Objects, key: &str| values.get(key).map(|it| it["id"].clone());
    let stored = if plan.writes.is_empty() { Objects::new() } else { read(target)? };
    let keys = plan.writes.iter().map(|write| text(write, "routing_key"));
    plan.conflicts.extend(keys.filter(|key| id(&stored, key) == id(&plan.present, key)).map(str::to_owned));
    plan.report(source, found);
    let has_advanced = plan.progress.iter().any(|(series, at)| progress.get(series) < Some(at));
    if let Some(mut bridge) =
        bridge.filter(|_| !direction.is_return && plan.conflicts.is_empty() && has_advanced)
    {
        progress.extend(plan.progress);
        bridge["definition"]["migration"] = json!({ "retained": progress });
        direction.new.set_bridge(name_of(&bridge), bridge["definition"].clone())?;
        direction.new.started_bridges(|it| it["name"] == bridge["name"])?;
    }
    Ok(())
}

//! Copies retained MQTT messages between two Fairleads. A value that a client has set on the new broker since the first
//! copy is the newer one.
//!
//! The old broker numbers its values. One bridge records up to which numbers they are copied, so that a later copy does
//! not restore a topic that a client has cleared. When the migration is finished, a global parameter keeps these numbers
//! for a later return or a second migration.

use super::compare::{Comparison, Direction};
use super::host::{Host, Objects, if_revealed};
use super::{EXCHANGE_PREFIX, bridge_name, text};
use crate::api::{CtlError, segment};
use crate::objects::bridges::name_of;
use crate::objects::rows_of;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use ureq::http::StatusCode;

pub(super) const QUEUE: &str = "amq.mqtt.retained";
/// The header with a value's series and sequence, and the one in which a copy has those of its original.
const POSITION: &str = "x-mqtt-position";
const COPIED: &str = "x-mqtt-copied";
/// The largest payload that the API shows, in bytes.
const MAX_PAYLOAD: u64 = 8 << 20;
/// The number of simultaneous requests. Each waits for the disk twice.
const WRITERS: usize = 8;
/// The name of the global parameter with the progress of finished migrations, without the virtual host.
const FINISHED_PREFIX: &str = "fairlead_migrated_retained.";
/// The largest record in bytes, which is half of the limit for a bridge's definition.
const MAX_RECORD_BYTES: usize = 32 << 10;
const UNREADABLE: &str =
    "the retained messages cannot be read: give the user the read permission for amq.mqtt.retained";
pub(super) const OF_RABBITMQ: &str =
    "RabbitMQ's retained MQTT messages, which it cannot list: publish them again on this broker";

/// The highest copied sequence of each series.
type Progress = BTreeMap<u64, u64>;

/// The result of the last copy to the new broker.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    #[serde(rename = "retained")]
    progress: Progress,
    /// The keys that differed. The progress does not apply to them.
    #[serde(rename = "retained_pending", default, skip_serializing_if = "BTreeSet::is_empty")]
    pending: BTreeSet<String>,
}

/// What the new broker knows about earlier copies.
struct History {
    /// The bridge that holds the record.
    bridge: Option<Value>,
    /// `None` before the first copy of this migration.
    record: Option<Record>,
    /// The progress of finished migrations. It only causes differences, because it can outlast the values that it describes.
    finished: Progress,
}

impl History {
    fn load(new: &Host) -> Result<History, CtlError> {
        let bridge = new.bridges(|it| name_of(it).strip_prefix(EXCHANGE_PREFIX) == Some("amq.topic"))?.pop();
        let record = bridge.as_ref().and_then(|it| Record::deserialize(&it["definition"]["migration"]).ok());
        let parameter = if_revealed(new.api.get(&parameter_path(new)))?;
        let finished = parameter.and_then(|it| Progress::deserialize(&it["value"]).ok()).unwrap_or_default();
        Ok(History { bridge, record, finished })
    }

    /// Whether the last copy of this migration left the key without a difference.
    fn is_settled(&self, key: &str) -> bool {
        self.record.as_ref().is_some_and(|it| !it.pending.contains(key))
    }

    /// Whether this migration has passed the position in the header `name`.
    fn has_passed(&self, value: &Value, name: &str) -> bool {
        self.record.as_ref().is_some_and(|it| covers(&it.progress, value, name))
    }
}

fn parameter_path(new: &Host) -> String {
    format!("global-parameters/{}", segment(&bridge_name(FINISHED_PREFIX, &new.vhost)))
}

fn covers(progress: &Progress, value: &Value, name: &str) -> bool {
    position(value, name).is_some_and(|(series, at)| progress.get(&series) >= Some(&at))
}

fn advance(progress: &mut Progress, positions: impl IntoIterator<Item = (u64, u64)>) {
    for (series, at) in positions {
        progress.entry(series).and_modify(|last| *last = at.max(*last)).or_insert(at);
    }
}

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
        history: &History,
    ) -> Result<Plan, CtlError> {
        let (values, present) = (read(source)?, read(target)?);
        let is_copied =
            |key: &str, value: &Value| history.is_settled(key) && history.has_passed(value, POSITION);
        let was_migrated = |value: &Value| covers(&history.finished, value, POSITION);
        let mut plan = Plan::default();
        for (key, value) in &values {
            advance(&mut plan.progress, position(value, POSITION));
            let is_outdated =
                |it| header(it, COPIED).is_some_and(|at| at != header(value, POSITION).unwrap_or_default());
            let is_equal = |other: &Value| other["payload"] == value["payload"];
            match (present.get(key), direction.is_return) {
                (_, true) if header(value, COPIED).is_some() => {}
                // A value from before the migration may be the older one. An equal one becomes a copy, to follow its original.
                (Some(other), false) if !history.is_settled(key) && header(other, COPIED).is_none() => {
                    if !is_equal(other) {
                        plan.conflicts.push(key.clone());
                    } else if value["payload_bytes"].as_u64() <= Some(MAX_PAYLOAD) {
                        plan.writes.push(copy_of(value));
                    }
                }
                (Some(other), _) if is_equal(other) && !is_outdated(other) => {}
                (Some(other), false) if header(other, COPIED).is_none() => plan.superseded += 1,
                (None, false) if is_copied(key, value) => plan.superseded += 1,
                (None, false) if was_migrated(value) => plan.conflicts.push(key.clone()),
                (Some(other), true) if !is_copied(key, other) => plan.conflicts.push(key.clone()),
                _ if target.is_rabbitmq() || value["payload_bytes"].as_u64() > Some(MAX_PAYLOAD) => {
                    plan.conflicts.push(key.clone());
                }
                _ => plan.writes.push(copy_of(value)),
            }
        }
        for (key, other) in present.iter().filter(|(key, _)| !values.contains_key(*key)) {
            let copied_from = header(other, COPIED);
            if direction.is_return {
                // The topic was cleared on the new broker, or its copy was lost. A return never deletes the only value.
                if is_copied(key, other) || was_migrated(other) {
                    plan.conflicts.push(key.clone());
                }
            } else if source.is_rabbitmq() {
                break;
            } else if history.has_passed(other, COPIED) || copied_from == Some("") {
                plan.writes.push(json!({ "routing_key": key, "payload": "" }));
            } else if copied_from.is_some() || !history.is_settled(key) {
                // The value precedes this migration, so a client may have cleared its topic on the old broker since then.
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

/// Keeps the progress beyond the deletion of the bridges.
pub(super) fn finish(new: &Host) -> Result<(), CtlError> {
    let History { record, mut finished, .. } = History::load(new)?;
    let Some(record) = record.filter(|it| !it.progress.is_empty()) else { return Ok(()) };
    advance(&mut finished, record.progress);
    new.api.put(&parameter_path(new), &json!({ "value": finished })).map(drop)
}

/// Compares without copying.
pub(super) fn preview(direction: Direction<'_>, found: &mut Comparison) -> Result<(), CtlError> {
    let Some(hosts) = direction.source().zip(direction.target()) else { return Ok(()) };
    let Some(plan) = if_revealed(Plan::new(direction, hosts, &History::load(direction.new)?))? else {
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
    let history = History::load(direction.new)?;
    let Some(mut plan) = if_revealed(Plan::new(direction, (source, target), &history))? else {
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
    if direction.is_return || source.is_rabbitmq() {
        return Ok(());
    }
    save(direction.new, history, plan)
}

/// Records a copy even if some keys differ, because the next copy would otherwise restore the cleared topics of all others.
fn save(new: &Host, history: History, plan: Plan) -> Result<(), CtlError> {
    let mut record = history.record.clone().unwrap_or_default();
    advance(&mut record.progress, plan.progress);
    record.pending = plan.conflicts.into_iter().collect();
    let Some(mut bridge) = history.bridge.filter(|_| history.record.as_ref() != Some(&record)) else {
        return Ok(());
    };
    let record = json!(record);
    if record.to_string().len() > MAX_RECORD_BYTES {
        eprintln!(
            "too many retained messages differ: the next copy can restore topics that are cleared on this broker"
        );
        return Ok(());
    }
    bridge["definition"]["migration"] = record;
    new.set_bridge(name_of(&bridge), &bridge["definition"])?;
    new.started_bridges(|it| it["name"] == bridge["name"]).map(drop)
}

//! The stored data of bridges. It is JSON in the engine's annotations, so the journal, the cluster's log and backups
//! carry it, and it is deleted with its virtual host. Fields may only be added.
//!
//! | Topic after `bridges/` | Name | Value |
//! |---|---|---|
//! | `definitions/COMPONENT` | The definition's name | [`Record`] |
//! | `holds/COMPONENT` | The definition's name | `true`, from a restore until the definition is resumed |
//! | `deleted/COMPONENT` | The bridge's name | Its last [`Record`], until a node has deleted its buffer queue |
//! | `controls` | The bridge's name | [`Control`] |
//! | `bindings/DIGEST/`, with a digest of the bridge's name | A digest of the binding | [`Binding`] |

use super::owner::Owner;
use super::vault::Sealed;
use crate::definition::Component;
use crate::pump::Key;
use crate::pump::end::Binding;
use fairlead_engine::Broker;
use fairlead_engine::administration::{self, AnnotationKey, BRIDGE_TOPICS, Command};
use fairlead_engine::report::NotOnDisk;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The components whose definitions are one bridge each, of the same name.
pub(super) const SINGLE_BRIDGES: [Component; 2] = [Component::Bridge, Component::Shovel];
/// The most bindings in one change, because a cluster takes changes of a limited size.
const BINDINGS_PER_CHANGE: usize = 100;

/// A definition.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The definition as it was given, with its secrets masked.
    pub(super) value: Json,
    pub(super) secrets: Sealed,
    pub(super) owner: Owner,
    /// Whether it was created paused or was restored, and has not been resumed since.
    pub(super) paused: bool,
}

/// What operators and the bridge itself have set for one bridge, of any origin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Control {
    pub(super) paused: bool,
    /// A change restarts the bridge, on whichever node it runs.
    pub(super) restarts: u64,
    /// The digest of the definition with which `when: once` has finished.
    pub(super) finished: Option<String>,
    /// The digest of the definition with which `when: once` was paused, and the number of messages that were left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) left: Option<(String, u64)>,
}

/// Why a change was not stored.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The engine has refused it.
    #[error(transparent)]
    Refused(#[from] administration::Fault),
    /// The broker stopped first.
    #[error(transparent)]
    NotOnDisk(#[from] NotOnDisk),
}

/// One value to set or delete.
pub(super) type Change = (AnnotationKey, Option<Arc<str>>);

fn key_in(topic: &str, (vhost, name): &Key) -> AnnotationKey {
    AnnotationKey {
        topic: format!("{BRIDGE_TOPICS}{topic}").into(),
        vhost: Arc::clone(vhost),
        name: Arc::clone(name),
    }
}

pub(super) fn record_key(component: Component, key: &Key) -> AnnotationKey {
    key_in(&format!("definitions/{}", component.name()), key)
}

pub(super) fn deleted_key(component: Component, key: &Key) -> AnnotationKey {
    key_in(&format!("deleted/{}", component.name()), key)
}

/// The key of a definition's hold. It is `None` if `record` is not the key of a definition.
pub(super) fn hold_key(record: &AnnotationKey) -> Option<AnnotationKey> {
    let component = record.topic.strip_prefix(BRIDGE_TOPICS)?.strip_prefix("definitions/")?;
    Some(AnnotationKey { topic: format!("{BRIDGE_TOPICS}holds/{component}").into(), ..record.clone() })
}

/// The deletion of the hold, if a change resumes or deletes a definition.
fn ended_hold((key, value): &Change) -> Option<Change> {
    let hold = hold_key(key)?;
    let record = value.as_deref().and_then(|json| serde_json::from_str::<Record>(json).ok());
    record.is_none_or(|record| !record.paused).then_some((hold, None))
}

pub(super) fn control_key(key: &Key) -> AnnotationKey {
    key_in("controls", key)
}

fn binding_key((vhost, name): &Key, id: &str) -> AnnotationKey {
    key_in(
        &format!("bindings/{}/", crate::digest(format!("{vhost}\0{name}").as_bytes())),
        &(Arc::clone(vhost), id.into()),
    )
}

pub(super) fn change<T: Serialize>(key: AnnotationKey, value: Option<&T>) -> Change {
    (key, value.and_then(|value| serde_json::to_string(value).ok()).map(Into::into))
}

pub(super) fn read<T: DeserializeOwned>(broker: &Broker, key: &AnnotationKey) -> Option<T> {
    serde_json::from_str(&broker.administration().annotation(key)?).ok()
}

/// The values of one topic, still as JSON.
fn all_in(broker: &Broker, topic: &Arc<str>) -> impl Iterator<Item = (Key, Arc<str>)> + use<> {
    let (all, topic) = (broker.administration().annotations(topic), Arc::clone(topic));
    all.into_iter()
        .filter(move |(key, _)| key.topic == topic)
        .map(|(key, json)| ((key.vhost, key.name), json))
}

fn records_in(broker: &Broker, topic: &Arc<str>) -> impl Iterator<Item = (Key, Record)> + use<> {
    all_in(broker, topic).filter_map(|(key, json)| Some((key, serde_json::from_str(&json).ok()?)))
}

pub(super) fn records(broker: &Broker, component: Component) -> impl Iterator<Item = (Key, Record)> + use<> {
    records_in(broker, &record_key(component, &Key::default()).topic)
}

/// The deleted bridges after which no node has cleaned up yet.
pub(super) fn deleted(broker: &Broker, component: Component) -> impl Iterator<Item = (Key, Record)> + use<> {
    records_in(broker, &deleted_key(component, &Key::default()).topic)
}

/// The changes that forget the deleted bridge of this name.
pub(super) fn forget_deleted(broker: &Broker, key: &Key) -> Vec<Change> {
    let keys = SINGLE_BRIDGES.into_iter().map(|component| deleted_key(component, key));
    keys.filter(|key| broker.administration().annotation(key).is_some()).map(|key| (key, None)).collect()
}

/// The number of stored definitions of all components.
pub(super) fn count(broker: &Broker) -> usize {
    broker.administration().annotations(&format!("{BRIDGE_TOPICS}definitions/")).len()
}

/// Stores changes together, and waits until they are on disk.
pub(super) async fn write(broker: &Broker, mut changes: Vec<Change>) -> Result<(), StoreError> {
    let ended = Vec::from_iter(changes.iter().filter_map(ended_hold));
    changes.extend(ended);
    broker.administration().administer(Command::Annotate(changes), None).await?.on_disk().await?;
    Ok(())
}

/// The bindings that a bridge may have created at its source, by their ids.
pub(crate) fn bindings(broker: &Broker, key: &Key) -> BTreeMap<String, Binding> {
    let all = all_in(broker, &binding_key(key, "").topic);
    all.filter_map(|((_, id), json)| Some((id.to_string(), serde_json::from_str(&json).ok()?))).collect()
}

/// Adds bindings to those of [`bindings`], or removes them.
pub(crate) async fn record_bindings(
    broker: &Broker,
    key: &Key,
    changes: Vec<(String, Option<Binding>)>,
) -> Result<(), String> {
    for some in changes.chunks(BINDINGS_PER_CHANGE) {
        let changes =
            some.iter().map(|(id, binding)| change(binding_key(key, id), binding.as_ref())).collect();
        write(broker, changes).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

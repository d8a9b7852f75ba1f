//! Publishes events for `kubectl describe`. Repeated events become one object with a counter.

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Client, Error, Resource, ResourceExt};
use serde_json::json;
use sha2::{Digest, Sha256};
use tracing::debug;

/// The reporter of all events.
pub const REPORTER: &str = "fairlead-operator";

/// Whether somebody has to do something about an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    /// No.
    Normal,
    /// Perhaps.
    Warning,
}

/// Publishes an event about an object. Nothing depends on events, and a namespace that is being deleted
/// accepts none, so a failure is only logged.
pub async fn publish<K>(client: &Client, object: &K, event_type: EventType, reason: &str, note: &str)
where
    K: Resource<DynamicType = ()>,
{
    let regarding = object.object_ref(&());
    let namespace = object.namespace().unwrap_or_default();
    let events: Api<Event> = Api::namespaced(client.clone(), &namespace);
    if let Err(error) = record(&events, regarding, event_type, reason, note).await {
        debug!(%error, reason, note, "cannot record an event");
    }
}

async fn record(
    events: &Api<Event>,
    regarding: ObjectReference,
    event_type: EventType,
    reason: &str,
    note: &str,
) -> Result<(), Error> {
    let event = event(regarding, event_type, reason, note, Timestamp::now());
    match events.create(&PostParams::default(), &event).await {
        Err(Error::Api(status)) if status.is_already_exists() => {
            let name = event.name_any();
            let before = events.get(&name).await?;
            let count = before.series.map_or(1, |series| series.count) + 1;
            let series = json!({ "series": { "count": count, "lastObservedTime": event.event_time } });
            events.patch(&name, &PatchParams::default(), &Patch::Merge(series)).await.map(drop)
        }
        other => other.map(drop),
    }
}

/// Creates an event. Its name is a hash of what it says, so the same message about the same object is the
/// same event, whichever replica leads.
fn event(
    regarding: ObjectReference,
    event_type: EventType,
    reason: &str,
    note: &str,
    now: Timestamp,
) -> Event {
    let name = regarding.name.clone().unwrap_or_default();
    let said = format!("{:?}\n{:?}\n{event_type:?}\n{reason}\n{note}", regarding.kind, regarding.uid);
    let hash: String = Sha256::digest(said).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    Event {
        metadata: ObjectMeta {
            name: Some(crate::resources::with_suffix(&name, &format!(".{hash}"))),
            namespace: regarding.namespace.clone(),
            ..ObjectMeta::default()
        },
        event_time: Some(MicroTime(now)),
        type_: Some(format!("{event_type:?}")),
        reason: Some(reason.into()),
        note: Some(note.into()),
        action: Some("Reconcile".into()),
        regarding: Some(regarding),
        reporting_controller: Some(format!("fairlead.dev/{REPORTER}")),
        reporting_instance: Some(REPORTER.into()),
        ..Event::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_message_about_the_same_object_is_the_same_event() {
        let object = |uid: &str| ObjectReference {
            kind: Some("Queue".into()),
            name: Some("orders".into()),
            uid: Some(uid.into()),
            ..ObjectReference::default()
        };
        let name = |uid, note, second| {
            let now = Timestamp::from_second(second).unwrap();
            event(object(uid), EventType::Warning, "Differs", note, now).name_any()
        };
        assert_eq!(name("1", "a", 1), name("1", "a", 2));
        assert_ne!(name("1", "a", 1), name("1", "b", 1));
        assert_ne!(name("1", "a", 1), name("2", "a", 1));
        assert!(name("1", "a", 1).starts_with("orders."));
    }
}

//! The symptoms of bridges.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_bridge::pump::{Job, State};
use fairlead_bridge::route::{Place, Source};
use fairlead_bridge::service::{Bridge, Observed};
use fairlead_engine::RouteFilter;
use fairlead_engine::report::QueueReport;
use fairlead_kernel::settings::parking_bridge;
use std::collections::BTreeSet;

/// Adds the symptoms of bridges, and removes those of queues and exchanges that are only their consequences.
pub(super) fn add_symptoms(state: &AppState, bridges: &[Observed], symptoms: &mut Vec<Symptom>) {
    let parking = symptoms.iter().map(Symptom::key).filter(|(_, code)| *code == Code::BridgeParked);
    let parking: BTreeSet<_> = parking.map(|(bridge, _)| bridge.clone()).collect();
    let mut explained = BTreeSet::new();
    for observed in bridges {
        let Bridge { key, route, .. } = &*observed.bridge;
        if let Some(symptom) = symptom(observed) {
            symptoms.push(symptom);
            explained.extend(local_source(state, &observed.bridge));
        }
        if parking.contains(&Object::new("bridge", &key.0, &key.1)) {
            let target = route.as_ref().ok().and_then(|it| it.local_target_exchange());
            explained
                .extend(target.map(|(vhost, name)| Object::new("exchange", &vhost.into(), &name.into())));
        }
    }
    symptoms.retain(|symptom| {
        let (object, code) = symptom.key();
        !(matches!(code, Code::NoConsumers | Code::ConsumersStalled | Code::Unroutable)
            && explained.contains(object))
    });
}

/// The queue of this broker from which a bridge consumes.
fn local_source(state: &AppState, bridge: &Bridge) -> Option<Object> {
    let (route, identity) = (bridge.route.clone().ok()?, state.options.bridges.identity()?);
    let job = Job { key: bridge.key.clone(), identity, route, skipped: RouteFilter::default() };
    let Place::Local(vhost) = &job.route.from else { return None };
    Some(Object::new("queue", &vhost.as_str().into(), &job.source_queue().into()))
}

fn symptom(Observed { bridge, status, .. }: &Observed) -> Option<Symptom> {
    let error = status.error.as_deref().unwrap_or_default();
    let has_buffer = bridge.route.as_ref().is_ok_and(|it| matches!(it.source, Source::Exchange(_)));
    let (code, summary) = match status.state {
        State::Blocked | State::Retrying => {
            (Code::BridgeStopped, format!("The bridge moves no messages: {error}"))
        }
        State::Paused => {
            let cause = status.error.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
            let effect = if has_buffer {
                "Its buffer at the source drops messages when it is full."
            } else {
                "Its messages wait at the source."
            };
            (Code::BridgePaused, format!("The bridge is paused{cause}. {effect}"))
        }
        _ if status.held > 0 => (Code::BridgeHolds, format!("The bridge cannot move some messages: {error}")),
        _ => return None,
    };
    let evidence = [("unconfirmed", status.unconfirmed), ("failures", status.failures)];
    Some(Symptom::new(code, Object::new("bridge", &bridge.key.0, &bridge.key.1), summary, &evidence))
}

/// Unlike a bridge's counter, its parking queue outlasts a restart and the bridge itself.
pub(super) fn parked(queue: &QueueReport) -> Option<Symptom> {
    let bridge = parking_bridge(&queue.name).filter(|_| queue.ready > 0)?;
    let summary = format!(
        "The bridge could not deliver {}. The only copies are in the queue '{}'.",
        super::queues::messages(queue.ready),
        queue.name
    );
    let object = Object::new("bridge", &queue.vhost, &bridge.into());
    Some(Symptom::new(Code::BridgeParked, object, summary, &[("messages_ready", queue.ready)]))
}

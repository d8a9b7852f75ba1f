//! Reconciles Queues and their bindings.

use super::exchange::{missing_exchange, name_warnings};
use crate::broker_client::{BrokerClient, FoundQueue, ReadResult, path};
use crate::brokers::Broker;
use crate::controllers::declared::kind::{BrokerAccess, Declared};
use crate::controllers::objects::bindings::{Destination, Kind};
use crate::controllers::objects::declared_object::{DeclaredObject, Update};
use crate::controllers::objects::differences::{Differences, is_equal};
use crate::controllers::objects::preview::{self, Precondition};
use crate::crd::{
    Arguments, ClusterRef, DataDeletionPolicy, DeclaredStatus, Queue, QueueStatistics, UpdatePolicy,
};
use crate::error::Error;
use fairlead_arguments::Setting;
use fairlead_arguments::compatibility::{Place, Treatment};
use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

/// This argument affects only monitoring, so it is always changed in place, and never causes a recreation.
const AGE_WARNING: &str = "x-message-age-warning";
const TYPE: &str = "x-queue-type";
/// The only type that the broker adds to the arguments of a queue as a default.
const QUORUM: &str = "quorum";
/// With the value 1, these arguments keep a queue or a stream on one pod. Other values have no effect.
const GROUP_SIZES: [&str; 2] = ["x-quorum-initial-group-size", "x-initial-cluster-size"];

impl Declared for Queue {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        (&self.spec.vhost, name(self))
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let (client, lists) = (&access.broker.client, &access.broker.lists);
        let (vhost, name) = self.name_in_broker();
        let is_this = |there: &FoundQueue| there.vhost == vhost && there.name == name;
        let there = lists.queues.find(client, &declared_object(self).path, is_this).await?;
        let written = self.status.as_ref().and_then(|status| status.statistics.as_ref());
        let is_reported = |there: &FoundQueue| !is_down(there) && new_statistics(there, written).is_none();
        let is_owned = self.status.as_ref().is_some_and(|status| status.created);
        let is_equal = |there: &FoundQueue| {
            compare(self, there).list().is_empty()
                && has_wanted_pause(self, there)
                && new_age_warning(self, Some(there), is_owned).is_none()
        };
        if !there.is_some_and(|there| is_equal(&there) && is_reported(&there)) {
            return Ok(false);
        }
        destination(self).has_all(access.broker, &self.spec.bindings).await
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        let client = &access.broker.client;
        let mut found = None;
        let compare_found = |there: &FoundQueue| compare(self, found.insert(there.clone()));
        let mut declared = declared_object(self).apply(client, status, compare_found).await;
        if let (Ok(false), Some(there)) = (&declared, &found) {
            declared = refuse_ignored_arguments(self, there).map(|()| false);
        }
        if let (UpdatePolicy::InPlace, Err(Error::Differs(_)), Some(there)) =
            (self.spec.update_policy, &declared, &found)
            && update_in_place(self, there, client, status.created).await?
        {
            declared =
                declared_object(self).apply(client, status, |there| compare(self, there)).await.map(|_| true);
        }
        // A new queue is paused before its bindings bring messages. A queue that differs is still in use.
        if let (Some(is_paused), Ok(_) | Err(Error::Differs(_))) = (self.spec.paused, &declared)
            && (matches!(declared, Ok(true))
                || !found.as_ref().is_some_and(|found| has_wanted_pause(self, found)))
        {
            let action = if is_paused { "pause" } else { "resume" };
            client.put(&path(&["api", "queues", &self.spec.vhost, name(self), action]), &json!({})).await?;
        }
        let age_warning = match &declared {
            // The queue may have been recreated, without the argument.
            Ok(true) => new_age_warning(self, None, status.created)
                .or_else(|| new_age_warning(self, found.as_ref(), status.created)),
            Ok(false) | Err(Error::Differs(_)) => new_age_warning(self, found.as_ref(), status.created),
            Err(_) => None,
        };
        if let Some(found) = found.filter(|_| matches!(declared, Ok(false) | Err(Error::Differs(_)))) {
            status.statistics =
                new_statistics(&found, status.statistics.as_ref()).or(status.statistics.take());
            if is_down(&found) {
                let cause = match found.members {
                    Some(_) => "a majority of its replicas is unavailable",
                    None => "it is not replicated, and its pod is unavailable",
                };
                return Err(Error::Unavailable(format!("the queue is down: {cause}")));
            }
        }
        let bound =
            destination(self).bind_after(declared, client, &self.spec.bindings, status, access.gate).await;
        // This comes last, so that a queue is usable even if the broker refuses the value.
        if let Some(value) = age_warning {
            client
                .patch(&declared_object(self).path, &json!({ "arguments": { AGE_WARNING: value } }))
                .await?;
        }
        bound
    }

    async fn warnings(&self, broker: &Broker, _: &DeclaredStatus) -> Result<Vec<String>, Error> {
        let mut warnings = name_warnings(Place::QueueArgument, &self.spec.arguments);
        warnings
            .extend(missing_exchange(self, broker, &self.spec.arguments, "x-dead-letter-exchange").await?);
        Ok(warnings)
    }

    async fn remove(
        &self,
        broker: &Broker,
        status: &mut DeclaredStatus,
        if_empty: bool,
    ) -> Result<(), Error> {
        if !status.created {
            return destination(self).unbind_all(&broker.client, status).await;
        }
        let object = declared_object(self);
        let reason = match object.delete(&broker.client, if_empty.then_some(Precondition::Drained)).await {
            Err(Error::NotEmpty(reason)) => reason,
            outcome => return outcome,
        };
        // An old sample without messages would invite the user to force the deletion.
        if let ReadResult::Found(found) = broker.client.get::<FoundQueue>(&object.path).await? {
            let written = status.statistics.as_ref().filter(|it| Some(it.messages) == found.messages);
            status.statistics = new_statistics(&found, written).or(status.statistics.take());
        }
        let is_stream = self.spec.arguments.get(TYPE).is_some_and(|it| it == "stream");
        Err(Error::NotEmpty(if is_stream {
            format!("{reason}; consumers never empty a stream")
        } else {
            reason
        }))
    }
}

/// The value to write for the age warning, if it differs. Null removes it, but an adopted queue keeps its own.
fn new_age_warning(queue: &Queue, there: Option<&FoundQueue>, is_owned: bool) -> Option<Value> {
    let field = queue.spec.message_age_warning_seconds.map(|seconds| json!(i64::from(seconds) * 1000));
    let wanted = field.or_else(|| queue.spec.arguments.get(AGE_WARNING).cloned());
    let current = there.and_then(|there| there.arguments.arguments().remove(AGE_WARNING)).unwrap_or_default();
    wanted.or(is_owned.then_some(Value::Null)).filter(|wanted| !is_equal(&current, wanted))
}

fn without_age_warning(arguments: &Arguments) -> Arguments {
    let mut arguments = arguments.clone();
    arguments.remove(AGE_WARNING);
    arguments
}

fn names_type(queue: &Queue) -> bool {
    queue.spec.arguments.get(TYPE).is_some_and(|it| !it.is_null())
}

/// The arguments to compare with the spec. A queue keeps the default type from the time of its creation.
fn found_arguments(queue: &Queue, there: &FoundQueue) -> Arguments {
    let mut arguments = without_age_warning(&there.arguments.arguments());
    arguments.retain(|name, value| names_type(queue) || name != TYPE || *value != QUORUM);
    arguments
}

/// Returns an error if an argument with an effect differs, although the broker has accepted the declaration. For the sake
/// of applications, it ignores some arguments of a redeclaration, and accepts the values from before a change in place.
///
/// Such a queue is never recreated, because a change in place by an administrator would then delete its messages.
fn refuse_ignored_arguments(queue: &Queue, there: &FoundQueue) -> Result<(), Error> {
    let is_replicated = there.members.as_ref().is_some_and(|members| members.len() > 1);
    let (mut there, mut wanted) = (found_arguments(queue, there), without_age_warning(&queue.spec.arguments));
    let is_quorum = there.get(TYPE).is_some_and(|it| it == QUORUM);
    let is_one = |of: &Arguments, name: &str| of.get(name).is_some_and(|it| is_equal(it, &json!(1)));
    // A local queue keeps its argument when it becomes replicated.
    let stays_local = |name: &str| is_one(&there, name) && !is_one(&wanted, name) && !is_replicated;
    let is_local = GROUP_SIZES.into_iter().any(stays_local);
    let sizes =
        Vec::from_iter(GROUP_SIZES.into_iter().filter(|name| stays_local(name) || is_one(&wanted, name)));
    let has_effect = |name: &String, _: &mut Value| match name.as_str() {
        // Only the relaxed checks of a quorum queue accept another type.
        TYPE => is_quorum,
        name if GROUP_SIZES.contains(&name) => sizes.contains(&name),
        name => Place::QueueArgument.treatment(name) == Some(Treatment::Works),
    };
    there.retain(has_effect);
    wanted.retain(has_effect);
    let differences = Differences::default().arguments(&there, &wanted).list();
    if differences.is_empty() {
        return Ok(());
    }
    let remedy = if is_local {
        "the queue is not replicated, so run `fairlead ctl cluster replicate NAME` in a cluster, or change spec.arguments to match"
    } else if changes_in_place(&there, &wanted).is_empty() {
        "change spec.arguments to match, or delete this resource and apply it again"
    } else {
        "set spec.updatePolicy to InPlace, or change spec.arguments to match"
    };
    Err(Error::Differs(format!(
        "{} keeps its arguments: {}; {remedy}",
        declared_object(queue).what,
        differences.join("; ")
    )))
}

/// Changes the differing arguments that the broker can change in place. Returns whether there were any.
async fn update_in_place(
    queue: &Queue,
    there: &FoundQueue,
    client: &BrokerClient,
    is_owned: bool,
) -> Result<bool, Error> {
    let path = declared_object(queue).path;
    let changes = changes_in_place(&there.arguments.arguments(), &queue.spec.arguments);
    if changes.is_empty() {
        return Ok(false);
    }
    let body = json!({ "arguments": changes });
    if is_owned && queue.spec.deletion_policy == DataDeletionPolicy::Delete {
        let _lock = client.lock_removals().await;
        return client.patch(&path, &body).await.map(|()| true);
    }
    let consent = "that needs spec.deletionPolicy Delete, and a queue that the operator created";
    let approved = preview::approve(client, (Method::PATCH, &path, Some(&body)), 0, consent).await?;
    client.patch(&approved.path, &body).await.map(|()| true)
}

/// The wanted values of the differing arguments that the broker can change in place. Null removes an argument.
fn changes_in_place(there: &Arguments, wanted: &Arguments) -> Arguments {
    (there.keys().chain(wanted.keys()))
        .filter(|name| *name != AGE_WARNING)
        .filter(|name| Setting::of_argument(name).and_then(Setting::policy_key).is_some())
        .map(|name| (name.clone(), wanted.get(name).cloned().unwrap_or_default()))
        .filter(|(name, value)| !is_equal(&there.get(name).cloned().unwrap_or_default(), value))
        .collect()
}

fn is_down(queue: &FoundQueue) -> bool {
    queue.state.as_deref() == Some("down")
}

fn has_wanted_pause(queue: &Queue, there: &FoundQueue) -> bool {
    let state = if queue.spec.paused == Some(true) { "paused" } else { "running" };
    queue.spec.paused.is_none() || there.state.as_deref() == Some(state)
}

/// The queue's statistics, if they should replace those in the status.
fn new_statistics(queue: &FoundQueue, written: Option<&QueueStatistics>) -> Option<QueueStatistics> {
    let (online, all) = match &queue.members {
        Some(members) => (queue.online.as_ref().map_or(0, Vec::len), members.len()),
        None => (usize::from(!is_down(queue)), 1),
    };
    let sample = QueueStatistics {
        messages: queue.messages?,
        consumers: queue.consumers?,
        replicas: format!("{online}/{all}"),
        sampled_at: Time(Timestamp::now()),
    };
    sample.supersedes(written).then_some(sample)
}

fn name(queue: &Queue) -> &str {
    queue.spec.name.as_deref().or(queue.metadata.name.as_deref()).unwrap_or_default()
}

fn destination(queue: &Queue) -> Destination<'_> {
    Destination { vhost: &queue.spec.vhost, name: name(queue), kind: Kind::Queue, deletion: queue.deletion() }
}

fn declared_object(queue: &Queue) -> DeclaredObject {
    let (spec, name) = (&queue.spec, name(queue));
    let arguments = without_age_warning(&spec.arguments);
    DeclaredObject {
        what: format!("queue '{name}' in virtual host '{}'", spec.vhost),
        path: path(&["api", "queues", &spec.vhost, name]),
        body: json!({ "durable": spec.durable, "auto_delete": spec.auto_delete, "arguments": arguments }),
        mark: Declared::mark(queue),
        adoption: spec.adoption_policy,
        update: Update::Recreated {
            policy: spec.update_policy,
            precondition: Precondition::Drained,
            bindings: (spec.vhost.clone(), vec![path(&["api", "queues", &spec.vhost, name, "bindings"])]),
            earlier_default: (!names_type(queue)).then_some((TYPE, QUORUM)),
        },
    }
}

fn compare(queue: &Queue, there: &FoundQueue) -> Differences {
    Differences::default()
        .property("durable", there.durable, queue.spec.durable)
        .property("autoDelete", there.auto_delete, queue.spec.auto_delete)
        .arguments(&found_arguments(queue, there), &without_age_warning(&queue.spec.arguments))
}

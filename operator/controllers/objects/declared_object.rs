//! Creates an object in the broker, or updates it if it differs from the spec.

use super::differences::Differences;
use super::ownership::Mark;
use super::preview::{self, Approved, Precondition};
use super::saved_bindings;
use crate::broker_client::{BrokerClient, ReadResult, WriteResult, with_parameter};
use crate::crd::{AdoptionPolicy, DeclaredStatus, UpdatePolicy};
use crate::error::Error;
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The words in the broker's answer if an object exists with properties that cannot be changed. Any other
/// refusal means that the declaration itself is wrong, so deleting the object would not help.
const IS_OTHERWISE: &str = "it exists with";

/// How long a queue must have received nothing before `RecreateIfEmpty` deletes it.
const IDLE_SECONDS: u64 = 15;

/// An object that the broker should have.
pub struct DeclaredObject {
    /// The object's kind and name, for messages.
    pub what: String,
    /// The object's path in the HTTP API.
    pub path: String,
    /// The mark that says that the operator has created it.
    pub mark: Mark,
    /// The properties that the object should have.
    pub body: Value,
    /// What to do if it exists already.
    pub adoption: AdoptionPolicy,
    /// What to do if it exists with other properties.
    pub update: Update,
}

/// How its properties can be changed.
pub enum Update {
    /// The existing object is changed.
    InPlace,
    /// Like `InPlace`, but every write is previewed, and may remove at most this many messages.
    Previewed(i64),
    /// The object has to be deleted and created again.
    Recreated {
        policy: UpdatePolicy,
        /// The condition of a deletion that must not lose anything.
        precondition: Precondition,
        /// The object's virtual host, and the paths that list its bindings.
        bindings: (String, Vec<String>),
        /// An argument that the spec omits, with the value that an earlier default may have given to the object.
        earlier_default: Option<(&'static str, &'static str)>,
    },
}

/// The number of messages in a queue and its counters, if they are known.
#[derive(serde::Deserialize)]
struct Backlog {
    messages: Option<i64>,
    #[serde(default)]
    message_stats: Value,
}

impl Backlog {
    /// Whether the queue has received messages during the requested samples.
    fn is_receiving(&self) -> bool {
        let published = &self.message_stats["publish"];
        match self.message_stats["publish_details"]["samples"].as_array().map(Vec::as_slice) {
            // A new queue has no history yet.
            Some([_]) => *published != 0,
            samples => samples.unwrap_or_default().iter().any(|it| it["sample"] != *published),
        }
    }
}

impl DeclaredObject {
    /// Makes the broker match, and records in the status whether this created the object. Returns whether
    /// anything changed.
    ///
    /// # Errors
    /// The broker refuses, or has the object with other properties that may not be changed.
    pub async fn apply<F: DeserializeOwned>(
        &self,
        client: &BrokerClient,
        status: &mut DeclaredStatus,
        compare: impl FnOnce(&F) -> Differences,
    ) -> Result<bool, Error> {
        self.mark.merge(client, &mut status.created).await?;
        let changed = self.match_properties(client, status, compare).await?;
        if let Update::Recreated { bindings: (vhost, _), .. } = &self.update {
            saved_bindings::restore(client, vhost, status).await?;
        }
        Ok(changed)
    }

    async fn match_properties<F: DeserializeOwned>(
        &self,
        client: &BrokerClient,
        status: &mut DeclaredStatus,
        compare: impl FnOnce(&F) -> Differences,
    ) -> Result<bool, Error> {
        let there: F = match client.get(&self.path).await? {
            ReadResult::Found(there) => there,
            ReadResult::Missing => {
                status.statistics = None;
                return self.make(client, status).await.map(|()| true);
            }
            ReadResult::TooLarge => {
                return Err(Error::Refused(format!("cannot read {}: the response is too large", self.what)));
            }
        };
        if !status.created && self.adoption == AdoptionPolicy::Fail {
            let words =
                format!("{} already exists in the broker, and spec.adoptionPolicy is Fail", self.what);
            return Err(Error::AlreadyExists(words));
        }
        let differences = compare(&there).list();
        if differences.is_empty() {
            return Ok(false);
        }
        let approved = self.approve(client, Some(&self.body)).await?;
        // The broker decides, because it may treat two different values as equal.
        let written = self.redeclare(client, &approved.path, &differences).await;
        drop(approved);
        match (written, &self.update) {
            (Ok(_), Update::InPlace | Update::Previewed(_)) => Ok(true),
            (Ok(written), Update::Recreated { .. }) => Ok(written == WriteResult::Created),
            (
                Err(Error::Refused(reason)),
                Update::Recreated { policy, precondition, bindings: (_, lists), .. },
            ) if reason.contains(IS_OTHERWISE) => self
                .recreate(client, status, (*policy, *precondition), lists, &differences.join("; "))
                .await
                .map(|()| true),
            (Err(error), _) => Err(error),
        }
    }

    /// Declares an existing object again. A value from an earlier default is accepted too, because a change of the
    /// default must not recreate the object.
    async fn redeclare(
        &self,
        client: &BrokerClient,
        path: &str,
        differences: &[String],
    ) -> Result<WriteResult, Error> {
        let written = client.put(path, &self.body).await;
        if let Update::Recreated { earlier_default: Some((name, value)), .. } = &self.update
            && matches!(&written, Err(Error::Refused(reason)) if reason.contains(&format!("{IS_OTHERWISE} {name} ")))
            // The comparison omits only the value of the default, so the object has that value.
            && !differences.iter().any(|it| it.starts_with(name))
        {
            let mut body = self.body.clone();
            body["arguments"][*name] = Value::from(*value);
            return match client.put(path, &body).await {
                // Some arguments are valid with the default, but invalid if the declaration names its value.
                Err(Error::Refused(reason)) if !reason.contains(IS_OTHERWISE) => Ok(WriteResult::Updated),
                repeated => repeated,
            };
        }
        written
    }

    /// Approves a `PUT` of `body`, or else a deletion, with a preview if the object needs one.
    pub async fn approve<'a>(
        &self,
        client: &'a BrokerClient,
        body: Option<&Value>,
    ) -> Result<Approved<'a>, Error> {
        let Update::Previewed(limit) = self.update else { return Ok(Approved::without_preview(&self.path)) };
        let method = if body.is_some() { Method::PUT } else { Method::DELETE };
        let consent = format!("spec.maxRemovedMessages is {limit}");
        preview::approve(client, (method, &self.path, body), limit, &consent).await
    }

    /// Creates the object with its mark, and records in the status whether the operator owns it.
    pub async fn make(&self, client: &BrokerClient, status: &mut DeclaredStatus) -> Result<(), Error> {
        let approved = self.approve(client, Some(&self.body)).await?;
        // The mark comes first, so that nothing is left without one if the operator stops in between.
        self.mark.set(client).await?;
        let written = client.put(&approved.path, &self.body).await;
        drop(approved);
        let is_in_doubt =
            |error: &Error| error.is_broker_unavailable() || matches!(error, Error::Unavailable(_));
        if !written.as_ref().is_err_and(is_in_doubt) {
            // If somebody else was quicker, the object is not ours.
            status.created = matches!(written, Ok(WriteResult::Created));
            if !status.created {
                self.mark.clear(client).await?;
            }
        }
        written.map(drop)
    }

    /// Deletes the object from the broker, like `preview::delete`.
    pub async fn delete(&self, client: &BrokerClient, guard: Option<Precondition>) -> Result<(), Error> {
        // A preview examines the whole virtual host, which is too costly for every queue that waits to be drained.
        if let Some(Precondition::Drained) = guard
            && let ReadResult::Found(Backlog { messages: Some(messages @ 1..), .. }) =
                client.get::<Backlog>(&self.path).await?
        {
            return Err(Error::NotEmpty(format!("{} is not empty: it has {messages} messages", self.what)));
        }
        preview::delete(client, &self.path, guard).await
    }

    /// A queue whose consumers keep up is empty, but would miss the messages that arrive while it is recreated.
    async fn require_idle(&self, client: &BrokerClient) -> Result<(), Error> {
        let path = with_parameter(&self.path, &format!("msg_rates_age={IDLE_SECONDS}&msg_rates_incr=5"));
        match client.find::<Backlog>(&path).await? {
            Some(queue) if queue.is_receiving() => Err(Error::NotEmpty(format!(
                "it has {} messages, and has received some in the last {IDLE_SECONDS} s, so stop its publishers",
                queue.messages.unwrap_or_default()
            ))),
            _ => Ok(()),
        }
    }

    async fn recreate(
        &self,
        client: &BrokerClient,
        status: &mut DeclaredStatus,
        (policy, precondition): (UpdatePolicy, Precondition),
        binding_lists: &[String],
        differences: &str,
    ) -> Result<(), Error> {
        let guard = match policy {
            UpdatePolicy::Fail | UpdatePolicy::InPlace => {
                return Err(Error::Differs(format!("{} cannot be changed: {differences}", self.what)));
            }
            _ if !status.created => {
                let words = "cannot be recreated, because the operator did not create it";
                return Err(Error::Differs(format!("{} {words}: {differences}", self.what)));
            }
            UpdatePolicy::Recreate => None,
            UpdatePolicy::RecreateIfEmpty => Some(precondition),
        };
        saved_bindings::save(client, binding_lists, status).await?;
        let deletion = async {
            if let Some(Precondition::Drained) = guard {
                self.require_idle(client).await?;
            }
            self.delete(client, guard).await
        };
        match deletion.await {
            Err(Error::Refused(reason) | Error::NotEmpty(reason)) => {
                status.saved_bindings.clear();
                let words = "cannot be recreated yet";
                Err(Error::Differs(format!("{} {words}: {reason}; {differences}", self.what)))
            }
            Err(error) => Err(error),
            Ok(()) => self.make(client, status).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker_client::FoundQueue;
    use axum::Router;
    use axum::http::{Method, StatusCode, Uri};
    use serde_json::json;
    use std::sync::{Arc, Mutex};

    /// Changes a queue with x-max-length 7 to 9, in a broker that refuses that for this reason. Returns the
    /// outcome and the requests.
    async fn changed(policy: UpdatePolicy, refusal: &'static str) -> (String, Vec<Method>) {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let requests = Arc::clone(&seen);
        let broker = Router::new().fallback(async move |method: Method, address: Uri| {
if address.path().starts_with("/api/owners") {
return (StatusCode::OK, json!({ "owner": crate::names::MANAGER }).to_string());
}
            requests.lock().unwrap().push(method.clone());
            let is_deleted = requests.lock().unwrap().contains(&Method::DELETE);
            let queue = json!({
                "name": "q", "vhost": "/", "durable": true, "auto_delete": false, "arguments": { "x-max-length": 7 },
            });
            match method {
                Method::GET => (StatusCode::OK, queue.to_string()),
                Method::PUT if is_deleted => (StatusCode::CREATED, String::new()),
                Method::PUT => (StatusCode::BAD_REQUEST, json!({ "reason": refusal }).to_string()),
                _ => (StatusCode::NO_CONTENT, String::new()),
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = BrokerClient::new(listener.local_addr().unwrap().to_string(), "a", "b").unwrap();
        let declared_object = DeclaredObject {
            mark: Mark::new("queues", ("/", "q")),
            what: "queue 'q'".into(),
            path: "/api/queues/%2F/q".into(),
            body: json!({}),
            adoption: AdoptionPolicy::Adopt,
            update: Update::Recreated {
                bindings: Default::default(),
                earlier_default: None,
                policy,
                precondition: Precondition::Drained,
            },
        };
        let mut status = DeclaredStatus { created: true, ..DeclaredStatus::default() };
        let wanted = serde_json::from_value(json!({ "x-max-length": 9 })).unwrap();
        let compare =
            |there: &FoundQueue| Differences::default().arguments(&there.arguments.arguments(), &wanted);
        let outcome = tokio::select! {
            outcome = declared_object.apply(&client, &mut status, compare) => outcome,
            ended = axum::serve(listener, broker) => panic!("the server has ended: {ended:?}"),
        };
        let outcome = outcome.map_or_else(|error| error.to_string(), |changed| format!("changed: {changed}"));
        let seen = seen.lock().unwrap().clone();
        (outcome, seen)
    }

    const OTHERWISE: &str = "queue 'q': it exists with x-max-length 7, but is declared with x-max-length 9";

    #[tokio::test]
    async fn a_different_existing_queue_stays_and_both_values_are_reported() {
        let (outcome, requests) = changed(UpdatePolicy::Fail, OTHERWISE).await;
        let expected = "queue 'q' cannot be changed: x-max-length is 7 in the broker and 9 in the spec";
        assert_eq!(outcome, expected);
        assert_eq!(requests, [Method::GET, Method::PUT]);
    }

    #[tokio::test]
    async fn a_queue_is_recreated_only_if_the_broker_accepts_the_declaration() {
        let (outcome, requests) = changed(UpdatePolicy::Recreate, OTHERWISE).await;
        assert_eq!(outcome, "changed: true");
        assert_eq!(requests, [Method::GET, Method::PUT, Method::DELETE, Method::PUT]);
        let invalid = "invalid arg 'x-max-length' for queue 'q': expected integer";
        let (outcome, requests) = changed(UpdatePolicy::Recreate, invalid).await;
        assert_eq!(outcome, invalid);
        assert_eq!(requests, [Method::GET, Method::PUT]);
    }
}

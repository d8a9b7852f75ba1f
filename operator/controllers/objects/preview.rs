//! Asks the broker what a change would do to messages, and makes the change only if the resource allows that.
//!
//! Only the totals of a preview decide, so whatever the broker learns to count is protected without a change here.
//!
//! A preview and its change hold the broker's removal lock. Two concurrent deletions could otherwise both be approved,
//! because each preview counts on the route that the other one removes.

use crate::broker_client::{BrokerClient, FoundPreview, with_parameter};
use crate::error::Error;
use http::Method;
use serde_json::Value;
use tokio::sync::MutexGuard;

/// Fails with `Error::Deferred` while a resource must not take a step that can lose messages.
pub type Gate<'a> = &'a (dyn Fn() -> Result<(), Error> + Sync);

/// A condition of a deletion that the broker checks in addition to the preview.
#[derive(Clone, Copy)]
pub enum Precondition {
    None,
    /// The exchange has no outgoing bindings.
    Unused,
    /// The queue has no messages, whether they are ready, unacknowledged or in a transaction.
    Drained,
}

/// An approved change. Keep it until the broker has responded to the change.
pub struct Approved<'a> {
    /// The path of the request, with the token of its preview.
    pub path: String,
    _lock: Option<MutexGuard<'a, ()>>,
}

impl Approved<'_> {
    /// Approves a change that needs no preview.
    pub fn without_preview(path: &str) -> Self {
        Self { path: path.to_owned(), _lock: None }
    }
}

/// Approves a request, unless it may remove more than `limit` messages. `consent` names the field of the resource
/// that sets the limit.
pub async fn approve<'a>(
    client: &'a BrokerClient,
    (method, path, body): (Method, &str, Option<&Value>),
    limit: i64,
    consent: &str,
) -> Result<Approved<'a>, Error> {
    let lock = client.lock_removals().await;
    let preview = client.dry_run(method, path, body).await?;
    if let Some(harm) = harm(&preview, limit) {
        return Err(Error::WouldRemoveMessages(format!("the change {harm}; {consent}")));
    }
    Ok(Approved { path: with_parameter(path, &format!("confirm={}", token(&preview)?)), _lock: Some(lock) })
}

/// Deletes the object at `path`. With a `guard`, it fails with `Error::NotEmpty` instead of removing any message.
pub async fn delete(client: &BrokerClient, path: &str, guard: Option<Precondition>) -> Result<(), Error> {
    let _lock = client.lock_removals().await;
    let Some(precondition) = guard else { return client.delete(path).await };
    let path = match precondition {
        Precondition::Unused => with_parameter(path, "if-unused=true"),
        Precondition::None | Precondition::Drained => path.to_owned(),
    };
    let preview = match client.dry_run(Method::DELETE, &path, None).await {
        Err(Error::Missing(_)) => return Ok(()),
        preview => preview?,
    };
    if let Some(harm) = harm(&preview, 0) {
        return Err(Error::NotEmpty(format!("the deletion {harm}")));
    }
    let token = token(&preview)?;
    let path = match precondition {
        // The broker accepts no token with this condition. It covers the queue's own messages, even in transactions, and
        // the lock covers the routes.
        Precondition::Drained => with_parameter(&path, "if-empty=true&if-drained=true"),
        Precondition::None | Precondition::Unused => with_parameter(&path, &format!("confirm={token}")),
    };
    match client.delete(&path).await {
        Err(Error::Refused(reason)) => Err(Error::NotEmpty(reason)),
        outcome => outcome,
    }
}

/// Describes the messages that the deletion of the object at `path` would remove, if there are any.
pub async fn harm_of_deletion(client: &BrokerClient, path: &str) -> Result<Option<String>, Error> {
    Ok(harm(&client.dry_run(Method::DELETE, path, None).await?, 0))
}

/// What a change that needs no approval may do to messages.
pub enum Risk {
    None,
    /// The preview has failed.
    Unknown,
    /// A description of the harm.
    Harm(String),
}

/// Previews a request. This never fails, because the change must take effect even without a preview.
pub async fn risk(client: &BrokerClient, method: Method, path: &str, body: Option<&Value>) -> Risk {
    let preview = match client.dry_run(method, path, body).await {
        Ok(preview) => preview,
        // The request itself will fail in the same way.
        Err(Error::Refused(_) | Error::Missing(_)) => return Risk::None,
        Err(_) => return Risk::Unknown,
    };
    let routes = preview.lose_dead_lettering;
    let routes = (routes > 0).then(|| format!("would remove the dead-letter route of {routes} queues"));
    let parts: Vec<_> = routes.into_iter().chain(harm(&preview, 0)).collect();
    if !parts.is_empty() {
        Risk::Harm(parts.join(", and "))
    } else if preview.destructive {
        Risk::Harm("could remove messages, a queue, a bridge or an alternate exchange".into())
    } else {
        Risk::None
    }
}

/// Describes what a change would remove, if that may exceed `limit` messages.
fn harm(preview: &FoundPreview, limit: i64) -> Option<String> {
    let FoundPreview { would_lose, would_dead_letter, would_expire, queues, bridges, .. } = preview;
    if i128::from(*would_lose) + i128::from(*would_dead_letter) + i128::from(*would_expire) <= limit.into() {
        let name = &bridges.iter().find(|bridge| bridge.would_lose.is_none())?.name;
        return Some(format!(
            "would lose the buffer of bridge '{name}', which cannot be counted while the bridge is not connected"
        ));
    }
    let mut parts = vec![format!("would lose up to {would_lose} messages")];
    parts.extend((*would_dead_letter > 0).then(|| format!("dead-letter {would_dead_letter}")));
    parts.extend((*would_expire > 0).then(|| format!("shorten the time to live of {would_expire}")));
    parts.extend(match bridges.iter().find(|bridge| bridge.would_lose > Some(0)) {
        Some(bridge) => Some(format!("for example in the buffer of bridge '{}'", bridge.name)),
        None => queues.first().map(|queue| format!("for example in {}", describe_queue(&queue.name))),
    });
    Some(parts.join(", "))
}

/// Names a queue in a message. The broker's own queues for MQTT are described by their content, because users do not
/// manage them.
pub fn describe_queue(name: &str) -> String {
    match name.strip_prefix("amq.mqtt.") {
        Some("retained") => "retained MQTT messages".into(),
        Some(_) => "the state of MQTT clients, such as wills".into(),
        None => format!("queue '{name}'"),
    }
}

fn token(preview: &FoundPreview) -> Result<String, Error> {
    let uncounted = || Error::Unavailable("the messages of an affected queue cannot be counted".into());
    preview.confirm.clone().ok_or_else(uncounted)
}

#[cfg(test)]
mod tests {
    use crate::broker_client::{BrokerClient, Locks};
    use crate::controllers::fake_kubernetes::{preview, supported_broker};
    use crate::controllers::objects::declared_object::{DeclaredObject, Update};
    use crate::controllers::objects::differences::Differences;
    use crate::controllers::objects::ownership::Mark;
    use crate::crd::{AdoptionPolicy, DeclaredStatus};
    use axum::http::{Method, StatusCode, Uri};
    use serde_json::{Value, json};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};

    /// Applies a policy whose preview counts 6 messages. Returns the reason of the error and the queries of the writes.
    async fn apply(update: Update, status_of_read: StatusCode) -> String {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let writes = Arc::clone(&seen);
        let broker = supported_broker().fallback(async move |method: Method, uri: Uri| {
            if uri.path().starts_with("/api/owners") {
                return (StatusCode::OK, json!({ "owner": crate::names::MANAGER }).to_string());
            } else if method == Method::GET {
                return (status_of_read, json!({ "reason": "no policy" }).to_string());
            }
            writes.lock().unwrap().push(uri.query().unwrap_or("plain").to_owned());
            (StatusCode::OK, preview(Some("t"), [1, 2, 3]))
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = BrokerClient::new(listener.local_addr().unwrap().to_string(), "a", "b").unwrap();
        let object = DeclaredObject {
            mark: Mark::new("policies", ("/", "p")),
            what: "policy 'p'".into(),
            path: "/api/policies/%2F/p".into(),
            body: json!({}),
            adoption: AdoptionPolicy::Adopt,
            update,
        };
        let mut status = DeclaredStatus::default();
        let compare = |_: &Value| Differences::default().property("priority", 1, 2);
        let outcome = tokio::select! {
            outcome = object.apply(&client, &mut status, compare) => outcome,
            ended = axum::serve(listener, broker) => panic!("the server has ended: {ended:?}"),
        };
        format!(
            "{}: {}",
            outcome.as_ref().err().map_or("ok", |it| it.reason()),
            seen.lock().unwrap().join(" ")
        )
    }

    /// Deletes an object of a kind that the operator does not know.
    async fn delete(lost: u64, token: Option<&'static str>) -> String {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let writes = Arc::clone(&seen);
        let broker = supported_broker().fallback(async move |uri: Uri| {
            writes.lock().unwrap().push(uri.query().unwrap_or("plain").to_owned());
            preview(token, [lost, 0, 0])
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = BrokerClient::new(listener.local_addr().unwrap().to_string(), "a", "b").unwrap();
        let outcome = tokio::select! {
            outcome = super::delete(&client, "/api/novelties/n", Some(super::Precondition::None)) => outcome,
            ended = axum::serve(listener, broker) => panic!("the server has ended: {ended:?}"),
        };
        format!(
            "{}: {}",
            outcome.as_ref().err().map_or("ok", super::Error::reason),
            seen.lock().unwrap().join(" ")
        )
    }

    #[tokio::test]
    async fn any_deletion_follows_its_preview() {
        assert_eq!(delete(0, Some("t")).await, "ok: dry_run=true confirm=t");
        assert_eq!(delete(1, Some("t")).await, "NotEmpty: dry_run=true");
        assert_eq!(delete(0, None).await, "Unavailable: dry_run=true");
    }

    #[tokio::test]
    async fn the_last_of_two_routes_stays_if_both_are_deleted_at_once() {
        let routes = Arc::new(AtomicUsize::new(2));
        let left = Arc::clone(&routes);
        let broker = supported_broker().fallback(async move |uri: Uri| {
            if uri.query() != Some("dry_run=true") {
                left.fetch_sub(1, Ordering::SeqCst);
                return String::new();
            }
            let lost = if left.load(Ordering::SeqCst) == 1 { 10 } else { 0 };
            // A concurrent preview would arrive during this time.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            preview(Some("t"), [lost, 0, 0])
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, locks) = (listener.local_addr().unwrap().to_string(), Arc::<Locks>::default());
        // A broker gets a new client whenever it is searched for again.
        let delete = async |path: &str| {
            let client = BrokerClient::new(address.clone(), "a", "b").unwrap().with_locks(Arc::clone(&locks));
            super::delete(&client, path, Some(super::Precondition::Drained)).await
        };
        let outcomes = tokio::select! {
            outcomes = futures::future::join(delete("/api/queues/a"), delete("/api/queues/b")) => outcomes,
            ended = axum::serve(listener, broker) => panic!("the server has ended: {ended:?}"),
        };
        assert!(matches!(outcomes, (Ok(()), Err(super::Error::NotEmpty(_)))), "{outcomes:?}");
        assert_eq!(routes.load(Ordering::SeqCst), 1);
    }

    #[tokio::test]
    async fn a_policy_is_written_only_if_its_preview_is_within_the_limit() {
        for read in [StatusCode::OK, StatusCode::NOT_FOUND] {
            assert_eq!(apply(Update::Previewed(5), read).await, "WouldRemoveMessages: dry_run=true");
            assert_eq!(apply(Update::Previewed(6), read).await, "ok: dry_run=true confirm=t");
            assert_eq!(apply(Update::InPlace, read).await, "ok: plain");
        }
    }
}

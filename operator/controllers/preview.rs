//! Compares the broker's preview of a change with the number of messages that it may remove.

use crate::error::Error;
use fairlead_api::preview::{Preview, Previewed};

/// Returns the token that confirms a change, unless the change may remove more than `limit` messages. `consent`
/// names the field of the resource that sets the limit.
pub fn approve(Previewed { preview }: Previewed, limit: i64, consent: &str) -> Result<String, Error> {
    let Preview { confirm, would_lose, would_dead_letter, would_expire, queues, .. } = *preview;
    if i128::from(would_lose) + i128::from(would_dead_letter) + i128::from(would_expire) > limit.into() {
        let queue = queues.first().map_or("", |queue| &queue.name);
        return Err(Error::WouldRemoveMessages(format!(
            "the change would lose up to {would_lose} messages, dead-letter {would_dead_letter} and shorten the time \
             to live of {would_expire}, for example in queue '{queue}'; {consent}"
        )));
    }
    confirm.ok_or_else(|| Error::Unavailable("the messages of an affected queue cannot be counted".into()))
}

#[cfg(test)]
mod tests {
    use crate::broker_client::BrokerClient;
    use crate::controllers::declared_object::{DeclaredObject, Update};
    use crate::controllers::differences::Differences;
    use crate::controllers::ownership::Mark;
    use crate::crd::{AdoptionPolicy, DeclaredStatus};
    use axum::http::{Method, StatusCode, Uri};
    use serde_json::{Value, json};
    use std::sync::{Arc, Mutex};

    /// Applies a policy whose preview counts 6 messages. Returns the reason of the error and the queries of the writes.
    async fn apply(update: Update, status_of_read: StatusCode) -> String {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let writes = Arc::clone(&seen);
        let broker = axum::Router::new().fallback(async move |method: Method, uri: Uri| {
            if uri.path().starts_with("/api/owners") {
                return (StatusCode::OK, json!({ "owner": crate::names::MANAGER }).to_string());
            } else if method == Method::GET {
                return (status_of_read, json!({ "reason": "no policy" }).to_string());
            }
            writes.lock().unwrap().push(uri.query().unwrap_or("plain").to_owned());
            let preview = json!({
                "confirm": "t", "would_lose": 1, "would_dead_letter": 2, "would_expire": 3, "queues": [],
            });
            (StatusCode::OK, json!({ "preview": preview }).to_string())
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

    #[tokio::test]
    async fn a_policy_is_written_only_if_its_preview_is_within_the_limit() {
        for read in [StatusCode::OK, StatusCode::NOT_FOUND] {
            assert_eq!(apply(Update::Previewed(5), read).await, "WouldRemoveMessages: dry_run=true");
            assert_eq!(apply(Update::Previewed(6), read).await, "ok: dry_run=true confirm=t");
            assert_eq!(apply(Update::InPlace, read).await, "ok: plain");
        }
    }
}

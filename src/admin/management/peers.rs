//! Requests between the HTTP APIs of nodes, and responses that combine several nodes.
//!
//! The engine carries the requests over its links as JSON. Their form is part of the cluster format.

use crate::cluster::{full_name, other_nodes};
use crate::diagnostics::discards::{DiscardScope, Discards};
use crate::model::broker::NodeResources;
use crate::openapi::{Operation, Output};
use crate::sessions::SessionId;
use crate::{AppState, events};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fairlead_engine::clients::ClientQuery;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::to_string;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);
const MISSING_NODES: &str = "x-fairlead-missing-nodes";
const ESCAPED_IN_LIST: &AsciiSet = &CONTROLS.add(b',').add(b'%');

#[derive(Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// Returns an optional `Login`.
    Session(SessionId),
    /// Returns null.
    EndSession(SessionId),
    /// Returns a list of `Event`.
    Events { refused: Option<bool> },
    /// Returns `NodeResources`.
    Resources,
    /// Returns `Discards`.
    Discards(DiscardScope),
}

/// Lets this node respond to the requests of the others.
pub(crate) fn start_responding(state: &AppState) {
    let (sessions, node) = (Arc::clone(&state.sessions), Arc::clone(&state.options.node));
    // The broker owns the responder.
    let broker = Arc::downgrade(&state.broker);
    state.administration.set_api_responder(move |request| {
        let broker = broker.upgrade()?;
        let response = match serde_json::from_str(request).ok()? {
            PeerRequest::Session(id) => to_string(&sessions.find_issued(&id, broker.administration())),
            PeerRequest::EndSession(id) => {
                sessions.end(&id);
                to_string(&())
            }
            PeerRequest::Events { refused } => to_string(&events::latest(&node, refused)),
            PeerRequest::Discards(scope) => to_string(&Discards::of_this_node(&broker, &scope)),
            PeerRequest::Resources => to_string(&NodeResources::new(broker.reports())),
        };
        response.ok()
    });
}

async fn ask<T: DeserializeOwned>(
    state: &AppState,
    node: Option<&str>,
    request: &PeerRequest,
) -> BTreeMap<String, T> {
    let Ok(request) = to_string(request) else { return BTreeMap::new() };
    let query = ClientQuery::Api { node: node.map(str::to_owned), request };
    let responses = state.broker.operations().ask_other_nodes(&query, TIMEOUT).await.into_iter();
    responses
        .filter_map(|(name, it)| Some((full_name(&name), serde_json::from_str(&it?.api?).ok()?)))
        .collect()
}

/// Asks the node with this short name. Returns `None` if it does not respond in time.
pub(crate) async fn ask_one<T: DeserializeOwned>(
    state: &AppState,
    node: &str,
    request: &PeerRequest,
) -> Option<T> {
    ask(state, Some(node), request).await.into_values().next()
}

/// Returns the responses of the other nodes by their full names.
pub(crate) async fn ask_all<T: DeserializeOwned>(
    state: &AppState,
    request: &PeerRequest,
) -> Gathered<BTreeMap<String, T>> {
    let value = ask(state, None, request).await;
    Gathered {
        missing: other_nodes(state).into_keys().filter(|name| !value.contains_key(name)).collect(),
        value,
    }
}

/// Data from several nodes. As a response, it names the missing nodes in a header.
#[derive(Default)]
pub(crate) struct Gathered<T> {
    pub(crate) value: T,
    /// The full names of the members that did not respond.
    pub(crate) missing: BTreeSet<String>,
}

impl<T: IntoResponse> IntoResponse for Gathered<T> {
    fn into_response(self) -> Response {
        let names: Vec<_> =
            self.missing.iter().map(|name| utf8_percent_encode(name, ESCAPED_IN_LIST).to_string()).collect();
        ((!names.is_empty()).then(|| [(MISSING_NODES, names.join(","))]), self.value).into_response()
    }
}

impl<T: Output> Output for Gathered<T> {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
        operation.response_header(
            StatusCode::OK,
            MISSING_NODES,
            "The nodes that did not respond, separated by commas.",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn check<T: Serialize + DeserializeOwned>(sent: Value) {
        assert_eq!(serde_json::to_value(T::deserialize(&sent).unwrap()).unwrap(), sent);
    }

    #[test]
    fn requests_and_responses_keep_the_form_of_format_8() {
        let id = [7; 32];
        check::<Vec<PeerRequest>>(
            json!([{"Session": id}, {"EndSession": id}, {"Events": {"refused": true}}, "Resources"]),
        );
        check::<crate::sessions::Login>(json!({"user": "ann", "expires_at": 1}));
        check::<events::Event>(json!({
            "time": 1, "node": "a", "message": "m", "refused": true, "user": "ann", "fields": {"peer": "p"},
        }));
        check::<NodeResources>(json!({
            "version": "1", "uptime": 1, "mem_used": 2, "mem_limit": 3, "disk_free": 4, "disk_free_limit": 5,
            "sockets_used": 6, "sockets_total": 7,
        }));
    }

    #[test]
    fn discard_counts_keep_the_form_of_format_10() {
        check::<PeerRequest>(json!({"Discards": {"vhosts": ["/"], "queue": "q"}}));
        check::<Discards>(json!({
            "total": 1, "reasons": {"expired": 1},
            "sources": [{"vhost": "/", "kind": "queue", "name": "q", "reason": "expired", "messages": 1, "last_at": 2}],
        }));
    }
}

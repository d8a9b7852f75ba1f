//! Lists and closes the clients of this broker, and those of the other nodes.

use super::{full_name, other_nodes};
use crate::AppState;
use crate::answers::Fault;
use crate::openapi::{Input, Operation};
use crate::peers::Gathered;
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use fairlead_engine::clients::{ClientQuery, Clients};
use fairlead_engine::report::{ChannelReport, ConnectionReport, ConsumerReport, PublisherReport};
use fairlead_kernel::refusal::Unavailable;
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// A list leaves out the nodes that take longer.
const LIST_WITHIN: Duration = Duration::from_millis(500);
const CLOSE_WITHIN: Duration = Duration::from_secs(5);

/// A report with the full name of the node that it is from.
pub(crate) struct OnNode<T> {
    pub(crate) node: Arc<str>,
    report: T,
}

impl<T> Deref for OnNode<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.report
    }
}

/// Selects the nodes that a response covers.
#[derive(Default, Deserialize, JsonSchema)]
pub(crate) struct Scope {
    /// With `cluster`, all nodes are asked.
    scope: Option<Extent>,
    /// The members that have not responded during this request.
    #[serde(skip)]
    missing: BTreeSet<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Extent {
    Cluster,
}

impl<S: Sync> FromRequestParts<S> for Scope {
    type Rejection = QueryRejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Scope, QueryRejection> {
        Ok(Query::try_from_uri(&parts.uri)?.0)
    }
}

impl Input for Scope {
    fn describe(operation: &mut Operation<'_>) {
        operation.query_last::<Scope>();
    }
}

impl Scope {
    pub(crate) fn cluster() -> Scope {
        Scope { scope: Some(Extent::Cluster), missing: BTreeSet::new() }
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.scope.is_some()
    }

    /// Adds the names of the missing nodes to a response.
    pub(crate) fn respond<T>(self, response: Result<T, Fault>) -> Result<Gathered<T>, Fault> {
        Ok(Gathered { value: response?, missing: self.missing })
    }

    async fn gather<T>(
        &mut self,
        state: &AppState,
        query: ClientQuery,
        list: fn(Clients) -> Vec<T>,
    ) -> Vec<OnNode<T>> {
        let operations = state.broker.operations();
        let mut answers = vec![(Arc::clone(&state.options.node), operations.ask_about_clients(&query))];
        if self.is_cluster() || state.options.cluster.as_ref().is_some_and(|cluster| cluster.lists_all_nodes)
        {
            let others = operations.ask_other_nodes(&query, LIST_WITHIN).await;
            answers.extend(
                others.into_iter().filter_map(|(name, clients)| Some((full_name(&name).into(), clients?))),
            );
            let members = other_nodes(state).into_keys();
            self.missing.extend(members.filter(|name| answers.iter().all(|(node, _)| **node != **name)));
        }
        // Every node returns the same order, so that pages can be requested through a load balancer.
        answers.sort_by(|left, right| left.0.cmp(&right.0));
        let locate = |(node, clients)| {
            list(clients).into_iter().map(move |report| OnNode { node: Arc::clone(&node), report })
        };
        answers.into_iter().flat_map(locate).collect()
    }

    pub(crate) async fn connections(&mut self, state: &AppState) -> Vec<OnNode<ConnectionReport>> {
        self.gather(state, ClientQuery::Connections, |clients| clients.connections).await
    }

    pub(crate) async fn channels(&mut self, state: &AppState) -> Vec<OnNode<ChannelReport>> {
        self.gather(state, ClientQuery::Channels, |clients| clients.channels).await
    }

    pub(crate) async fn consumers(&mut self, state: &AppState) -> Vec<OnNode<ConsumerReport>> {
        self.gather(state, ClientQuery::Consumers, |clients| clients.consumers).await
    }

    pub(crate) async fn full_consumers(&mut self, state: &AppState) -> Vec<ConsumerReport> {
        let all = self.gather(state, ClientQuery::FullConsumers, |clients| clients.consumers).await;
        all.into_iter().map(|it| it.report).collect()
    }

    /// The consumers of a queue, and its recent publishers with the newest first.
    pub(crate) async fn clients_of_queue(
        &mut self,
        state: &AppState,
        vhost: &str,
        queue: &str,
    ) -> (Vec<OnNode<ConsumerReport>>, Vec<PublisherReport>) {
        let query = ClientQuery::OfQueue { vhost: vhost.to_owned(), queue: queue.to_owned() };
        let answers = self.gather(state, query, |clients| vec![clients]).await;
        let (mut consumers, mut publishers) = (Vec::new(), Vec::new());
        for OnNode { node, report } in answers {
            consumers.extend(
                report.consumers.into_iter().map(|report| OnNode { node: Arc::clone(&node), report }),
            );
            publishers.extend(report.publishers);
        }
        publishers.sort_by_key(|it| std::cmp::Reverse(it.last_at));
        (consumers, publishers)
    }
}

/// The outcome of a request that closes connections on all nodes.
pub(crate) struct Closed {
    pub(crate) names: Vec<String>,
    /// A node that may still have such connections.
    silent_node: Option<Arc<str>>,
}

impl Closed {
    /// Fails if a node has not answered.
    pub(crate) fn check_complete(&self) -> Result<(), Fault> {
        self.silent_node
            .as_ref()
            .map_or(Ok(()), |node| Err(Fault::Refused(Unavailable::Node(node.to_string()).into())))
    }
}

pub(crate) async fn close(state: &AppState, query: &ClientQuery) -> Closed {
    let operations = state.broker.operations();
    let mut closed = Closed { names: operations.ask_about_clients(query).closed, silent_node: None };
    if matches!(query, ClientQuery::Close { .. }) && !closed.names.is_empty() {
        return closed;
    }
    for (node, answer) in operations.ask_other_nodes(query, CLOSE_WITHIN).await {
        match answer {
            Some(clients) => closed.names.extend(clients.closed),
            None => closed.silent_node = Some(node),
        }
    }
    closed
}

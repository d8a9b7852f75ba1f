//! Lists and closes the clients of this broker, and those of the other nodes.

use super::full_name;
use crate::AppState;
use crate::answers::Fault;
use fairlead_engine::clients::{ClientQuery, Clients};
use fairlead_engine::report::{ChannelReport, ConnectionReport, ConsumerReport};
use fairlead_kernel::refusal::Unavailable;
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

async fn gather<T>(state: &AppState, query: ClientQuery, list: fn(Clients) -> Vec<T>) -> Vec<OnNode<T>> {
    let operations = state.broker.operations();
    let mut answers = vec![(Arc::clone(&state.options.node), operations.ask_about_clients(&query))];
    if state.options.cluster.as_ref().is_some_and(|cluster| cluster.lists_all_nodes) {
        let others = operations.ask_other_nodes(&query, LIST_WITHIN).await;
        answers.extend(
            others.into_iter().filter_map(|(name, clients)| Some((full_name(&name).into(), clients?))),
        );
    }
    // Every node returns the same order, so that pages can be requested through a load balancer.
    answers.sort_by(|left, right| left.0.cmp(&right.0));
    let locate = |(node, clients)| {
        list(clients).into_iter().map(move |report| OnNode { node: Arc::clone(&node), report })
    };
    answers.into_iter().flat_map(locate).collect()
}

pub(crate) async fn connections(state: &AppState) -> Vec<OnNode<ConnectionReport>> {
    gather(state, ClientQuery::Connections, |clients| clients.connections).await
}

pub(crate) async fn channels(state: &AppState) -> Vec<OnNode<ChannelReport>> {
    gather(state, ClientQuery::Channels, |clients| clients.channels).await
}

pub(crate) async fn consumers(state: &AppState) -> Vec<OnNode<ConsumerReport>> {
    gather(state, ClientQuery::Consumers, |clients| clients.consumers).await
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

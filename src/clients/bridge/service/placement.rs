//! Chooses the node of a cluster that runs each bridge.
//!
//! Every node decides by itself, from the reports of the nodes that it is linked to. The decisions differ only for a
//! moment after a change. Two instances of a bridge are two consumers of one queue, so an overlap copies nothing.

use super::catalog::Bridge;
use crate::pump::{Job, Key, Status};
use crate::route::Place;
use fairlead_engine::Broker;
use fairlead_engine::clients::ClientQuery;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// What a node tells the others, as JSON. Fields may only be added.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    /// Whether the node runs bridges at the moment.
    pub(super) is_available: bool,
    /// The bridges that it knows although they are not stored, such as those of its configuration file.
    pub(super) own: BTreeSet<Key>,
    /// The key, revision and status of each bridge that is placed on it.
    pub(super) statuses: Vec<(Key, String, Status)>,
}

/// Asks the linked nodes. The report of a node that has not answered in time is `None`.
pub(super) async fn ask_nodes(broker: &Broker, with_statuses: bool) -> Vec<(Arc<str>, Option<Report>)> {
    let answers =
        broker.operations().ask_other_nodes(&ClientQuery::Bridges { with_statuses }, REPORT_TIMEOUT).await;
    let report =
        |json: Option<String>| json.and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default();
    answers.into_iter().map(|(node, answer)| (node, answer.map(|answer| report(answer.bridges)))).collect()
}

/// The last reports of the other nodes.
#[derive(Default)]
pub(super) struct Nodes(BTreeMap<Arc<str>, Report>);

impl Nodes {
    /// A silent node keeps its bridges until the cluster drops its link.
    pub(super) async fn refresh(&mut self, broker: &Broker) {
        let answers = ask_nodes(broker, false).await.into_iter();
        self.0 = answers
            .filter_map(|(node, report)| Some((Arc::clone(&node), report.or_else(|| self.0.remove(&node))?)))
            .collect();
    }

    /// Whether the node `own` runs this bridge. That is the node of its local queue, if possible, and otherwise the one
    /// with the highest hash of the node's and the bridge's names.
    pub(super) fn is_placed_on(
        &self,
        own: &str,
        bridge: &Bridge,
        job: Option<&Job>,
        broker: &Broker,
    ) -> bool {
        let can_run =
            |report: &Report| report.is_available && (bridge.is_shared || report.own.contains(&bridge.key));
        let others: Vec<&str> =
            self.0.iter().filter(|(_, report)| can_run(report)).map(|(node, _)| &**node).collect();
        if others.is_empty() {
            return true;
        }
        let queue_node = job.and_then(|job| match (job.route.local_target_queue(), &job.route.from) {
            (Some((vhost, queue)), _) => broker.bridging().node_of(vhost, queue),
            (None, Place::Local(vhost)) => broker.bridging().node_of(vhost, &job.source_queue()),
            (None, Place::Remote(_)) => None,
        });
        match queue_node {
            Some(None) => true,
            Some(Some(node)) if others.contains(&&*node) => false,
            _ => {
                let rank = |node: &str| {
                    crate::digest(format!("{node}\0{}\0{}", bridge.key.0, bridge.key.1).as_bytes())
                };
                let own = rank(own);
                others.into_iter().all(|node| rank(node) < own)
            }
        }
    }
}

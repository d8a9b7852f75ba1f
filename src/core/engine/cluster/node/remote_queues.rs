//! The cluster's implementation of the interface that this node's queues use to reach other nodes.

use super::Parts;
use crate::cluster::link::departures::as_publish;
use crate::cluster::link::nodes::owner_of;
use crate::cluster::map::Proposal;
use crate::cluster::transaction::verdict_for;
use crate::cluster::wire::Record;
use crate::model::Place;
use crate::queue::{Effect, Flight, Hold, Load, Owner, Placement, QueueCell, RemoteQueues};
use crate::runtime::Runtime;
use crate::store::{ReplicaVisitor, Store};
use crate::topology::{Change, VirtualHost};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::session::Outcome;
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::{QueueId, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl RemoteQueues for Parts {
    fn is_local(&self, queue: QueueId) -> bool {
        self.cluster.is_local(queue)
    }

    fn owner_name(&self, placement: Placement) -> Option<Arc<str>> {
        match placement {
            Placement::Remote(Owner { place: Place::Node(node), .. }) => {
                self.cluster.nodes().names.get(&node).cloned()
            }
            Placement::Remote(Owner { place: Place::Group(group), .. }) => {
                self.cluster.groups.leader_name(&self.cluster.nodes(), group)
            }
            Placement::Local => None,
        }
    }

    fn replica_names(&self, placement: Placement) -> Vec<Arc<str>> {
        match placement {
            Placement::Remote(Owner { place: Place::Group(group), .. }) => {
                self.cluster.groups.member_names(&self.cluster.nodes(), group)
            }
            _ => self.owner_name(placement).into_iter().collect(),
        }
    }

    fn confirms_later(&self) -> bool {
        true
    }

    fn journal_is_complete(&self) -> bool {
        false
    }

    fn last_recorded_queue(&self) -> Option<QueueId> {
        Some(QueueId(self.follower.last_recorded.load(Ordering::Acquire)))
    }

    fn blocked(&self) -> Option<&'static str> {
        self.blocking_reason()
    }

    fn announce_reply_address(&self, token: &str, queue: Option<QueueId>) {
        self.cluster.proposals.propose(
            &Proposal::of_fact(crate::cluster::map::Change::ReplyAddress(token.into(), queue)),
            None,
        );
    }

    fn is_cut_off(&self) -> bool {
        self.cluster.nodes().is_cut_off()
    }

    fn has_registered_queues(&self) -> bool {
        self.follower.is_following()
    }

    fn hold(
        &self,
        node: (&Runtime, Option<&Store>),
        to: (Place, &Load),
        letter: (u64, Effect),
        now: Time,
    ) -> Option<Hold> {
        self.cluster.links.departures.hold(&self.cluster.links, node, to, letter, now)
    }

    fn why_away(&self, place: Place) -> String {
        self.cluster.nodes().away(place).to_string()
    }

    fn send(
        &self,
        node: (&Runtime, Option<&Store>),
        targets: &[Arc<QueueCell>],
        entry: &NewEntry<'_>,
        flight: Option<&Flight>,
        now: Time,
    ) -> bool {
        self.cluster.links.departures.begin(&self.cluster.links, node, targets, entry, flight, now)
    }

    fn forward_last_message(&self, targets: &[Arc<QueueCell>], entry: &NewEntry<'_>, now: Time) {
        for peer in self.cluster.nodes().peers.values().filter(|peer| !peer.is_far_behind()) {
            let mut there = targets.to_vec();
            there.retain(|cell| owner_of(cell).is_some_and(|home| home.place == peer.place));
            if !there.is_empty() {
                peer.publish(
                    [(as_publish(entry, now), None)].into_iter(),
                    Record::publish_one(&there),
                    false,
                );
            }
        }
    }

    fn roll_back_parts(&self, transaction: u64, back: Outcome) {
        self.server
            .clients
            .branches
            .take(transaction)
            .into_iter()
            .for_each(|it| it.roll_back(&self.cluster, None, verdict_for(back)));
    }

    fn prepared_branches(&self) -> u64 {
        self.replicas.led_branches()
    }

    fn visit_replicas(&self, visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {
        self.replicas.visit_replicas(visit);
    }

    fn commit_deletions(&self, change: &mut Change<'_>, host: &VirtualHost, commands: Vec<TopologyCommand>) {
        // The journal records the deletion at once. The topology changes when the cluster has committed it.
        change.replace(Arc::clone(&change.current), commands);
        for command in change.commands() {
            if let TopologyCommand::DeleteQueue { id, name } = command {
                self.cluster.propose_deletion(host, *id, name);
            }
        }
    }
}

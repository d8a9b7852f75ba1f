//! Decides whether the group has a working leader, and reports the view to the host.

use std::sync::Arc;
use std::time::Duration;

use fairlead_cluster_api::replication::{GroupView, ReplicaId};
use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};

use super::convert::ToHost;
use super::instance::{Instance, Local, SILENCE_LIMIT};
use crate::raft::types::Types;
use crate::unless;

pub async fn report(instance: Arc<Instance>) {
    let Instance { local, raft, .. } = &*instance;
    let (mut all, mut server) = (raft.metrics(), raft.server_metrics());
    loop {
        let changed = local.changed.notified();
        let server_now = server.borrow_and_update().clone();
        let metrics = all.borrow_and_update().clone();
        if let Err(error) = &metrics.running_state {
            return local.fail(&format!("Raft has stopped: {error}"));
        }
        let (leads, remaining) = (metrics.state.is_leader(), leader_remaining(local, &metrics));
        let view = GroupView {
            term: metrics.current_term,
            leader: remaining.and(metrics.current_leader).map(ReplicaId),
            membership: metrics.membership_config.membership().to_host(),
        };
        publish(local, view, leads);
        // The full metrics change with every entry, so they are only watched while a leader waits for a majority, or
        // while they lag behind the server metrics, which openraft sends first.
        let lags =
            (server_now.vote, server_now.state, server_now.current_leader, &server_now.membership_config)
                != (metrics.vote, metrics.state, metrics.current_leader, &metrics.membership_config)
                || server_now.committed_membership_config != metrics.committed_membership_config;
        let raft_changed = if lags || (leads && remaining.is_none()) {
            all.changed().left_future()
        } else {
            async {
                loop {
                    server.changed().await?;
                    let mut next = server.borrow_and_update().clone();
                    // This field changes with every request of the leader, and does not affect the view.
                    next.last_leader_contact = server_now.last_leader_contact;
                    if next != server_now {
                        return Ok(());
                    }
                }
            }
            .right_future()
        };
        let wait = local.runtime().within(remaining.unwrap_or(SILENCE_LIMIT), unless(raft_changed, changed));
        if let Some(Some(Err(_))) = wait.await {
            // Without an error in the metrics, the runtime is shutting down.
            let running_state = all.borrow_watched().running_state.clone();
            return running_state.unwrap_or_else(|error| local.fail(&format!("Raft has stopped: {error}")));
        }
    }
}

fn publish(local: &Local, view: GroupView, leads: bool) {
    let (is_new, led) = {
        let state = local.state.lock();
        (state.view != view, state.leads)
    };
    if is_new || leads != led {
        local.change(|state| (state.view, state.leads) = (view.clone(), leads));
    }
    if is_new {
        local.host.set_view(view);
    }
}

/// How long the leader counts as working without a further message. `None` if there is no working leader.
fn leader_remaining(local: &Local, metrics: &RaftMetrics<Types>) -> Option<Duration> {
    let (contact, transferred_term) = {
        let state = local.state.lock();
        (state.leader_contact, state.transferred_term)
    };
    // A removed leader hands over by itself, and no replica tells it of the new term.
    let is_removed = [&metrics.committed_membership_config, &metrics.membership_config]
        .iter()
        .all(|config| config.get_node(&local.id()).is_none());
    let silence = if metrics.current_leader? != local.id() {
        let contact = contact.filter(|contact| contact.term == metrics.current_term)?;
        local
            .node
            .peers
            .is_alive(contact.sender)
            .then(|| local.runtime().now().saturating_sub(contact.time))?
    } else if !metrics.state.is_leader() || is_removed || transferred_term == Some(metrics.current_term) {
        return None;
    } else if metrics.membership_config.voter_ids().eq([local.id()]) {
        Duration::ZERO
    } else {
        metrics.last_quorum_acked?.into_inner().elapsed()
    };
    SILENCE_LIMIT.checked_sub(silence).filter(|remaining| !remaining.is_zero())
}

//! Decides whether a backup is complete without the members that are down, and the replicas that are damaged.

use super::coordinator::BackupError;
use crate::cluster::map::Map;
use crate::model::group_of;
use crate::store::outlives_restart;
use fairlead_cluster_api::NodeId;
use std::sync::Arc;

/// Checks that the other members have every confirmed message.
pub(super) fn check(map: &Map, absent: &[NodeId]) -> Result<(), BackupError> {
    // A merge would refuse such a backup, although all of its records can be read.
    if let Some((group, _)) =
        map.layout().groups.iter().find(|(_, it)| it.damaged.len() >= it.nodes.len().clamp(1, 2))
    {
        return Err(BackupError::Damaged(group.0));
    }
    for (node, name) in map.members().iter().filter(|(node, _)| absent.contains(node)) {
        let needed = |reason: String| Err(BackupError::Needed(Arc::clone(name), reason));
        // A member that is only slow or cut off could still declare queues.
        if map.is_running(*node) {
            return needed("the cluster has not declared it down yet".to_owned());
        }
        let mut queues = map.hosts().values().flat_map(|topology| topology.queues());
        let is_owned = |id| group_of(id).is_none() && map.owner_of(id) == Some(*node);
        if let Some(queue) = queues.find(|it| is_owned(it.id()) && outlives_restart(it.settings())) {
            return needed(format!("it has the only copy of queue {:?}", queue.name()));
        }
        if let Some(group) = map.layout().group_that_needs(*node, absent) {
            return needed(format!("group {} has no complete majority of replicas without it", group.0));
        }
    }
    Ok(())
}

//! Conversions between the engine's types and openraft's.

use std::collections::BTreeSet;

use fairlead_cluster_api::replication::{self as api, ReplicaId};

use crate::raft::types::{
    Data, Entry, LeaderId, LogId, Membership, Payload, SnapshotMeta, StoredMembership, Vote, log_id,
};

pub trait ToRaft<T> {
    fn to_raft(self) -> T;
}

pub trait ToHost<T> {
    fn to_host(self) -> T;
}

impl ToRaft<LogId> for api::EntryId {
    fn to_raft(self) -> LogId {
        log_id(self.term, self.index)
    }
}

impl ToHost<api::EntryId> for LogId {
    fn to_host(self) -> api::EntryId {
        api::EntryId { term: self.leader_id.term, index: self.index }
    }
}

impl ToRaft<Vote> for api::Vote {
    fn to_raft(self) -> Vote {
        Vote {
            leader_id: LeaderId { term: self.term, voted_for: self.voted_for.0 },
            committed: self.committed,
        }
    }
}

impl ToHost<api::Vote> for Vote {
    fn to_host(self) -> api::Vote {
        let LeaderId { term, voted_for } = self.leader_id;
        api::Vote { term, voted_for: ReplicaId(voted_for), committed: self.committed }
    }
}

impl ToRaft<BTreeSet<u64>> for &BTreeSet<ReplicaId> {
    fn to_raft(self) -> BTreeSet<u64> {
        self.iter().map(|id| id.0).collect()
    }
}

impl ToRaft<Membership> for &api::Membership {
    fn to_raft(self) -> Membership {
        Membership::new_with_defaults(
            self.voters.iter().map(ToRaft::to_raft).collect(),
            self.replicas.to_raft(),
        )
    }
}

impl ToHost<api::Membership> for &Membership {
    fn to_host(self) -> api::Membership {
        let voters = self.get_joint_config().iter().map(|set| set.iter().copied().map(ReplicaId).collect());
        api::Membership {
            voters: voters.collect(),
            replicas: self.nodes().map(|(id, _)| ReplicaId(*id)).collect(),
        }
    }
}

impl ToRaft<Entry> for api::Entry {
    fn to_raft(self) -> Entry {
        let payload = match self.payload {
            api::Payload::Blank => Payload::Blank,
            api::Payload::Data(bytes) => Payload::Normal(Data { bytes }),
            api::Payload::Membership(membership) => Payload::Membership(membership.to_raft()),
        };
        Entry { log_id: self.id.to_raft(), payload }
    }
}

impl ToHost<api::Entry> for Entry {
    fn to_host(self) -> api::Entry {
        let payload = match self.payload {
            Payload::Blank => api::Payload::Blank,
            Payload::Normal(data) => api::Payload::Data(data.bytes),
            Payload::Membership(membership) => api::Payload::Membership(membership.to_host()),
        };
        api::Entry { id: self.log_id.to_host(), payload }
    }
}

impl ToRaft<SnapshotMeta> for &api::Applied {
    fn to_raft(self) -> SnapshotMeta {
        let entry = self.membership_entry.map(ToRaft::to_raft);
        SnapshotMeta {
            last_log_id: self.last.map(ToRaft::to_raft),
            last_membership: StoredMembership::new(entry, self.membership.to_raft()),
        }
    }
}

impl ToHost<api::Applied> for &SnapshotMeta {
    fn to_host(self) -> api::Applied {
        api::Applied {
            last: self.last_log_id.map(ToHost::to_host),
            membership_entry: self.last_membership.log_id().map(ToHost::to_host),
            membership: self.last_membership.membership().to_host(),
        }
    }
}

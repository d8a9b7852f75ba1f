//! openraft's types, and our encoding of them. openraft's own encoding is not stable across its versions.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use openraft::EmptyNode;
use openraft::raft::{AppendEntriesRequest, VoteResponse};

use crate::codec::Codec;
use crate::{Error, Members, codec};

openraft::declare_raft_types!(
    pub Types:
        D = Data,
        R = (),
        Node = EmptyNode,
        LeaderId = LeaderId,
        AsyncRuntime = super::runtime::ScopeRuntime,
);

/// One leader a term, as in the paper on Raft.
pub type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
pub type Term = openraft::vote::leader_id_std::CommittedLeaderId<u64>;
pub type Vote = openraft::Vote<LeaderId>;
pub type LogId = openraft::LogId<Term>;
pub type Payload = openraft::EntryPayload<Data, Membership>;
pub type Entry = openraft::Entry<Term, Payload>;
pub type Membership = openraft::Membership<u64, EmptyNode>;
pub type StoredMembership = openraft::StoredMembership<Term, Membership>;
pub type SnapshotMeta = openraft::SnapshotMeta<Term, Membership>;
pub type Snapshot = openraft::Snapshot<Term, Membership, Bytes>;

/// What the host has proposed. It may hold secrets, so only its length is printed.
#[derive(Clone)]
pub struct Data {
    pub bytes: Bytes,
}

impl fmt::Display for Data {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} bytes", self.bytes.len())
    }
}

impl fmt::Debug for Data {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(Term::new(term), index)
}

pub fn data_length(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(data) => data.bytes.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

pub fn members_of(stored: &StoredMembership) -> Members {
    Members {
        index: stored.log_id().map_or(0, |id| id.index),
        voters: stored.get_joint_config().clone(),
        nodes: stored.nodes().map(|(id, _)| *id).collect(),
    }
}

codec!(struct Data { bytes });
codec!(struct LeaderId { term, voted_for });
codec!(struct Term { term });
codec!(struct Vote { leader_id, committed });
codec!(struct LogId { leader_id, index });
codec!(enum Payload { 0 => Blank, 1 => Normal(data), 2 => Membership(members) });
codec!(struct Entry { log_id, payload });
codec!(struct SnapshotMeta { last_log_id, last_membership });
codec!(struct AppendEntriesRequest<Types> { vote, prev_log_id, leader_commit, entries });
codec!(struct VoteResponse<Types> { vote, vote_granted, last_log_id });

impl Codec for Membership {
    fn put(&self, out: &mut Vec<u8>) {
        self.get_joint_config().put(out);
        self.nodes().map(|(id, _)| *id).collect::<Vec<_>>().put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Ok(Self::new_with_defaults(Codec::get(input)?, <BTreeSet<u64> as Codec>::get(input)?))
    }
}

impl Codec for StoredMembership {
    fn put(&self, out: &mut Vec<u8>) {
        self.log_id().put(out);
        self.membership().put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Ok(Self::new(Codec::get(input)?, Codec::get(input)?))
    }
}

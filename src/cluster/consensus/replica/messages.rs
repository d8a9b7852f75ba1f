//! The requests and replies between the replicas of a group, and their validation.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteResponse};

use super::Lane;
use crate::codec::Codec;
use crate::raft::divergence::share_a_log;
use crate::raft::network::{Answer, is_consistent, no_answer};
use crate::raft::types::{Entry, LogId, Membership, Payload, SnapshotMeta, Types, Vote};
use crate::raft::wire::{Appended, Candidacy};
use crate::{Error, codec};

/// Terms and indexes stay below this limit, so that arithmetic on them cannot overflow.
const MAX_NUMBER: u64 = 1 << 62;

/// The replica that a request is for. It precedes the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Address {
    pub group: u8,
    pub replica: u64,
}

pub enum Request {
    Append(AppendEntriesRequest<Types>),
    /// An append without entries. Its reply does not wait for the disk, and therefore acknowledges no entry.
    Heartbeat(AppendEntriesRequest<Types>),
    Vote(Candidacy),
    PreVote(Candidacy),
    Transfer {
        vote: Vote,
        to: u64,
        last: Option<LogId>,
    },
    /// Offers a snapshot to a replica that lacks the leader's last purged entry.
    Offer {
        vote: Vote,
        purged: LogId,
    },
    Chunk(Bytes),
    Install(Vote, SnapshotMeta),
}

pub enum Reply {
    /// The replica does not run on this node, or cannot accept the request now.
    Refused,
    Done,
    /// The log lacks the entry that precedes the request.
    Conflict,
    HigherVote(Vote),
    Voted(VoteResponse<Types>),
    /// The replica accepts the offered snapshot.
    Inventory(Bytes),
}

codec!(struct Address { group, replica });
codec!(enum Request {
    0 => Append(request),
    1 => Heartbeat(request),
    2 => Vote(request),
    3 => PreVote(request),
    4 => Transfer { vote, to, last },
    5 => Offer { vote, purged },
    6 => Chunk(chunk),
    7 => Install(vote, meta),
});
codec!(enum Reply {
    0 => Refused,
    1 => Done,
    2 => Conflict,
    3 => HigherVote(vote),
    4 => Voted(response),
    5 => Inventory(inventory),
});

/// Collects an encoding in which the data of entries and chunks is shared instead of copied.
#[derive(Default)]
struct Parts {
    finished: Vec<Bytes>,
    open: Vec<u8>,
}

impl Parts {
    fn share(&mut self, data: &Bytes) {
        (data.len() as u32).put(&mut self.open);
        self.finished.extend([std::mem::take(&mut self.open).into(), data.clone()]);
    }

    fn put_entry(&mut self, entry: &Entry) {
        if let Payload::Normal(data) = &entry.payload {
            (entry.log_id, 1u8).put(&mut self.open);
            self.share(&data.bytes);
        } else {
            entry.put(&mut self.open);
        }
    }
}

impl Request {
    /// The encoding of the address and the request, in parts.
    pub fn encode_parts(&self, to: Address) -> Vec<Bytes> {
        let mut parts = Parts::default();
        to.put(&mut parts.open);
        match self {
            Self::Append(AppendEntriesRequest { vote, prev_log_id, leader_commit, entries }) => {
                ((0u8, *vote), ((*prev_log_id, *leader_commit), entries.len() as u32)).put(&mut parts.open);
                entries.iter().for_each(|entry| parts.put_entry(entry));
            }
            Self::Chunk(chunk) => {
                6u8.put(&mut parts.open);
                parts.share(chunk);
            }
            other => other.put(&mut parts.open),
        }
        parts.finished.push(parts.open.into());
        parts.finished
    }

    fn lane(&self) -> Lane {
        match self {
            Self::Append(_) => Lane::Log,
            Self::Heartbeat(_) | Self::Vote(_) | Self::PreVote(_) | Self::Transfer { .. } => Lane::Control,
            Self::Offer { .. } | Self::Chunk(_) | Self::Install(..) => Lane::Snapshot,
        }
    }

    /// Rejects requests that violate an assumption of openraft, which would panic.
    pub fn check(&self, to: Address, lane: Lane) -> Result<(), Error> {
        if self.lane() != lane {
            return Err(Error::Malformed("a group request is not valid on this connection".into()));
        }
        // A replica that accepted a vote for itself would lead without an election.
        let is_foreign =
            |vote: &Vote| vote.leader_id.term < MAX_NUMBER && vote.leader_id.voted_for != to.replica;
        let is_leader = |vote: &Vote| vote.committed && is_foreign(vote);
        let is_valid = match self {
            Self::Append(request) => is_leader(&request.vote) && is_valid_append(request),
            Self::Heartbeat(request) => {
                is_leader(&request.vote) && request.entries.is_empty() && is_valid_append(request)
            }
            Self::Vote(request) | Self::PreVote(request) => {
                !request.vote.committed && is_foreign(&request.vote)
            }
            Self::Transfer { vote, .. } => is_leader(vote),
            Self::Offer { vote, purged } => is_leader(vote) && is_within_term(purged, vote),
            Self::Chunk(_) => true,
            Self::Install(vote, meta) => is_leader(vote) && is_valid_snapshot(vote, meta),
        };
        is_valid.then_some(()).ok_or_else(|| Error::Malformed("a group request is inconsistent".into()))
    }
}

impl Reply {
    /// Decodes the reply to a request of the replica `own`. A missing or invalid reply counts as a refusal.
    pub fn read(bytes: Option<Bytes>, own: u64) -> Self {
        match bytes.map(Self::decode) {
            Some(Ok(Self::HigherVote(Vote { leader_id, .. })))
                if leader_id.term >= MAX_NUMBER || leader_id.voted_for == own =>
            {
                Self::Refused
            }
            Some(Ok(Self::Voted(response))) if response.vote.leader_id.term >= MAX_NUMBER => Self::Refused,
            Some(Ok(reply)) => reply,
            Some(Err(_)) | None => Self::Refused,
        }
    }

    /// The result of the append that follows the entry `previous` and ends with `last`.
    pub fn into_result(self, previous: Option<LogId>, last: Option<LogId>) -> Answer<AppendResult<Types>> {
        let appended = match self {
            Self::Done => Appended::Success,
            Self::Conflict => Appended::Conflict,
            Self::HigherVote(vote) => Appended::HigherVote(vote),
            Self::Refused | Self::Voted(_) | Self::Inventory(_) => return Err(no_answer().into()),
        };
        Ok(appended.into_result(previous, last).ok_or_else(no_answer)?)
    }
}

fn is_within_term(id: &LogId, vote: &Vote) -> bool {
    id.index < MAX_NUMBER && id.leader_id.term <= vote.leader_id.term
}

fn is_valid_membership(membership: &Membership) -> bool {
    let sets = membership.get_joint_config();
    (1..=2).contains(&sets.len()) && sets.iter().all(|voters| !voters.is_empty())
}

fn is_valid_append(request: &AppendEntriesRequest<Types>) -> bool {
    let mut ids = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.log_id));
    is_consistent(request)
        && request.leader_commit.is_none_or(|committed| {
            is_within_term(&committed, &request.vote) && ids.all(|id| share_a_log(id, &committed))
        })
        && request.entries.iter().all(|entry| match &entry.payload {
            Payload::Membership(membership) => is_valid_membership(membership),
            Payload::Blank | Payload::Normal(_) => true,
        })
}

pub fn is_valid_snapshot(vote: &Vote, meta: &SnapshotMeta) -> bool {
    meta.last_log_id.zip(*meta.last_membership.log_id()).is_some_and(|(last, membership)| {
        is_within_term(&last, vote) && membership <= last && share_a_log(&membership, &last)
    }) && is_valid_membership(meta.last_membership.membership())
}

//! The messages whose form between nodes differs from openraft's. That form is part of the cluster format.

use openraft::raft::{AppendError, AppendResult, VoteRequest};

use super::types::{LogId, Types, Vote};
use crate::codec;

/// A request for a vote or a pre-vote.
pub struct Candidacy {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// Whether the leader of the previous term has transferred its leadership to the candidate.
    pub is_transfer: bool,
}

codec!(struct Candidacy { vote, last_log_id, is_transfer });

impl From<VoteRequest<Types>> for Candidacy {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<Types>) -> Self {
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// The request for a node whose own vote is `own`. A term has only one leader, so a node that follows the leader of
    /// the previous term knows who has authorised a transfer.
    pub fn into_request(self, own: Option<Vote>) -> VoteRequest<Types> {
        let Self { vote, last_log_id, is_transfer } = self;
        let precedes = |own: &Vote| vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        let leadership_transfer_from = own.filter(|own| is_transfer && own.committed && precedes(own));
        VoteRequest { vote, last_log_id, leadership_transfer_from }
    }
}

/// A follower's reply to an append. It names no entry, because the leader knows its request.
pub enum Appended {
    Success,
    Conflict,
    HigherVote(Vote),
}

// No release has sent tag 1, which was reserved for a partial success.
codec!(enum Appended { 0 => Success, 2 => Conflict, 3 => HigherVote(vote) });

impl From<AppendResult<Types>> for Appended {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl Appended {
    /// The result of the request that follows the entry `previous` and ends with `last`. Returns `None` for a conflict
    /// with a request that starts the log, which no correct node reports.
    pub fn into_result(self, previous: Option<LogId>, last: Option<LogId>) -> Option<AppendResult<Types>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_transfer_from_the_followed_leader_overrides_its_lease() {
        let authority = |is_transfer, own| {
            let candidacy = Candidacy { vote: Vote::new(5, 2), last_log_id: None, is_transfer };
            candidacy.into_request(Some(own)).leadership_transfer_from
        };
        let leader = Vote::new_committed(4, 1);
        assert_eq!(authority(true, leader), Some(leader));
        assert_eq!(authority(false, leader), None);
        for other in [Vote::new(4, 1), Vote::new_committed(3, 1), Vote::new_committed(5, 3)] {
            assert_eq!(authority(true, other), None);
        }
    }
}

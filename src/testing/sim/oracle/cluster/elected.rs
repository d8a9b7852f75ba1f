//! There is one cluster, and at most one leader per term. A node's term never decreases, not even across a
//! crash. The same holds for each group, where a replica also never takes a vote back.

use super::{Checked, demand};
use fairlead_cluster::Status;
use fairlead_cluster_api::replication::{ReplicaId, Vote};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Elections {
    cluster: Option<String>,
    leaders: BTreeMap<u64, String>,
    /// By name and identity, because a node that has lost its disk begins again.
    terms: BTreeMap<(String, String), u64>,
}

impl Elections {
    pub fn check(&mut self, status: &Status) -> Checked {
        let Status { name, term, .. } = status;
        let before = self.terms.insert((name.clone(), status.id.clone()), *term).unwrap_or_default();
        demand(
            "elected",
            before <= *term,
            format_args!("node {name} goes back from term {before} to {term}"),
        )?;
        let Some(term) = status.leads_in_term else { return Ok(()) };
        self.cluster = self.cluster.take().or_else(|| status.cluster.clone());
        demand(
            "elected",
            self.cluster == status.cluster,
            format_args!("node {name} leads a second cluster"),
        )?;
        let leader = self.leaders.entry(term).or_insert_with(|| name.clone());
        demand("elected", leader == name, format_args!("nodes {leader} and {name} both lead in term {term}"))
    }
}

/// The elections of one group.
#[derive(Default)]
pub(crate) struct Votes {
    /// The last vote that each replica has reported as durable.
    saved: BTreeMap<ReplicaId, Vote>,
    leaders: BTreeMap<u64, ReplicaId>,
}

impl Votes {
    /// A replica has this vote on its disk, after a write or a restart.
    pub fn recovered(&self, replica: ReplicaId, vote: Option<Vote>) -> Checked {
        let Some(before) = self.saved.get(&replica) else { return Ok(()) };
        // Within a term, a vote changes only to name the leader that a majority has elected.
        let follows = vote.is_some_and(|vote| {
            vote == *before || (vote.term, vote.committed) > (before.term, before.committed)
        });
        demand("elected", follows, format_args!("{replica:?} goes back from {before:?} to {vote:?}"))
    }

    pub fn saved(&mut self, replica: ReplicaId, vote: Vote) -> Checked {
        self.recovered(replica, Some(vote))?;
        self.saved.insert(replica, vote);
        Ok(())
    }

    pub fn leads(&mut self, replica: ReplicaId, term: u64) -> Checked {
        let leader = *self.leaders.entry(term).or_insert(replica);
        demand(
            "elected",
            leader == replica,
            format_args!("{leader:?} and {replica:?} both lead in term {term}"),
        )
    }
}

//! There is one cluster, and at most one leader per term. A node's term never decreases, not even across a
//! crash.

use super::{Checked, demand};
use fairlead_cluster::Status;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Elections {
    cluster: Option<String>,
    leaders: BTreeMap<u64, String>,
    terms: BTreeMap<String, u64>,
}

impl Elections {
    pub fn check(&mut self, status: &Status) -> Checked {
        let Status { name, term, .. } = status;
        let before = self.terms.insert(name.clone(), *term).unwrap_or_default();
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

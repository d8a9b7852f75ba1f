//! A leader's share in transactions: the parts in its queues, and the decisions that its group logs. Answers
//! are given from the proposed state, and wait for its commit like all output.

use super::queues::LedQueues;
use crate::cluster::replication::member::Scope;
use crate::cluster::serving::Serving;
use crate::cluster::transaction::coordinator::complete;
use crate::cluster::transaction::follow_up::{Retries, resolve};
use crate::cluster::transaction::{finish_parts, verdict_for};
use crate::cluster::wire::step::{Part, Step, StepAnswer, StepResult};
use crate::cluster::wire::{Reader, unreadable};
use crate::model::Place;
use crate::store::group::{Decision, GroupTransactions, Item, OpenEntry, TransactionItem, Verdict};
use crate::transaction::{Asker, PreparedParts, outcome_after};
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{BranchFault, Xid};
use fairlead_kernel::refusal::{Bound, Unavailable};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct LedTransactions {
    entry: Arc<OpenEntry>,
    /// The state once everything that this leader has proposed is applied.
    proposed: GroupTransactions,
    parts: BTreeMap<u64, PreparedParts>,
    /// The branches that wait for their transaction managers, by virtual host and name.
    waiting: BTreeMap<Arc<str>, BTreeMap<Xid, u64>>,
    inquiries: Retries,
    completions: Retries,
}

impl LedTransactions {
    pub(super) fn new(entry: Arc<OpenEntry>) -> LedTransactions {
        let (proposed, parts, waiting, inquiries, completions) = Default::default();
        LedTransactions { entry, proposed, parts, waiting, inquiries, completions }
    }

    /// Takes over the transactions of earlier leaders.
    pub(super) fn begin(&mut self, applied: &GroupTransactions, queues: &LedQueues) {
        self.proposed = applied.clone();
        for (number, (_, ids)) in &applied.prepared {
            self.parts.insert(
                *number,
                PreparedParts::held_by(*number, ids.iter().filter_map(|id| queues.cell(*id).cloned())),
            );
        }
        applied.decisions.iter().for_each(|(number, decision)| self.index(*number, decision));
    }

    pub(super) fn waiting_branches(&self) -> u64 {
        self.waiting.values().map(|branches| branches.len() as u64).sum()
    }

    fn index(&mut self, number: u64, decision: &Decision) {
        let Some(branch) = &decision.branch else { return };
        let of_host = self.waiting.entry(Arc::clone(&branch.host)).or_default();
        if decision.verdict.is_none() {
            of_host.insert(branch.xid.clone(), number);
        } else if of_host.get(&branch.xid) == Some(&number) {
            of_host.remove(&branch.xid);
        }
        if of_host.is_empty() {
            self.waiting.remove(&branch.host);
        }
    }

    fn log(&mut self, item: TransactionItem) {
        self.entry.add(&Item::Transaction(item.clone()));
        self.proposed.apply(item);
    }

    pub(super) fn execute(
        &mut self,
        scope: Scope<'_>,
        serving: &mut Serving,
        step: Step,
        messages: Reader<'_>,
    ) -> Result<StepResult, Unreadable> {
        match step {
            Step::Prepare(part) => return Ok(self.prepare(scope, serving, *part, messages)?.map(|()| None)),
            Step::Finish(number, verdict) => self.finish(scope, number, verdict),
            Step::Decide(number, decision) => {
                return Ok(self
                    .check(scope, number, &decision)
                    .map(|()| self.decide(scope, number, *decision))
                    .map(|()| None));
            }
            Step::Forget(number) => self.log(TransactionItem::Forgotten(number)),
            Step::Resolve { number, fence } => {
                if fence && !self.proposed.fenced.contains(&RunId::of_number(number)) {
                    self.log(TransactionItem::Fenced(RunId::of_number(number)));
                }
                return Ok(Ok(self
                    .proposed
                    .decisions
                    .get(&number)
                    .map(|it| StepAnswer::Decided(number, it.clone().into()))));
            }
            Step::Complete { host, xid, asker, verdict } => {
                return Ok(self.end_branch(scope, (&host, &xid), &asker, verdict));
            }
            Step::Recover(host) => {
                let of_hosts =
                    self.waiting.iter().filter(|(name, _)| host.as_ref().is_none_or(|host| host == *name));
                let numbers = of_hosts.flat_map(|(_, branches)| branches.values());
                let branches =
                    numbers.filter_map(|number| self.proposed.decisions.get(number)?.branch.clone());
                return Ok(Ok(Some(StepAnswer::Branches(branches.collect()))));
            }
            Step::IsOpen(_) => return Err(unreadable("expected a step for a group")),
        }
        Ok(Ok(None))
    }

    fn prepare(
        &mut self,
        scope: Scope<'_>,
        serving: &mut Serving,
        part: Part,
        messages: Reader<'_>,
    ) -> Result<Result<(), Refusal>, Unreadable> {
        let (number, decider) = (part.number, part.decider);
        let parts = self.parts.entry(number).or_insert_with(|| PreparedParts::held_by(number, []));
        let result = serving.prepare(parts, part, messages, scope.now)?;
        if let Some(decider) = decider {
            let known = self.proposed.prepared.get(&number);
            let added =
                parts.queues().filter(|id| known.is_none_or(|(_, known)| !known.contains(id))).collect();
            self.log(TransactionItem::Prepared(number, decider, added));
        } else {
            self.finish(
                scope,
                number,
                result
                    .as_ref()
                    .map_or_else(|refusal| verdict_for(outcome_after(refusal)), |()| Verdict::Commit),
            );
        }
        Ok(result)
    }

    fn finish(&mut self, scope: Scope<'_>, number: u64, verdict: Verdict) {
        self.parts
            .remove(&number)
            .inspect(|parts| finish_parts(&scope.node.services, parts, verdict, scope.now));
        if self.proposed.prepared.contains_key(&number) {
            self.log(TransactionItem::Finished(number));
        }
    }

    /// Checks that a coordinator's decision may be logged.
    fn check(&self, scope: Scope<'_>, number: u64, decision: &Decision) -> Result<(), Refusal> {
        if self.proposed.fenced.contains(&RunId::of_number(number)) {
            return Err(Unavailable::NotJoined.into());
        }
        let limit = scope.node.services.settings().branches;
        match decision.branch.as_ref().and_then(|branch| Some((branch, self.waiting.get(&branch.host)?))) {
            Some((branch, waiting)) if waiting.contains_key(&branch.xid) => Err(BranchFault::Known.into()),
            Some((_, waiting)) if waiting.len() as u64 >= limit => {
                Err(Refusal::TooMany { bound: Bound::Branches, limit })
            }
            _ => Ok(()),
        }
    }

    fn decide(&mut self, scope: Scope<'_>, number: u64, decision: Decision) {
        self.index(number, &decision);
        decision.verdict.into_iter().for_each(|verdict| self.finish(scope, number, verdict));
        self.log(TransactionItem::Decided(number, decision));
    }

    fn end_branch(
        &mut self,
        scope: Scope<'_>,
        (host, xid): (&str, &Xid),
        asker: &Asker,
        verdict: Option<Verdict>,
    ) -> StepResult {
        let number = self.waiting.get(host).and_then(|branches| branches.get(xid)).copied();
        let (number, decision) = number
            .and_then(|number| Some((number, self.proposed.decisions.get(&number)?)))
            .ok_or(BranchFault::Unknown)?;
        if decision.branch.as_ref().is_some_and(|branch| !asker.may_use(branch.owner.as_ref())) {
            return Err(Refusal::Forbidden(format!("access to branch {xid} of another user")));
        }
        let decision = Decision { verdict, ..decision.clone() };
        if verdict.is_some() {
            self.decide(scope, number, decision.clone());
        }
        Ok(Some(StepAnswer::Decided(number, decision.into())))
    }

    /// Follows up on old parts and decisions. It acts only on what is `applied`, because other places cannot
    /// take it back.
    pub(super) fn tick(&mut self, scope: Scope<'_>, applied: &GroupTransactions) {
        let (node, group) = (scope.node, scope.group.id());
        let all = &scope.context.server.clients.transactions;
        for (number, decider) in self
            .inquiries
            .take_due(applied.prepared.iter().map(|(number, (decider, _))| (*number, *decider)), scope.now)
        {
            resolve(node, all, Place::Group(group), number, decider);
        }
        let decided = applied.decisions.iter().filter(|(_, decision)| decision.verdict.is_some());
        for (number, decision) in
            self.completions.take_due(decided.map(|(number, decision)| (*number, decision)), scope.now)
        {
            let (own_node, all, decision) = (node.clone(), Arc::clone(all), decision.clone());
            node.cluster
                .tasks
                .spawn(Box::pin(async move { complete(&own_node, &all, group, number, &decision).await }));
        }
        // A node that is cut off may not know a new virtual host.
        let is_deleted =
            |host: &str| node.services.hosts().host(host).is_none() && !node.cluster.nodes().is_cut_off();
        let orphans: Vec<u64> = self
            .waiting
            .iter()
            .filter(|(host, _)| is_deleted(host))
            .flat_map(|(_, branches)| branches.values().copied())
            .collect();
        for number in orphans {
            let decision = self.proposed.decisions.get(&number).cloned();
            decision
                .into_iter()
                .for_each(|it| self.decide(scope, number, Decision { verdict: Some(Verdict::Return), ..it }));
        }
    }
}

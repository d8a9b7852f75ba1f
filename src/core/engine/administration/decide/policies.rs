//! Decisions about policies and operator policies.

use super::{DELETED, Decided, View, outcome, with_change};
use crate::administration::check::{POLICIES_MOST, Subject};
use crate::administration::fault::{Fault, Thing};
use crate::administration::{Outcome, Replaces};
use crate::model::AdministeredChange;
use fairlead_kernel::topology::{PolicyDefinition, PolicyKind};
use std::sync::Arc;

fn subject(kind: PolicyKind, name: &str) -> Subject<'_> {
    match kind {
        PolicyKind::Regular => Subject(Thing::Policy, name),
        PolicyKind::Operator => Subject(Thing::OperatorPolicy, name),
    }
}

/// The record that sets or deletes a policy.
fn record(
    kind: PolicyKind,
    (host, name): (Arc<str>, Arc<str>),
    policy: Option<Arc<PolicyDefinition>>,
) -> AdministeredChange {
    match (kind, policy) {
        (PolicyKind::Regular, Some(policy)) => AdministeredChange::Policy(host, policy),
        (PolicyKind::Regular, None) => AdministeredChange::NoPolicy(host, name),
        (PolicyKind::Operator, policy) => AdministeredChange::OperatorPolicy(host, name, policy),
    }
}

/// The key of a policy that administrators may change.
fn key(view: View<'_>, kind: PolicyKind, vhost: &str, name: &str) -> Result<(Arc<str>, Arc<str>), Fault> {
    let host = view.host(vhost)?;
    if view.settings.has_policy(vhost, kind, name) {
        return Err(Subject(Thing::Policy, name).belongs_to_configuration());
    }
    Ok((host, name.into()))
}

pub(super) fn put(
    view: View<'_>,
    kind: PolicyKind,
    vhost: &str,
    definition: &PolicyDefinition,
    replaces: &Replaces,
) -> Decided {
    let subject = subject(kind, &definition.name);
    subject.compile_policy(definition)?;
    let (key, policies) = (key(view, kind, vhost, &definition.name)?, view.state.policies_by_name(kind));
    let before = policies.get(&key).map(|before| &**before);
    let is_expected = match replaces {
        Replaces::Anything => true,
        Replaces::Nothing => before.is_none(),
        Replaces::Policy(expected) => before == Some(expected),
    };
    if !is_expected {
        return Err(Fault::PolicyChanged(definition.name.clone()));
    }
    match outcome(before, Some(definition)) {
        Outcome::Made if policies.size() >= POLICIES_MOST => Err(subject.too_many(POLICIES_MOST)),
        outcome => Ok(with_change(outcome, record(kind, key, Some(Arc::new(definition.clone()))))),
    }
}

pub(super) fn delete(view: View<'_>, kind: PolicyKind, vhost: &str, name: &str) -> Decided {
    let key = key(view, kind, vhost, name)?;
    if !view.state.policies_by_name(kind).contains_key(&key) {
        return Err(subject(kind, name).not_found());
    }
    Ok((DELETED, vec![record(kind, key, None)]))
}

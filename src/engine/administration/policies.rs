//! Commands that create and change policies. A policy from a configuration file can be changed only in that
//! file, and takes precedence over an administrator's policy with the same name.

use super::check::{POLICIES_MOST, Subject};
use super::{Outcome, PolicyReport};
use crate::administration::fault::{Fault, Thing};
use crate::broker::Broker;
use crate::model::administered::AdministeredChange;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::Time;
use fairlead_kernel::topology::{Policy, PolicyDefinition, PolicyKind, TopologyCommand};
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

impl Broker {
    /// The policies of a virtual host that administrators have made. They go before the configuration file's.
    pub(crate) fn administered_policies(&self, host: &str) -> Vec<Policy> {
        let administered = self.metadata().load();
        let compile =
            |(kind, definition): (_, &Arc<PolicyDefinition>)| match Policy::new((**definition).clone()) {
                Ok(policy) => Some(policy.of_kind(kind)),
                Err(error) => {
                    // Another version of the broker has accepted the pattern.
                    tracing::warn!(vhost = host, "policy not applied: {error}");
                    None
                }
            };
        administered.policies_of(host).filter_map(compile).collect()
    }

    fn configured_policies(&self, host: &str) -> Vec<PolicyDefinition> {
        let settings = self.settings();
        let declared = settings.virtual_hosts.iter().find(|declared| declared.name == host);
        declared.map(|declared| declared.policies.clone()).unwrap_or_default()
    }

    fn host_for_policy(&self, kind: PolicyKind, vhost: &str, name: &str) -> Result<Arc<VirtualHost>, Fault> {
        let host = self.hosts().host(vhost).ok_or_else(|| Subject(Thing::VirtualHost, vhost).not_found())?;
        if kind == PolicyKind::Regular
            && self.configured_policies(vhost).iter().any(|policy| policy.name == name)
        {
            return Err(Subject(Thing::Policy, name).belongs_to_configuration());
        }
        Ok(host)
    }

    pub(super) fn put_policy(
        &self,
        kind: PolicyKind,
        vhost: &str,
        definition: PolicyDefinition,
    ) -> Result<Outcome, Fault> {
        let definition = Arc::new(definition);
        let subject = subject(kind, &definition.name);
        let policy = subject.compile_policy(&definition)?.of_kind(kind);
        let _reloading = self.hosts().lock_changes();
        let host = self.host_for_policy(kind, vhost, &definition.name)?;
        let key = (Arc::clone(host.name()), Arc::from(definition.name.as_str()));
        let outcome = self.metadata().change_administered(|administered, records| {
            let outcome = match administered.policies_by_name(kind).get(&key) {
                Some(before) if *before == definition => return Ok(Outcome::Unchanged),
                Some(_) => Outcome::Changed,
                None if administered.policies_by_name(kind).size() >= POLICIES_MOST => {
                    return Err(subject.too_many(POLICIES_MOST));
                }
                None => Outcome::Made,
            };
            records.push(record(kind, key, Some(Arc::clone(&definition))));
            Ok(outcome)
        })?;
        if outcome != Outcome::Unchanged {
            self.change_policies(&host, TopologyCommand::PutPolicy(policy), self.clock().now());
        }
        Ok(outcome)
    }

    pub(super) fn delete_policy(&self, kind: PolicyKind, vhost: &str, name: &str) -> Result<Outcome, Fault> {
        let _reloading = self.hosts().lock_changes();
        let host = self.host_for_policy(kind, vhost, name)?;
        let key = (Arc::clone(host.name()), Arc::from(name));
        self.metadata().change_administered(|administered, records| {
            if !administered.policies_by_name(kind).contains_key(&key) {
                return Err(subject(kind, name).not_found());
            }
            records.push(record(kind, key, None));
            Ok(())
        })?;
        let command = match kind {
            PolicyKind::Regular => TopologyCommand::DeletePolicy { name: name.to_owned() },
            PolicyKind::Operator => TopologyCommand::SetPolicies(
                host.topology().policies().iter().filter(|it| !it.is(kind, name)).cloned().collect(),
            ),
        };
        self.change_policies(&host, command, self.clock().now());
        Ok(Outcome::Deleted { messages: 0 })
    }

    fn change_policies(&self, host: &VirtualHost, command: TopologyCommand, now: Time) {
        let mut change = host.change();
        let before = Arc::clone(&change.current);
        change.prepare(vec![command]);
        change.publish();
        let after = Arc::clone(&change.current);
        drop(change);
        self.queues().reconfigure_changed(&before, &after, now);
    }

    pub(super) fn policy_reports(&self, kind: PolicyKind) -> Vec<PolicyReport> {
        let mut reports = Vec::new();
        for (vhost, host) in self.hosts().load().iter() {
            let of_file = self.configured_policies(vhost);
            let of_host = host.topology().policies().to_vec();
            let of_host = of_host.iter().filter(|policy| policy.kind() == kind).map(|policy| PolicyReport {
                vhost: Arc::clone(vhost),
                definition: (**policy).clone(),
                of_configuration: of_file.iter().any(|it| policy.is(PolicyKind::Regular, &it.name)),
            });
            let first = reports.len();
            reports.extend(of_host);
            reports[first..].sort_by(|left, right| left.definition.name.cmp(&right.definition.name));
        }
        reports
    }
}

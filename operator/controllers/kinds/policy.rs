//! Reconciles Policies. A policy can be changed in place, and applies immediately to existing objects.

use super::exchange::{missing_exchange, name_warnings};
use crate::broker_client::{FoundPolicy, path};
use crate::brokers::Broker;
use crate::controllers::declared::kind::{BrokerAccess, Declared, Rank};
use crate::controllers::objects::declared_object::{DeclaredObject, Update};
use crate::controllers::objects::differences::Differences;
use crate::controllers::objects::preview::{self, Precondition, Risk};
use crate::controllers::tenants::confinement;
use crate::crd::{ClusterRef, DataDeletionPolicy, DeclaredStatus, Policy, Tenant};
use crate::error::Error;
use crate::events::{self, EventType};
use fairlead_arguments::compatibility::Place;
use http::Method;
use serde_json::json;
use std::cmp::Reverse;

impl Declared for Policy {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        (&self.spec.vhost, name(self))
    }

    fn check_references(&self, _: &Tenant) -> Result<(), Error> {
        confinement::check_pattern("spec.pattern", &self.spec.pattern)
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let (vhost, name) = self.name_in_broker();
        let is_this = |there: &FoundPolicy| there.vhost == vhost && there.name == name;
        let there = access
            .broker
            .lists
            .policies
            .find(&access.broker.client, &declared_object(self).path, is_this)
            .await?;
        Ok(there.is_some_and(|there| compare(self, &there).list().is_empty()))
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        let (client, object) = (&access.broker.client, declared_object(self));
        let risk = match client.find::<FoundPolicy>(&object.path).await? {
            Some(there) if compare(self, &there).list().is_empty() => Risk::None,
            _ => preview::risk(client, Method::PUT, &object.path, Some(&object.body)).await,
        };
        if !matches!(risk, Risk::None) {
            (access.gate)()?;
        }
        let changed = object.apply(client, status, |there| compare(self, there)).await?;
        if changed && let Risk::Harm(harm) = risk {
            let note = format!("applied the policy, although its preview showed that it {harm}");
            events::publish(&access.context.client, self, EventType::Warning, "DestructiveChange", &note)
                .await;
        }
        Ok(changed)
    }

    fn rank(&self) -> Rank {
        match self.metadata.deletion_timestamp {
            Some(_) => Rank::PolicyDeletion(self.spec.priority),
            None => Rank::PolicyWrite(Reverse(self.spec.priority)),
        }
    }

    async fn is_removal_risky(&self, broker: &Broker, _: &DeclaredStatus) -> bool {
        let risk = preview::risk(&broker.client, Method::DELETE, &declared_object(self).path, None).await;
        !matches!(risk, Risk::None)
    }

    async fn warnings(&self, broker: &Broker, _: &DeclaredStatus) -> Result<Vec<String>, Error> {
        let mut warnings = name_warnings(Place::PolicyKey, &self.spec.definition);
        for key in ["dead-letter-exchange", "alternate-exchange"] {
            warnings.extend(missing_exchange(self, broker, &self.spec.definition, key).await?);
        }
        Ok(warnings)
    }

    async fn remove(&self, broker: &Broker, _: &mut DeclaredStatus, if_empty: bool) -> Result<(), Error> {
        if self.spec.max_removed_messages.is_none() {
            return declared_object(self)
                .delete(&broker.client, if_empty.then_some(Precondition::None))
                .await;
        }
        match declared_object(self).approve(&broker.client, None).await {
            Err(Error::Missing(_)) => Ok(()),
            Err(error) => Err(error),
            Ok(approved) => broker.client.delete(&approved.path).await,
        }
    }
}

fn name(policy: &Policy) -> &str {
    policy.spec.name.as_deref().or(policy.metadata.name.as_deref()).unwrap_or_default()
}

fn declared_object(policy: &Policy) -> DeclaredObject {
    let (spec, name) = (&policy.spec, name(policy));
    DeclaredObject {
        what: format!("policy '{name}' in virtual host '{}'", spec.vhost),
        path: path(&["api", "policies", &spec.vhost, name]),
        body: json!({
            "pattern": spec.pattern,
            "apply-to": spec.apply_to,
            "priority": spec.priority,
            "definition": spec.definition,
        }),
        mark: Declared::mark(policy),
        adoption: spec.adoption_policy,
        update: spec.max_removed_messages.map_or(Update::InPlace, Update::Previewed),
    }
}

fn compare(policy: &Policy, there: &FoundPolicy) -> Differences {
    let spec = &policy.spec;
    Differences::default()
        .property("pattern", &*there.pattern, &*spec.pattern)
        .property("applyTo", &*there.apply_to, json!(spec.apply_to))
        .property("priority", there.priority, spec.priority)
        .arguments(&there.definition.arguments(), &spec.definition)
}

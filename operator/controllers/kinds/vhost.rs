//! Reconciles Vhosts. A virtual host counts as empty if it has no queues, apart from empty ones with MQTT's state.

use crate::broker_client::{FoundQueue, FoundVhost, ReadResult, path};
use crate::brokers::Broker;
use crate::controllers::declared::kind::{BrokerAccess, Declared};
use crate::controllers::objects::declared_object::{DeclaredObject, Update};
use crate::controllers::objects::differences::{Differences, compare_queue_type};
use crate::controllers::objects::limits::Limits;
use crate::controllers::objects::preview::{Precondition, describe_queue};
use crate::crd::{ClusterRef, DataDeletionPolicy, DeclaredStatus, Tenant, Vhost};
use crate::error::Error;
use serde_json::json;
use std::borrow::Cow;

impl Declared for Vhost {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        ("", name(self))
    }

    fn confine(&self, tenant: &Tenant) -> Result<Cow<'_, Self>, Error> {
        Err(Error::NotAllowed(format!(
            "a tenant cannot declare virtual hosts: delete this resource, and use '{}', which the BrokerCluster provides",
            tenant.vhosts.join("' or '")
        )))
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let is_this = |there: &FoundVhost| there.name == name(self);
        let there = access
            .broker
            .lists
            .vhosts
            .find(&access.broker.client, &declared_object(self).path, is_this)
            .await?;
        let has_limits = self.status.as_ref().is_some_and(|status| status.has_limits);
        Ok(there.is_some_and(|there| compare(self, &there).list().is_empty())
            && limits(self).are_up_to_date(access.broker, has_limits).await?)
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        let is_of_tenant = access.context.read_cluster(self.cluster(), |cluster| {
            Some(cluster.spec.tenants.iter().any(|it| it.has_vhost(name(self))))
        });
        if is_of_tenant == Some(true) {
            status.has_limits = false;
            if self.spec.limits.is_some() || self.spec.default_queue_type.is_some() {
                return Err(Error::NotAllowed(format!(
                    "virtual host '{}' belongs to a tenant: set its limits and defaultQueueType in spec.tenants of the BrokerCluster",
                    name(self)
                )));
            }
        }
        let client = &access.broker.client;
        let changed = declared_object(self).apply(client, status, |there| compare(self, there)).await?;
        Ok(limits(self).apply(client, &mut status.has_limits).await? || changed)
    }

    async fn remove(&self, broker: &Broker, _: &mut DeclaredStatus, if_empty: bool) -> Result<(), Error> {
        if if_empty {
            refuse_queues(broker, name(self)).await?;
        }
        declared_object(self).delete(&broker.client, if_empty.then_some(Precondition::None)).await
    }
}

/// Returns an error if the virtual host has queues, because these would be deleted with it, and their
/// messages too.
async fn refuse_queues(broker: &Broker, vhost: &str) -> Result<(), Error> {
    let what = match broker.client.get::<Vec<FoundQueue>>(&path(&["api", "queues", vhost])).await? {
        ReadResult::Missing => return Ok(()),
        ReadResult::Found(queues) => match obstacle(&queues) {
            None => return Ok(()),
            Some(what) => what,
        },
        ReadResult::TooLarge => "many queues".into(),
    };
    Err(Error::NotEmpty(format!("virtual host '{vhost}' still has {what}")))
}

/// Describes the queue to deal with first. The broker never deletes its queues for MQTT's state, so only their messages
/// count, and only after the queues that a user can delete.
fn obstacle(queues: &[FoundQueue]) -> Option<String> {
    let is_state = |queue: &FoundQueue| queue.reserved_for.as_deref() == Some("state");
    let obstacles = queues.iter().filter(|queue| !is_state(queue) || queue.messages != Some(0));
    let first = obstacles.min_by_key(|queue| (is_state(queue), queue.name.starts_with("amq.")))?;
    Some(describe_queue(&first.name))
}

fn name(vhost: &Vhost) -> &str {
    vhost.spec.name.as_deref().or(vhost.metadata.name.as_deref()).unwrap_or_default()
}

fn limits(vhost: &Vhost) -> Limits<'_> {
    Limits::of_vhost(name(vhost), vhost.spec.limits.as_ref())
}

fn declared_object(vhost: &Vhost) -> DeclaredObject {
    let name = name(vhost);
    DeclaredObject {
        what: format!("virtual host '{name}'"),
        path: path(&["api", "vhosts", name]),
        body: json!({ "description": vhost.spec.description, "default_queue_type": vhost.spec.default_queue_type }),
        mark: Declared::mark(vhost),
        adoption: vhost.spec.adoption_policy,
        update: Update::InPlace,
    }
}

fn compare(vhost: &Vhost, there: &FoundVhost) -> Differences {
    compare_queue_type(there, vhost.spec.default_queue_type).property(
        "description",
        &*there.description,
        &*vhost.spec.description,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_deletion_names_no_internal_queue() {
        let with = |queues: &[(&str, Option<i64>)]| {
            let queue = |(name, messages): &(&str, Option<i64>)| {
                let queue = json!({
                    "name": name, "vhost": "a", "durable": true, "auto_delete": false, "messages": messages,
                    "reserved_for": name.starts_with("amq.mqtt.").then_some("state"),
                });
                serde_json::from_value::<FoundQueue>(queue).unwrap()
            };
            obstacle(&Vec::from_iter(queues.iter().map(queue))).unwrap_or_default()
        };
        let (inbox, retained) = (("amq.mqtt.inbox", Some(0)), ("amq.mqtt.retained", Some(1)));
        assert_eq!(with(&[inbox, retained, ("orders", Some(0))]), "queue 'orders'");
        assert_eq!(with(&[inbox, retained]), "retained MQTT messages");
        assert_eq!(with(&[inbox]), "");
        for messages in [Some(1), None] {
            assert_eq!(with(&[("amq.mqtt.inbox", messages)]), "the state of MQTT clients, such as wills");
        }
    }
}

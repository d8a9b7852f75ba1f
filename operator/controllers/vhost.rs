//! Reconciles Vhosts. A virtual host counts as empty if it has no queues.

use super::declared::{BrokerAccess, Declared};
use super::declared_object::{DeclaredObject, Update};
use super::differences::Differences;
use super::preview::Precondition;
use crate::broker_client::{FoundQueue, FoundVhost, ReadResult, path};
use crate::brokers::Broker;
use crate::crd::{ClusterRef, DataDeletionPolicy, DeclaredStatus, Vhost};
use crate::error::Error;
use serde_json::json;

impl Declared for Vhost {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        ("", name(self))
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
        Ok(there.is_some_and(|there| compare(self, &there).list().is_empty()))
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        declared_object(self).apply(&access.broker.client, status, |there| compare(self, there)).await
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
        ReadResult::Found(queues) => match queues.first() {
            None => return Ok(()),
            Some(queue) => format!("queue '{}'", queue.name),
        },
        ReadResult::TooLarge => "many queues".into(),
    };
    Err(Error::NotEmpty(format!("virtual host '{vhost}' still has {what}")))
}

fn name(vhost: &Vhost) -> &str {
    vhost.spec.name.as_deref().or(vhost.metadata.name.as_deref()).unwrap_or_default()
}

fn declared_object(vhost: &Vhost) -> DeclaredObject {
    let name = name(vhost);
    DeclaredObject {
        what: format!("virtual host '{name}'"),
        path: path(&["api", "vhosts", name]),
        body: json!({ "description": vhost.spec.description }),
        mark: Declared::mark(vhost),
        adoption: vhost.spec.adoption_policy,
        update: Update::InPlace,
    }
}

fn compare(vhost: &Vhost, there: &FoundVhost) -> Differences {
    Differences::default().property("description", &*there.description, &*vhost.spec.description)
}

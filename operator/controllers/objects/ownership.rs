//! Ownership marks, which are stored in the broker and identify the objects that the operator created. Unlike
//! a resource's status, they survive when the resource is reapplied or restored from a backup.
//!
//! The mark of a tenant's user or bridge also names the namespace. No other namespace can change such an object.

use crate::broker_client::{BrokerClient, path};
use crate::brokers::Broker;
use crate::error::Error;
use crate::names::MANAGER;
use fairlead_api::objects::{self, OwnerOfObject};
use serde::de::IgnoredAny;
use serde_json::json;
use std::sync::Arc;

/// The mark of one object in the broker.
#[derive(Clone)]
pub struct Mark {
    kind: String,
    vhost: String,
    name: String,
    owner: String,
}

/// The tenant's namespace that the owner in a mark names.
pub fn tenant_namespace(owner: &str) -> Option<&str> {
    owner.strip_prefix(MANAGER)?.strip_prefix('/')
}

impl Mark {
    /// The mark of an object. `kind` is in the plural, as in the HTTP API.
    pub fn new(kind: &str, (vhost, name): (&str, &str)) -> Mark {
        Mark {
            kind: kind.to_owned(),
            vhost: vhost.to_owned(),
            name: name.to_owned(),
            owner: MANAGER.to_owned(),
        }
    }

    /// Adds the namespace of a tenant, if there is one.
    pub fn of_tenant(self, namespace: Option<&str>) -> Mark {
        Mark { owner: namespace.map_or(self.owner, |namespace| format!("{MANAGER}/{namespace}")), ..self }
    }

    /// Refuses the object of another tenant. For a tenant, it also refuses every object that its namespace has not created.
    /// This ignores the resource's status, which a tenant may be able to write.
    pub async fn check_claim(&self, client: &BrokerClient, namespace: &str) -> Result<(), Error> {
        let owner = self.owner_in_broker(client).await?;
        let is_foreign = match owner.as_deref().and_then(tenant_namespace) {
            Some(creator) => creator != namespace,
            None if self.owner == MANAGER => false,
            None => {
                let parts = Vec::from_iter(
                    ["api", &self.kind, &self.vhost, &self.name].into_iter().filter(|it| !it.is_empty()),
                );
                client.find::<IgnoredAny>(&path(&parts)).await?.is_some()
            }
        };
        if is_foreign {
            return Err(Error::NotAllowed(format!(
                "'{}' exists in the broker, and was not created from this namespace: choose another name",
                self.name
            )));
        }
        Ok(())
    }

    fn path(&self) -> String {
        format!("{}?vhost={}", path(&["api", "owners", &self.kind, &self.name]), &path(&[&self.vhost])[1..])
    }

    /// Whether the mark is set.
    pub async fn read(&self, client: &BrokerClient) -> Result<bool, Error> {
        Ok(self.owner_in_broker(client).await?.is_some_and(|owner| *owner == self.owner))
    }

    async fn owner_in_broker(&self, client: &BrokerClient) -> Result<Option<Arc<str>>, Error> {
        Ok(client.find::<OwnerOfObject>(&self.path()).await?.and_then(|found| found.owner))
    }

    /// Whether the mark is set, according to the cached list. `None` if that list is too long.
    pub async fn cached(&self, broker: &Broker) -> Result<Option<bool>, Error> {
        let marks = broker.lists.marks.read(&broker.client).await?;
        let is_this =
            |it: &objects::Mark| *it.name == self.name && *it.vhost == self.vhost && it.kind == self.kind;
        Ok(marks.map(|marks| marks.iter().any(|it| is_this(it) && *it.owner == self.owner)))
    }

    /// Sets the mark.
    pub async fn set(&self, client: &BrokerClient) -> Result<(), Error> {
        client.put(&self.path(), &json!({ "owner": self.owner })).await.map(drop)
    }

    /// Removes the mark.
    pub async fn clear(&self, client: &BrokerClient) -> Result<(), Error> {
        client.delete(&self.path()).await
    }

    /// Makes the mark and a flag of the status agree: each sets the other.
    pub async fn merge(&self, client: &BrokerClient, flag: &mut bool) -> Result<(), Error> {
        let is_set = self.read(client).await?;
        if !is_set && *flag {
            self.set(client).await?;
        }
        *flag |= is_set;
        Ok(())
    }
}

//! Ownership marks, which are stored in the broker and identify the objects that the operator created. Unlike
//! a resource's status, they survive when the resource is reapplied or restored from a backup. If a broker
//! does not support marks, the operator relies on the status alone.

use crate::broker_client::{BrokerClient, ReadResult, path};
use crate::brokers::Broker;
use crate::error::Error;
use crate::names::MANAGER;
use fairlead_api::objects::{self, OwnerOfObject};
use serde_json::json;

/// The mark of one object in the broker.
#[derive(Clone)]
pub struct Mark {
    kind: String,
    vhost: String,
    name: String,
}

impl Mark {
    /// The mark of an object. `kind` is in the plural, as in the HTTP API.
    pub fn new(kind: &str, (vhost, name): (&str, &str)) -> Mark {
        Mark { kind: kind.to_owned(), vhost: vhost.to_owned(), name: name.to_owned() }
    }

    fn path(&self) -> String {
        format!("{}?vhost={}", path(&["api", "owners", &self.kind, &self.name]), &path(&[&self.vhost])[1..])
    }

    /// Whether the mark is set. `None` if the broker does not know marks.
    pub async fn read(&self, client: &BrokerClient) -> Result<Option<bool>, Error> {
        Ok(match client.get::<OwnerOfObject>(&self.path()).await? {
            ReadResult::Found(found) => Some(found.owner.as_deref() == Some(MANAGER)),
            ReadResult::Missing | ReadResult::TooLarge => None,
        })
    }

    /// Whether the mark is set, according to the cached list. `None` if there is no such list.
    pub async fn cached(&self, broker: &Broker) -> Result<Option<bool>, Error> {
        let marks = broker.lists.marks.read(&broker.client).await?;
        let is_this =
            |it: &objects::Mark| *it.name == self.name && *it.vhost == self.vhost && it.kind == self.kind;
        Ok(marks.map(|marks| marks.iter().any(|it| is_this(it) && &*it.owner == MANAGER)))
    }

    /// Sets the mark, if the broker knows marks.
    pub async fn set(&self, client: &BrokerClient) -> Result<(), Error> {
        match client.put(&self.path(), &json!({ "owner": MANAGER })).await {
            Ok(_) | Err(Error::Missing(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Removes the mark.
    pub async fn clear(&self, client: &BrokerClient) -> Result<(), Error> {
        client.delete(&self.path()).await
    }

    /// Makes the mark and a flag of the status agree: each sets the other. Returns whether the broker knows marks.
    pub async fn merge(&self, client: &BrokerClient, flag: &mut bool) -> Result<bool, Error> {
        let is_set = self.read(client).await?;
        if is_set == Some(false) && *flag {
            self.set(client).await?;
        }
        *flag |= is_set == Some(true);
        Ok(is_set.is_some())
    }
}

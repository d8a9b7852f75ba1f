//! Reconciles the limits of a virtual host or a user.

use crate::broker_client::{BrokerClient, FoundLimits, path};
use crate::brokers::Broker;
use crate::crd::{ClientLimits, VhostLimits};
use crate::error::Error;
use crate::resources::quantity;
use serde_json::json;

const OF_VHOSTS: &str = "vhost-limits";

/// The limits that the broker should have for one holder.
pub struct Limits<'a> {
    /// The list in the HTTP API.
    list: &'static str,
    holder: &'a str,
    /// Every limit that a spec can have, by its name in the broker.
    values: Vec<(&'static str, Option<u64>)>,
    /// Whether the spec has the field `limits`.
    is_declared: bool,
}

impl<'a> Limits<'a> {
    pub fn of_user(holder: &'a str, spec: Option<&ClientLimits>) -> Self {
        let ClientLimits { max_connections, max_channels, max_publish_rate } =
            spec.cloned().unwrap_or_default();
        let values = [
            ("max-connections", max_connections),
            ("max-channels", max_channels),
            ("max-publish-rate", max_publish_rate),
        ];
        let values = values.map(|(name, value)| (name, value.map(i64::unsigned_abs))).into();
        Self { list: "user-limits", holder, values, is_declared: spec.is_some() }
    }

    pub fn of_vhost(holder: &'a str, spec: Option<&VhostLimits>) -> Self {
        let mut limits = Self { list: OF_VHOSTS, ..Self::of_user(holder, spec.map(|it| &it.clients)) };
        limits.values.extend([
            ("max-queues", spec.and_then(|it| it.max_queues).map(i64::unsigned_abs)),
            ("max-stored-bytes", spec.and_then(|it| it.max_bytes.as_ref()).map(|it| quantity::bytes(&it.0))),
        ]);
        limits
    }

    fn path(&self) -> String {
        path(&["api", self.list, self.holder])
    }

    fn value_in(&self, found: &[FoundLimits], name: &str) -> Option<u64> {
        found.iter().find(|it| it.holder == self.holder)?.value.get(name).copied()
    }

    /// Whether the cached list has these limits. Undeclared limits are ignored, unless the operator `has_applied` some.
    pub async fn are_up_to_date(&self, broker: &Broker, has_applied: bool) -> Result<bool, Error> {
        if !self.is_declared && !has_applied {
            return Ok(true);
        }
        let list =
            if self.list == OF_VHOSTS { &broker.lists.vhost_limits } else { &broker.lists.user_limits };
        let found = list.part(&broker.client, &self.path()).await?;
        Ok(self.values.iter().all(|(name, value)| self.value_in(&found, name) == *value))
    }

    /// Whether the broker has some value for each declared limit.
    pub async fn exist(&self, client: &BrokerClient) -> Result<bool, Error> {
        let found = client.list(&self.path()).await?;
        Ok(self.values.iter().all(|(name, value)| value.is_none() || self.value_in(&found, name).is_some()))
    }

    /// Sets and removes limits, and returns whether anything changed.
    pub async fn apply(&self, client: &BrokerClient, has_applied: &mut bool) -> Result<bool, Error> {
        *has_applied |= self.is_declared;
        if !*has_applied {
            return Ok(false);
        }
        let (found, mut changed) = (client.list(&self.path()).await?, false);
        for (name, value) in &self.values {
            let path = format!("{}/{name}", self.path());
            match value {
                _ if self.value_in(&found, name) == *value => continue,
                Some(value) => client.put(&path, &json!({ "value": value })).await.map(drop)?,
                None => client.delete(&path).await?,
            }
            changed = true;
        }
        *has_applied = self.is_declared;
        Ok(changed)
    }
}

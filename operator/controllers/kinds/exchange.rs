//! Reconciles Exchanges and their bindings to source exchanges.

use crate::broker_client::{FoundExchange, path};
use crate::brokers::Broker;
use crate::controllers::declared::kind::{BrokerAccess, Declared};
use crate::controllers::objects::bindings::{Destination, Kind};
use crate::controllers::objects::declared_object::{DeclaredObject, Update};
use crate::controllers::objects::differences::Differences;
use crate::controllers::objects::preview::Precondition;
use crate::crd::{Arguments, ClusterRef, DataDeletionPolicy, DeclaredStatus, Exchange, ExchangeType};
use crate::error::Error;
use fairlead_arguments::compatibility::Place;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::json;

impl Declared for Exchange {
    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        (&self.spec.vhost, name(self))
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let (client, lists) = (&access.broker.client, &access.broker.lists);
        let (vhost, name) = self.name_in_broker();
        let is_this = |there: &FoundExchange| there.vhost == vhost && there.name == name;
        let there = lists.exchanges.find(client, &declared_object(self).path, is_this).await?;
        if !there.is_some_and(|there| compare(self, &there).list().is_empty()) {
            return Ok(false);
        }
        destination(self).has_all(access.broker, &self.spec.bindings).await
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        let client = &access.broker.client;
        let declared = declared_object(self).apply(client, status, |there| compare(self, there)).await;
        destination(self).bind_after(declared, client, &self.spec.bindings, status, access.gate).await
    }

    async fn warnings(&self, broker: &Broker, _: &DeclaredStatus) -> Result<Vec<String>, Error> {
        let mut warnings = name_warnings(Place::ExchangeArgument, &self.spec.arguments);
        warnings.extend(missing_exchange(self, broker, &self.spec.arguments, "alternate-exchange").await?);
        // A stored resource can have this value as a default, so the user may not have chosen it.
        if self.spec.type_ == ExchangeType::Delayed && self.deletion() == DataDeletionPolicy::Delete {
            warnings.push(
                "spec.deletionPolicy is Delete, so deleting this resource drops the waiting messages".into(),
            );
        }
        Ok(warnings)
    }

    async fn remove(
        &self,
        broker: &Broker,
        status: &mut DeclaredStatus,
        if_empty: bool,
    ) -> Result<(), Error> {
        if !status.created {
            return destination(self).unbind_all(&broker.client, status).await;
        }
        declared_object(self).delete(&broker.client, if_empty.then_some(Precondition::None)).await
    }
}

fn name(exchange: &Exchange) -> &str {
    exchange.spec.name.as_deref().or(exchange.metadata.name.as_deref()).unwrap_or_default()
}

fn destination(exchange: &Exchange) -> Destination<'_> {
    Destination {
        vhost: &exchange.spec.vhost,
        name: name(exchange),
        kind: Kind::Exchange,
        deletion: exchange.deletion(),
    }
}

fn declared_object(exchange: &Exchange) -> DeclaredObject {
    let (spec, name) = (&exchange.spec, name(exchange));
    DeclaredObject {
        what: format!("exchange '{name}' in virtual host '{}'", spec.vhost),
        path: path(&["api", "exchanges", &spec.vhost, name]),
        body: json!({
            "type": spec.type_,
            "durable": spec.durable,
            "auto_delete": spec.auto_delete,
            "internal": spec.internal,
            "arguments": spec.arguments,
        }),
        mark: Declared::mark(exchange),
        adoption: spec.adoption_policy,
        update: Update::Recreated {
            policy: spec.update_policy,
            precondition: Precondition::Unused,
            bindings: (
                spec.vhost.clone(),
                ["source", "destination"]
                    .map(|end| path(&["api", "exchanges", &spec.vhost, name, "bindings", end]))
                    .into(),
            ),
            earlier_default: None,
        },
    }
}

fn compare(exchange: &Exchange, there: &FoundExchange) -> Differences {
    let spec = &exchange.spec;
    Differences::default()
        .property("type", &*there.type_, json!(spec.type_))
        .property("durable", there.durable, spec.durable)
        .property("autoDelete", there.auto_delete, spec.auto_delete)
        .property("internal", there.internal, spec.internal)
        .arguments(&there.arguments.arguments(), &spec.arguments)
}

/// The warning if the argument `key` of an object names an exchange that does not exist.
pub(super) async fn missing_exchange(
    object: &impl Declared,
    broker: &Broker,
    arguments: &Arguments,
    key: &str,
) -> Result<Option<String>, Error> {
    // An exchange that was applied together with the object may not exist yet.
    let is_settled =
        |created: &Timestamp| Timestamp::now().duration_since(*created) > SignedDuration::from_secs(5);
    let is_settled = object.meta().creation_timestamp.as_ref().is_none_or(|created| is_settled(&created.0));
    let Some(name) =
        arguments.get(key).and_then(|name| name.as_str()).filter(|name| is_settled && !name.is_empty())
    else {
        return Ok(None);
    };
    let (vhost, _) = object.name_in_broker();
    let is_it = |there: &FoundExchange| there.vhost == vhost && there.name == name;
    let found =
        broker.lists.exchanges.find(&broker.client, &path(&["api", "exchanges", vhost, name]), is_it).await?;
    Ok(found.is_none().then(|| {
        format!("{key} names the exchange {name:?}, which does not exist, so messages cannot be routed to it")
    }))
}

/// The warnings about arguments without an effect. Only the first are examined, because each unknown name is compared with
/// all known ones in every periodic check.
pub(super) fn name_warnings(place: Place, arguments: &Arguments) -> Vec<String> {
    const MAX_EXAMINED: usize = 32;
    arguments.keys().take(MAX_EXAMINED).filter_map(|name| place.warning(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_unknown_arguments_cause_few_warnings() {
        let arguments: Arguments = (0..800).map(|number| (format!("x-{number}"), json!(1))).collect();
        assert_eq!(name_warnings(Place::QueueArgument, &arguments).len(), 32);
    }
}

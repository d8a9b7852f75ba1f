//! Reconciles the bindings of a queue or an exchange. A binding that the operator created is deleted when it
//! is removed from the spec. Other bindings are never deleted.

use super::differences::canonical;
use super::preview::{self, Gate, Precondition};
use crate::broker_client::{BrokerClient, FoundBinding, ReadResult, WriteResult, path};
use crate::brokers::Broker;
use crate::crd::{Binding, DataDeletionPolicy, DeclaredStatus};
use crate::error::Error;
use fairlead_api::objects::DestinationType;
use serde_json::json;
use std::collections::{HashMap, HashSet};

/// The destination of bindings.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    /// The destination's virtual host.
    pub vhost: &'a str,
    /// The destination's name.
    pub name: &'a str,
    /// Whether it is a queue or an exchange.
    pub kind: Kind,
    /// Only with `Delete` may the deletion of a binding lose the messages that wait for its route.
    pub deletion: DataDeletionPolicy,
}

/// The kind of a destination.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A queue.
    Queue,
    /// An exchange.
    Exchange,
}

impl Destination<'_> {
    fn kind(&self) -> &'static str {
        match self.kind {
            Kind::Queue => "queue",
            Kind::Exchange => "exchange",
        }
    }

    /// The path where the broker lists the bindings to it.
    fn listed(&self) -> String {
        match self.kind {
            Kind::Queue => path(&["api", "queues", self.vhost, self.name, "bindings"]),
            Kind::Exchange => path(&["api", "exchanges", self.vhost, self.name, "bindings", "destination"]),
        }
    }

    /// The path of the bindings from one exchange.
    fn from(&self, source: &str) -> String {
        path(&["api", "bindings", self.vhost, "e", source, &self.kind()[..1], self.name])
    }

    /// Whether the broker has all of these bindings, according to the cached list.
    ///
    /// # Errors
    /// When the broker does not answer.
    pub async fn has_all(&self, broker: &Broker, wanted: &[Binding]) -> Result<bool, Error> {
        if wanted.is_empty() {
            return Ok(true);
        }
        let there = broker.lists.bindings.part(&broker.client, &self.listed()).await?;
        let kind = match self.kind {
            Kind::Queue => DestinationType::Queue,
            Kind::Exchange => DestinationType::Exchange,
        };
        let mine = |found: &&FoundBinding| {
            found.destination == self.name && found.vhost == self.vhost && found.destination_type == kind
        };
        let there = matching(there.iter().filter(mine), [wanted, &[]]);
        Ok(wanted.iter().all(|binding| there.contains_key(&identity(binding))))
    }

    /// Changes the bindings after the destination itself was declared with this outcome. A destination that differs
    /// from its spec is still in use, so it gets its bindings too.
    ///
    /// # Errors
    /// The error of the declaration, the errors of the bindings, or both.
    pub async fn bind_after(
        &self,
        declared: Result<bool, Error>,
        client: &BrokerClient,
        wanted: &[Binding],
        status: &mut DeclaredStatus,
        gate: Gate<'_>,
    ) -> Result<bool, Error> {
        match declared {
            Ok(changed) => Ok(self.bind(client, wanted, status, gate).await? || changed),
            Err(differs @ Error::Differs(_)) => Err(match self.bind(client, wanted, status, gate).await {
                Ok(_) => differs,
                Err(error) => differs.and(error),
            }),
            Err(error) => Err(error),
        }
    }

    /// Creates missing bindings, and deletes those that this object has created and that are not wanted any
    /// more. Returns whether anything changed.
    ///
    /// # Errors
    /// The broker refuses a binding, for example because its source does not exist. The other bindings are
    /// still created, and the status lists them, but none is deleted.
    async fn bind(
        &self,
        client: &BrokerClient,
        wanted: &[Binding],
        status: &mut DeclaredStatus,
        gate: Gate<'_>,
    ) -> Result<bool, Error> {
        if wanted.is_empty() && status.bindings.is_empty() {
            return Ok(false);
        }
        let (mut changed, mut failure) = (false, None::<Error>);
        let there = match client.get::<Vec<FoundBinding>>(&self.listed()).await? {
            // Applications may have added thousands of others, which would stay in memory during the requests below.
            ReadResult::Found(all) => matching(all.iter(), [wanted, &status.bindings]),
            ReadResult::Missing => HashMap::new(),
            ReadResult::TooLarge => {
                return Err(Error::Refused(format!("{} '{}' has too many bindings", self.kind(), self.name)));
            }
        };
        for binding in wanted {
            if there.contains_key(&identity(binding)) {
                // After a lost status, the bindings in the spec of what the operator has created are its own again.
                if status.created && !status.bindings.contains(binding) {
                    status.bindings.push(binding.clone());
                }
                continue;
            }
            let body = json!({ "routing_key": binding.routing_key, "arguments": binding.arguments });
            let written = match client.post(&self.from(&binding.source), &body).await {
                Ok(written) => written,
                Err(error @ (Error::Missing(_) | Error::Refused(_))) => {
                    failure = failure.into_iter().chain([error]).reduce(Error::and);
                    continue;
                }
                Err(error) => return Err(error),
            };
            changed = true;
            if written == WriteResult::Created && !status.bindings.contains(binding) {
                status.bindings.push(binding.clone());
            }
        }
        // An unwanted binding may carry the messages of a replacement that has failed.
        failure.map_or(Ok(()), Err)?;
        let unwanted: Vec<Binding> =
            status.bindings.iter().filter(|made| !wanted.contains(made)).cloned().collect();
        for binding in unwanted {
            if let Some(found) = there.get(&identity(&binding)) {
                // The binding may be moving to another resource.
                gate()?;
                self.unbind(client, found).await?;
                changed = true;
            }
            status.bindings.retain(|made| *made != binding);
        }
        Ok(changed)
    }

    /// Deletes the bindings of a deleted resource, whose finalizer has already passed the gate.
    pub async fn unbind_all(&self, client: &BrokerClient, status: &mut DeclaredStatus) -> Result<(), Error> {
        self.bind(client, &[], status, &|| Ok(())).await.map(drop)
    }

    async fn unbind(&self, client: &BrokerClient, binding: &FoundBinding) -> Result<(), Error> {
        let path = format!("{}{}", self.from(&binding.source), path(&[&binding.properties_key]));
        let guard = (self.deletion != DataDeletionPolicy::Delete).then_some(Precondition::None);
        match preview::delete(client, &path, guard).await {
            Err(Error::NotEmpty(reason)) => Err(Error::WouldRemoveMessages(format!(
                "the binding from '{}' with key '{}' is kept: {reason}; to delete it now, set spec.deletionPolicy to Delete",
                binding.source, binding.routing_key
            ))),
            outcome => outcome,
        }
    }
}

/// The source, the routing key and the canonical arguments of a binding.
type Identity = (String, String, String);

fn identity(binding: &Binding) -> Identity {
    (binding.source.clone(), binding.routing_key.clone(), canonical(binding.arguments.clone()))
}

/// Returns the bindings that are in one of the lists. Each is parsed at most once, because comparing all pairs could
/// occupy the threads of all controllers for minutes.
fn matching<'a>(
    found: impl Iterator<Item = &'a FoundBinding>,
    lists: [&[Binding]; 2],
) -> HashMap<Identity, FoundBinding> {
    let routes: HashSet<_> = lists.into_iter().flatten().map(|it| (&it.source, &it.routing_key)).collect();
    let listed: HashSet<_> = lists.into_iter().flatten().map(identity).collect();
    let mut matches = HashMap::new();
    for it in found.filter(|it| routes.contains(&(&it.source, &it.routing_key))) {
        let key = (it.source.clone(), it.routing_key.clone(), canonical(it.arguments.arguments()));
        if listed.contains(&key) {
            matches.entry(key).or_insert_with(|| it.clone());
        }
    }
    matches
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    fn found(arguments: &Value) -> FoundBinding {
        let binding = json!({
            "vhost": "/", "source": "x", "destination": "q", "destination_type": "queue",
            "routing_key": "", "arguments": arguments, "properties_key": "~",
        });
        serde_json::from_str(&binding.to_string()).unwrap()
    }

    #[test]
    fn many_bindings_are_matched_among_large_ones() {
        let binding =
            |n: u32| serde_json::from_value(json!({ "source": "x", "arguments": { "n": n } })).unwrap();
        let wanted: Vec<Binding> = (0..1000).map(binding).collect();
        let mut there = vec![found(&json!({ "t": vec![1; 15_000] })); 20];
        there.push(found(&json!({ "n": 7.0 })));
        let matches = matching(there.iter(), [&wanted, &[]]);
        assert_eq!(Vec::from_iter(matches.into_keys()), [identity(&wanted[7])]);
    }
}

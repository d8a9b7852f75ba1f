//! Saves and restores the bindings of a queue or an exchange that is recreated, including bindings that
//! applications created.

use crate::broker_client::{BrokerClient, FoundBinding, PARSED_BYTES, ReadResult, path};
use crate::crd::{Arguments, DeclaredStatus, SavedBinding};
use crate::error::Error;
use fairlead_api::objects::DestinationType;
use serde_json::json;

/// Adds the bindings that the broker lists at these paths to the status.
pub async fn save(client: &BrokerClient, lists: &[String], status: &mut DeclaredStatus) -> Result<(), Error> {
    for list in lists {
        let fits = |found: &[FoundBinding]| {
            found.iter().map(|it| it.arguments.memory()).sum::<usize>() <= PARSED_BYTES
        };
        let found = match client.get::<Vec<FoundBinding>>(list).await? {
            ReadResult::Found(found) if fits(&found) => found,
            ReadResult::Missing => Vec::new(),
            ReadResult::Found(_) | ReadResult::TooLarge => {
                return Err(Error::Differs(
                    "cannot recreate the object: it has too many bindings to save and restore".into(),
                ));
            }
        };
        // Every queue is bound to the default exchange by itself.
        for it in found.into_iter().filter(|it| !it.source.is_empty()) {
            let Some(arguments) = it.arguments.parse::<Option<Arguments>>() else {
                let words = "cannot recreate the object: a binding has arguments that cannot be read";
                return Err(Error::Differs(words.into()));
            };
            let binding = SavedBinding {
                source: it.source,
                destination: it.destination,
                to_exchange: it.destination_type == DestinationType::Exchange,
                routing_key: it.routing_key,
                arguments: arguments.unwrap_or_default(),
            };
            // An earlier attempt may have saved it, and then waited for the broker.
            if !status.saved_bindings.contains(&binding) {
                status.saved_bindings.push(binding);
            }
        }
    }
    Ok(())
}

/// Creates the saved bindings. Those that are left stay in the status if the broker goes away.
pub async fn restore(client: &BrokerClient, vhost: &str, status: &mut DeclaredStatus) -> Result<(), Error> {
    while let Some(SavedBinding { source, destination, to_exchange, routing_key, arguments }) =
        status.saved_bindings.last()
    {
        let path =
            path(&["api", "bindings", vhost, "e", source, if *to_exchange { "e" } else { "q" }, destination]);
        match client.post(&path, &json!({ "routing_key": routing_key, "arguments": arguments })).await {
            Ok(_) => {}
            // The other end has gone, is exclusive, or does not fit the new type.
            Err(error @ (Error::Missing(_) | Error::Refused(_))) => {
                tracing::warn!(%error, vhost, source, destination, "cannot restore a binding");
            }
            Err(error) => return Err(error),
        }
        status.saved_bindings.pop();
    }
    Ok(())
}

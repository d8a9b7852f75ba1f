//! Converts the kernel's explanation of a route to JSON, and adds notes in words.

use crate::answers::Answer;
use crate::model::topology::split_destination;
use crate::model::{Serialised, Table};
use crate::to_json;
use fairlead_amqp_0_9_1::translate::exchange_type_of;
use fairlead_api::objects::DestinationType;
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::topology::{self, Arrival, BindingRecord};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

pub(crate) const MAX_STEPS: usize = 100;
/// The most bindings per step.
pub(crate) const MAX_BINDINGS: usize = 100;
/// Further bindings are omitted once those of all steps have this much JSON. Their arguments can be large.
const MAX_BYTES: usize = 4 << 20;

/// What one exchange does with a message.
#[derive(Serialize, JsonSchema)]
pub(crate) struct RouteStep {
    exchange: Arc<str>,
    #[serde(rename = "type")]
    kind: &'static str,
    via: Via,
    /// The previous exchange.
    from: Option<Arc<str>>,
    /// What the bindings alone do not explain.
    note: Option<String>,
    /// At most 100. Those that match come first.
    bindings: Vec<Serialised<RouteBinding>>,
    /// The number of bindings that are not listed.
    omitted: usize,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Via {
    Publish,
    Binding,
    Alternate,
}

/// A binding, and whether a message follows it.
#[derive(Serialize, JsonSchema)]
struct RouteBinding {
    destination: String,
    destination_type: DestinationType,
    routing_key: String,
    arguments: Table,
    matched: bool,
}

impl RouteBinding {
    fn new(record: &BindingRecord, matched: bool) -> RouteBinding {
        let binding = record.to_binding();
        let (destination, destination_type) = split_destination(&binding.destination);
        RouteBinding {
            destination,
            destination_type,
            routing_key: binding.key,
            arguments: to_json::map(&binding.arguments),
            matched,
        }
    }
}

fn note(step: &topology::RouteStep) -> Option<String> {
    let exchange = &step.exchange;
    if exchange.name().is_empty() {
        let result = if step.has_match { "" } else { " There is no such queue." };
        return Some(format!(
            "The default exchange delivers to the queue that the routing key names.{result}"
        ));
    }
    if !step.has_match {
        let cause =
            if exchange.route_count() == 0 { "The exchange has no bindings" } else { "No binding matches" };
        return Some(match exchange.alternate() {
            Some(name) if step.lacks_alternate => {
                format!("{cause}, and the alternate exchange '{name}' does not exist.")
            }
            Some(name) => format!("{cause}, so the message goes to the alternate exchange '{name}'."),
            None => format!("{cause}, and there is no alternate exchange."),
        });
    }
    match (exchange.settings().kind, &exchange.settings().hash_header) {
        (ExchangeKind::Random, _) => Some("One destination is chosen at random for each message.".to_owned()),
        (ExchangeKind::ConsistentHash, Some(header)) => {
            Some(format!("A hash of the header '{header}' chooses one destination."))
        }
        (ExchangeKind::ConsistentHash | ExchangeKind::ModulusHash, _) => {
            Some("A hash of the routing key chooses one destination.".to_owned())
        }
        _ => None,
    }
}

pub(crate) fn describe(steps: &[topology::RouteStep]) -> Answer<Vec<RouteStep>> {
    let (mut described, mut bytes) = (Vec::new(), 0);
    for step in steps.iter().take(MAX_STEPS) {
        let mut bindings = Vec::new();
        for (record, matched) in &step.bindings {
            if bytes < MAX_BYTES {
                let binding = Serialised::new(&RouteBinding::new(record, *matched))?;
                bytes += binding.bytes();
                bindings.push(binding);
            }
        }
        let (via, from) = match step.arrival.clone() {
            Arrival::Publish => (Via::Publish, None),
            Arrival::Binding(from) => (Via::Binding, Some(from)),
            Arrival::Alternate(from) => (Via::Alternate, Some(from)),
        };
        described.push(RouteStep {
            exchange: Arc::clone(step.exchange.name()),
            kind: exchange_type_of(step.exchange.settings().type_name()),
            via,
            from,
            note: note(step),
            omitted: step.exchange.route_count().saturating_sub(bindings.len()),
            bindings,
        });
    }
    if let Some(last) = described.last_mut().filter(|_| steps.len() > MAX_STEPS) {
        last.note = Some(format!("The message passes more exchanges than these {MAX_STEPS}."));
    }
    Ok(described)
}

//! Finds the exchanges whose moved subscribers can miss the old broker's messages.
//!
//! A subscriber with a temporary queue depends on the copies of the exchange bridges. No count shows a copy that was
//! never created, so the first step fails until the operator has accepted each unbridged exchange by name.

use super::compare::Direction;
use super::host::{Host, Objects, is_buffer, is_own_exchange, is_private, is_state};
use super::sessions::is_session;
use super::{Migrate, text};
use crate::api::CtlError;
use crate::objects::bridges::name_of;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A binding to an exchange of another type would take messages away from the old queues instead of copying them.
const COPYING_TYPES: [&str; 4] = ["direct", "topic", "fanout", "headers"];
/// The name of the default exchange in the HTTP API.
const DEFAULT_EXCHANGE: &str = "amq.default";
const REMEDY: &str = "run it on both brokers until you finish the migration";

/// The warning about each exchange, by the name of the exchange.
#[derive(Default)]
pub(super) struct Gaps {
    unbridged: BTreeMap<String, String>,
    /// These fail nothing, because they apply to nearly every migration and few publishers set BCC keys.
    with_bcc: BTreeMap<String, String>,
}

impl Gaps {
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.unbridged.values().chain(self.with_bcc.values()).cloned()
    }
}

/// Whether applications can have sent messages through this exchange on the old broker.
fn is_for_applications(exchange: &Value, is_qpidd: bool) -> bool {
    let is_missing_in_qpidd = is_qpidd && name_of(exchange) == "amq.headers";
    !is_own_exchange(exchange) && !is_missing_in_qpidd
}

/// The type by which an exchange routes.
fn routing_type(exchange: &Value) -> &str {
    match text(exchange, "type") {
        "x-delayed-message" => text(&exchange["arguments"], "x-delayed-type"),
        other => other,
    }
}

/// Whether an exchange can have a bridge. A bridge cannot publish its copies to an internal exchange.
pub(super) fn is_copied(exchange: &Value, is_qpidd: bool) -> bool {
    COPYING_TYPES.contains(&routing_type(exchange))
        && exchange["internal"] != true
        && is_for_applications(exchange, is_qpidd)
}

/// Whether a queue ends with its subscriber, which may declare it under another name after its move.
fn is_temporary(queue: &Value) -> bool {
    let ends_with_consumer = queue["auto_delete"] == true && queue["consumers"] != 0;
    !is_state(queue)
        && !is_buffer(queue)
        && (is_private(queue) || queue["exclusive"] == true || ends_with_consumer)
}

/// Finds the gaps that the bridges of these `queues` and `exchanges` leave.
pub(super) fn find_gaps(
    direction: Direction<'_>,
    is_qpidd: bool,
    queues: &Objects,
    exchanges: &Objects,
) -> Result<Gaps, CtlError> {
    let Direction { new, old, .. } = direction;
    let mut gaps =
        old.map(|old| of_temporary_queues(old, queues, exchanges)).transpose()?.unwrap_or_default();
    let targets = new.exchanges()?;
    for (name, source) in old.unwrap_or(new).exchanges()? {
        if !exchanges.contains_key(&name) && is_for_applications(&source, is_qpidd) {
            let warning = unbridged_warning(targets.get(&name).unwrap_or(&source), is_qpidd);
            gaps.unbridged.insert(name, warning);
        }
    }
    Ok(gaps)
}

fn unbridged_warning(exchange: &Value, is_qpidd: bool) -> String {
    let name = name_of(exchange);
    let cause = if is_copied(exchange, is_qpidd) {
        return format!(
            "exchange {name:?} of the old broker is not bridged: declare it here, and repeat this command"
        );
    } else if exchange["internal"] == true {
        "is internal".to_owned()
    } else {
        format!("has the type {}", exchange["type"])
    };
    format!(
        "exchange {name:?} {cause}, so it is not bridged: a moved subscriber with a temporary queue can miss the old \
         broker's messages; {REMEDY}"
    )
}

/// The old broker removes the BCC keys from a copy, and does not show whether publishers set them. The default exchange
/// cannot have a buffer.
fn of_temporary_queues(old: &Host, queues: &Objects, exchanges: &Objects) -> Result<Gaps, CtlError> {
    let (mut temporary, bindings) = (old.queues()?, old.bindings()?);
    temporary.retain(|_, queue| is_temporary(queue));
    let (mut gaps, mut bound) = (Gaps::default(), BTreeSet::new());
    for binding in bindings.iter().filter(|it| it["destination_type"] == "queue") {
        let [exchange, queue] = ["source", "destination"].map(|field| text(binding, field));
        let routes_by_key =
            exchanges.get(exchange).is_some_and(|it| matches!(routing_type(it), "direct" | "topic"));
        if routes_by_key && temporary.contains_key(queue) {
            let warning = format!(
                "exchange {exchange:?} has temporary queues, such as {queue:?}: a moved subscriber misses the old \
                 broker's messages that only a BCC key selects; if publishers set BCC, {REMEDY}"
            );
            gaps.with_bcc.insert(exchange.to_owned(), warning);
        }
        bound.insert(queue);
    }
    let is_unreachable = |name: &&String| !bound.contains(name.as_str()) && !queues.contains_key(*name);
    if let Some(queue) = temporary.keys().filter(|name| !is_session(name)).find(is_unreachable) {
        let warning = format!(
            "exchange {DEFAULT_EXCHANGE:?} is not bridged, and temporary queues such as {queue:?} have no other \
             binding: a moved consumer misses the old broker's messages; move an RPC client together with its \
             server, and for any other consumer, {REMEDY}"
        );
        gaps.unbridged.insert(DEFAULT_EXCHANGE.to_owned(), warning);
    }
    Ok(gaps)
}

/// The reason to stop the operator, or `None` if all gaps are accepted.
pub(super) fn refusal(gaps: &Gaps, options: &Migrate) -> Option<String> {
    let names = gaps.unbridged.keys().map(|exchange| format!("subscribers:{exchange}"));
    let open: Vec<_> = names
        .filter(|name| !options.accept.contains(name))
        .map(|name| format!("--accept {name:?}"))
        .collect();
    (!open.is_empty()).then(|| {
        format!(
            "the bridges were set, but moved subscribers can miss messages: follow the warning about each exchange, \
             and repeat this command with {} before you move consumers",
            open.join(" ")
        )
    })
}

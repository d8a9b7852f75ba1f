//! The headers that record the brokers which a message has passed. Bridges and RabbitMQ's federation read them to
//! end loops.
//!
//! A bridge appends `BROKER/VHOST/KIND/NAME` to [`TRACE_HEADER`](crate::extensions::TRACE_HEADER), where `KIND` is
//! `queue` or `exchange`. RabbitMQ's federation prepends a table to [`RECEIVED_FROM`].

use crate::refusal::Resource;
use crate::value::Value;
use std::borrow::Cow;

/// The header in which RabbitMQ's federation lists the upstreams that a message has come from.
pub const RECEIVED_FROM: &str = "x-received-from";
/// The field of such an entry that names a broker.
pub const CLUSTER_NAME: &str = "cluster-name";
/// The field that marks an entry whose hop is also in the trace, so that it is not counted twice.
pub const IN_TRACE: &str = "in-trace";

/// The server property with the identity of a Fairlead broker or cluster.
pub const IDENTITY_PROPERTY: &str = "fairlead.identity";

/// The headers of a parked message with the exchange and the routing key that it had at its source.
pub const PARKED_ADDRESS: [&str; 2] = ["x-bridge-exchange", "x-bridge-routing-key"];

/// The name of a queue or an exchange in a trace.
#[must_use]
pub fn trace_name(broker: &str, vhost: &str, kind: Resource, name: &str) -> String {
    let escape =
        |text: &str| text.replace('%', "%25").replace('/', "%2F").replace(',', "%2C").replace(' ', "%20");
    format!("{}/{}/{kind}/{}", escape(broker), escape(vhost), escape(name))
}

/// Reverses the escaping of [`trace_name`].
#[must_use]
pub fn unescape(name: &str) -> Cow<'_, str> {
    if !name.contains('%') {
        return name.into();
    }
    name.replace("%20", " ").replace("%2C", ",").replace("%2F", "/").replace("%25", "%").into()
}

/// The names in a trace. qpidd separates them by commas or spaces.
pub fn trace_names(trace: &str) -> impl Iterator<Item = &str> {
    trace.split([',', ' ']).filter(|name| !name.is_empty())
}

/// The number of bridges that have taken a message from a source of this kind.
#[must_use]
pub fn count_in_trace(trace: &str, kind: Resource) -> usize {
    let wanted = if kind == Resource::Queue { "queue" } else { "exchange" };
    trace_names(trace).filter(|name| name.split('/').nth(2) == Some(wanted)).count()
}

/// The number of times that bridges and federation links have copied a message.
#[must_use]
pub fn copies(trace: &str, received_from: &[Value]) -> usize {
    let by_rabbitmq = received_from.iter().filter(|entry| field(entry, IN_TRACE).is_none());
    count_in_trace(trace, Resource::Exchange) + by_rabbitmq.count()
}

/// The items of a list. Any other value has none.
#[must_use]
pub fn entries(list: Option<&Value>) -> &[Value] {
    if let Some(Value::List(entries)) = list { entries } else { &[] }
}

/// A field of an entry.
#[must_use]
pub fn field<'a>(entry: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Map(fields) = entry else { return None };
    fields.iter().find(|(other, _)| other == name).map(|(_, value)| value)
}

/// Whether an entry names this virtual host of this broker.
#[must_use]
pub fn names_host(entry: &Value, broker: &str, vhost: &str) -> bool {
    let text = |name| field(entry, name).and_then(Value::as_text);
    text(CLUSTER_NAME) == Some(broker) && text("vhost") == Some(vhost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_in_names_do_not_add_hops() {
        let queue = trace_name("a b", "/", Resource::Queue, "x/exchange/y,z");
        assert_eq!(queue, "a%20b/%2F/queue/x%2Fexchange%2Fy%2Cz");
        let trace = format!("{queue}, qpid-tag,{}", trace_name("b", "v", Resource::Exchange, "x"));
        assert_eq!(trace_names(&trace).count(), 3);
        assert_eq!((count_in_trace(&trace, Resource::Queue), copies(&trace, &[])), (1, 1));
    }

    #[test]
    fn a_hop_that_both_headers_record_counts_once() {
        let ours = Value::Map(vec![(IN_TRACE.to_owned(), Value::Boolean(true))]);
        assert_eq!(copies("b/v/exchange/x", &[ours, Value::Map(Vec::new())]), 2);
    }
}

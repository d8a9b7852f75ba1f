//! The filters of a source. They are recognised by their descriptors, because clients choose the keys freely.

use super::address::checked_name;
use super::expressions::{conditions, stream_argument};
use crate::codec::{Encoded, Value, Writer};
use crate::error::Fault;
use crate::message::to_value;
use fairlead_kernel::selector::Selector;
use fairlead_kernel::settings::{Binding, MatchMode};
use fairlead_kernel::stream;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    BindingKey,
    Headers,
    NoLocal,
    Selector,
    Sql,
    Properties,
    ApplicationProperties,
    /// A filter of RabbitMQ's streams, with the consumer argument that means the same.
    Stream(&'static str),
}

const NO_LOCAL: u64 = 0x0000_468C_0000_0003;
const SELECTOR: u64 = 0x0000_468C_0000_0004;
/// Stands for the code of a descriptor that has only a name.
const NO_CODE: u64 = u64::MAX;

const KNOWN: [(u64, &str, Kind); 11] = [
    (0x0000_468C_0000_0000, "apache.org:legacy-amqp-direct-binding:string", Kind::BindingKey),
    (0x0000_468C_0000_0001, "apache.org:legacy-amqp-topic-binding:string", Kind::BindingKey),
    (0x0000_468C_0000_0002, "apache.org:legacy-amqp-headers-binding:map", Kind::Headers),
    (NO_LOCAL, "apache.org:no-local-filter:list", Kind::NoLocal),
    (SELECTOR, "apache.org:selector-filter:string", Kind::Selector),
    (0x120, "amqp:sql-filter", Kind::Sql),
    (0x173, "amqp:properties-filter", Kind::Properties),
    (0x174, "amqp:application-properties-filter", Kind::ApplicationProperties),
    (NO_CODE, "rabbitmq:stream-offset-spec", Kind::Stream(stream::OFFSET)),
    (NO_CODE, "rabbitmq:stream-filter", Kind::Stream(stream::FILTER)),
    (NO_CODE, "rabbitmq:stream-match-unfiltered", Kind::Stream(stream::MATCH_UNFILTERED)),
];

/// The filters that a link asks for.
#[derive(Default)]
pub(super) struct Filters {
    pub(super) selector: Option<Selector>,
    pub(super) no_local: bool,
    pub(super) binding_key: Option<String>,
    /// The consumer arguments for a stream.
    pub(super) stream_arguments: Vec<(String, fairlead_kernel::Value)>,
    headers: Vec<(String, fairlead_kernel::Value)>,
    /// The encoded key and value of each known filter.
    entries: Vec<(Kind, Vec<u8>, Vec<u8>)>,
}

impl Filters {
    pub(super) fn read(set: Option<Encoded<'_>>) -> Result<Filters, Fault> {
        let (mut filters, mut expressions) = (Filters::default(), Vec::new());
        for (key, filter) in set.map(Encoded::entries).unwrap_or_default() {
            let Value::Described(descriptor, value) = filter.value() else { continue };
            let descriptor = descriptor.value();
            let known = KNOWN.iter().find(|(code, name, _)| {
                descriptor == Value::ULong(*code) || descriptor.as_text() == Some(name)
            });
            let Some(&(_, name, kind)) = known else { continue };
            if filters.entries.iter().any(|(other, ..)| *other == kind) {
                return Err(Fault::invalid(format_args!("expected at most one filter of the type {name}")));
            }
            match (kind, value.value()) {
                (Kind::NoLocal, _) => filters.no_local = true,
                (Kind::Selector, Value::String(text) | Value::Symbol(text)) => {
                    filters.selector = Selector::parse(text)
                        .map_err(|error| Fault::invalid(format_args!("invalid {error}")))?;
                }
                (Kind::Sql, Value::String(text) | Value::Symbol(text)) => expressions.push(text.to_owned()),
                (Kind::Properties | Kind::ApplicationProperties, _) => {
                    expressions.push(conditions(value, kind == Kind::Properties)?)
                }
                (Kind::Stream(argument), _) => {
                    filters.stream_arguments.push(stream_argument(argument, value))
                }
                (Kind::BindingKey, Value::String(text) | Value::Symbol(text)) => {
                    filters.binding_key = Some(checked_name(text)?)
                }
                (Kind::Headers, _) if let Some(fairlead_kernel::Value::Map(headers)) = to_value(value) => {
                    filters.headers = headers
                }
                _ => {
                    return Err(Fault::invalid(format_args!(
                        "expected a value of the type that the filter {name} names"
                    )));
                }
            }
            filters.entries.push((kind, key.0.to_vec(), filter.0.to_vec()));
        }
        for expression in expressions {
            let selector = Selector::with_filter(filters.selector, &expression);
            filters.selector =
                Some(selector.map_err(|error| Fault::invalid(format_args!("invalid {error}")))?);
        }
        Ok(filters)
    }

    /// Applies the binding filters to a subscription's binding.
    pub(super) fn apply(&self, binding: Binding) -> Result<Binding, Fault> {
        let mode = self.headers.iter().find(|(name, _)| name == "x-match");
        let match_mode = match mode.map(|(_, mode)| mode.as_text()) {
            None | Some(Some("all")) => MatchMode::All,
            Some(Some("any")) => MatchMode::Any,
            Some(_) => return Err(Fault::invalid("expected 'all' or 'any' for x-match")),
        };
        let key = self.binding_key.clone().unwrap_or(binding.key);
        Ok(Binding { key, match_mode, arguments: self.headers.clone(), ..binding })
    }

    /// The encoded set of the filters that take effect. Binding filters do so only in a subscription, and stream
    /// filters only in a stream.
    pub(super) fn applied(&self, is_subscription: bool, is_stream: bool) -> Option<Vec<u8>> {
        let mut applied = self
            .entries
            .iter()
            .filter(|(kind, ..)| match kind {
                Kind::BindingKey | Kind::Headers => is_subscription,
                Kind::Stream(_) => is_stream,
                Kind::NoLocal
                | Kind::Selector
                | Kind::Sql
                | Kind::Properties
                | Kind::ApplicationProperties => true,
            })
            .peekable();
        applied.peek()?;
        let parts = applied.flat_map(|(_, key, filter)| [key, filter]);
        Some(Writer::collect(|writer| writer.map(|map| parts.for_each(|part| map.encoded(Encoded(part))))))
    }
}

/// Encodes the filter set of a stored subscription, with the keys that JMS clients use.
pub(super) fn encode(selector: Option<&str>, no_local: bool) -> Vec<u8> {
    Writer::collect(|writer| {
        writer.map(|map| {
            if let Some(selector) = selector {
                map.symbol("jms-selector");
                map.descriptor(SELECTOR);
                map.string(selector);
            }
            if no_local {
                map.symbol("no-local");
                map.descriptor(NO_LOCAL);
                map.list(|_| {});
            }
        });
    })
}

//! Translates declarations that come from a configuration or from management. Arguments have the same names
//! and the same checks as those of a client.

use super::values::table_of;
use super::{ExchangeOrQueue, binding, exchange_settings, queue_settings};
use crate::spec::{exchange, queue};
use fairlead_kernel::Value;
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, QueueSettings};

pub use fairlead_arguments::declare::Declared;

/// Returns the settings of a queue.
///
/// # Errors
/// An argument is wrong. The text is the one that a client would get.
pub fn declared_queue(declared: &Declared<'_>) -> Result<QueueSettings, String> {
    let arguments = table_of(declared.arguments);
    let method = queue::Declare {
        queue: declared.name,
        passive: false,
        durable: declared.durable,
        exclusive: false,
        auto_delete: declared.auto_delete,
        no_wait: false,
        arguments: arguments.as_table(),
    };
    queue_settings(&method, declared.name, declared.vhost).map_err(|fault| fault.text)
}

/// Returns the settings of an exchange.
///
/// # Errors
/// An argument is wrong. The text is the one that a client would get.
pub fn declared_exchange(
    declared: &Declared<'_>,
    type_: &str,
    internal: bool,
) -> Result<ExchangeSettings, String> {
    let arguments = table_of(declared.arguments);
    let method = exchange::Declare {
        exchange: declared.name,
        type_,
        passive: false,
        durable: declared.durable,
        auto_delete: declared.auto_delete,
        internal,
        no_wait: false,
        arguments: arguments.as_table(),
    };
    exchange_settings(&method, declared.vhost).map_err(|fault| fault.text)
}

/// Returns a binding.
///
/// # Errors
/// An argument is wrong. The text is the one that a client would get.
pub fn declared_binding(
    source: &str,
    destination: &Destination,
    key: &str,
    arguments: &[(String, Value)],
) -> Result<Binding, String> {
    let arguments = table_of(arguments);
    let destination = match destination {
        Destination::Queue(name) => ExchangeOrQueue::Queue(name),
        Destination::Exchange(name) => ExchangeOrQueue::Exchange(name),
    };
    binding(source, destination, key, arguments.as_table()).map_err(|fault| fault.text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::settings::MatchMode;

    fn declared(arguments: &[(String, Value)]) -> Declared<'_> {
        Declared { name: "n", vhost: "/", durable: true, auto_delete: false, arguments }
    }

    #[test]
    fn arguments_mean_the_same_as_from_a_client() {
        let arguments = [("x-max-length".to_owned(), Value::Int64(7))];
        let queue = declared_queue(&declared(&arguments)).unwrap();
        assert_eq!((queue.limits.max_messages, queue.durable, queue.exclusive), (Some(7), true, None));
        let arguments = [("alternate-exchange".to_owned(), Value::Text("other".to_owned()))];
        let exchange = declared_exchange(&declared(&arguments), "topic", true).unwrap();
        assert_eq!(
            (exchange.kind, exchange.internal),
            (fairlead_kernel::settings::ExchangeKind::Topic, true)
        );
        assert_eq!(exchange.alternate.as_deref(), Some("other"));
        let arguments = [("x-match".to_owned(), Value::Text("any".to_owned()))];
        let destination = Destination::Queue("q".to_owned());
        let binding = declared_binding("x", &destination, "k", &arguments).unwrap();
        assert_eq!((binding.match_mode, binding.destination), (MatchMode::Any, destination));
    }

    #[test]
    fn a_wrong_argument_is_named() {
        let arguments = [("x-max-length".to_owned(), Value::Int64(-1))];
        let error = declared_queue(&declared(&arguments)).unwrap_err();
        assert!(error.contains("x-max-length"), "{error}");
    }
}

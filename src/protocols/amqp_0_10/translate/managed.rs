//! Translates declarations that come from management. Names, arguments and errors are the same as for a
//! client.

use super::declared::{binding, check_binding, check_new_exchange, exchange_settings};
use super::map_content;
use super::queues::queue_settings;
use crate::codec::Map;
use crate::error::Fault;
use crate::spec::{exchange, queue};
use fairlead_kernel::Value;
use fairlead_kernel::settings::{Binding, ExchangeKind, ExchangeSettings, QueueSettings};

/// The properties of a queue or an exchange, besides its type.
#[derive(Clone, Debug, Default)]
pub struct Declared<'a> {
    /// Whether it survives a restart.
    pub durable: bool,
    /// Whether it is deleted when it is not used any more.
    pub auto_delete: bool,
    /// The name of its alternate exchange.
    pub alternate: Option<&'a str>,
    /// All other arguments.
    pub arguments: Vec<(String, Value)>,
}

fn error_text(fault: Fault) -> String {
    fault.text
}

/// Returns the settings of a queue.
///
/// # Errors
/// The text says which argument is wrong.
pub fn managed_queue(declared: &Declared<'_>) -> Result<QueueSettings, String> {
    let arguments = map_content(&declared.arguments);
    let command = queue::Declare {
        durable: declared.durable,
        auto_delete: declared.auto_delete,
        alternate_exchange: declared.alternate,
        arguments: Some(Map::from_content(&arguments)),
        ..queue::Declare::default()
    };
    queue_settings(&command).map_err(error_text)
}

/// Returns the settings of an exchange.
///
/// # Errors
/// The text says which argument is wrong.
pub fn managed_exchange(name: &str, kind: &str, declared: &Declared<'_>) -> Result<ExchangeSettings, String> {
    check_new_exchange(name).map_err(error_text)?;
    let arguments = map_content(&declared.arguments);
    let command = exchange::Declare {
        exchange: Some(name),
        type_: Some(kind),
        durable: declared.durable,
        auto_delete: declared.auto_delete,
        alternate_exchange: declared.alternate,
        arguments: Some(Map::from_content(&arguments)),
        ..exchange::Declare::default()
    };
    exchange_settings(&command).map_err(error_text)
}

/// Returns a binding from an exchange of this type to a queue.
///
/// # Errors
/// The text says which argument is wrong.
pub fn managed_binding(
    (exchange, queue, key): (&str, &str, &str),
    kind: ExchangeKind,
    arguments: &[(String, Value)],
) -> Result<Binding, String> {
    let arguments = map_content(arguments);
    let command = exchange::Bind {
        exchange: Some(exchange),
        queue: Some(queue),
        binding_key: Some(key),
        arguments: Some(Map::from_content(&arguments)),
    };
    let binding = binding(&command).map_err(error_text)?;
    check_binding(&binding, kind).map_err(error_text)?;
    Ok(binding)
}

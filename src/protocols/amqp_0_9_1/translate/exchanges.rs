//! Translates exchange.declare.

use super::values::to_map;
use crate::error::Fault;
use crate::spec::exchange;
use fairlead_arguments::declare::{self, Declared};
use fairlead_kernel::settings::ExchangeSettings;

pub use declare::{EXCHANGE_TYPES, exchange_type_names, exchange_type_of};

/// Returns the settings that exchange.declare asks for.
pub(crate) fn exchange_settings(
    method: &exchange::Declare<'_>,
    vhost: &str,
) -> Result<ExchangeSettings, Fault> {
    let (name, arguments) = (method.exchange, &to_map(method.arguments));
    let declared =
        Declared { name, vhost, durable: method.durable, auto_delete: method.auto_delete, arguments };
    // By the specification, an unknown type closes the connection (503). RabbitMQ only closes the channel, so
    // that a client that asks for the type of a plugin keeps its other channels.
    declare::exchange_settings(&declared, method.type_, method.internal).map_err(Fault::precondition)
}

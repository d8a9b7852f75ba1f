//! Translates the type and the arguments of exchange.declare.

use super::heads::property_as_header;
use super::values::to_arguments;
use crate::codec::{Table, Value as Field};
use crate::error::Fault;
use crate::spec::exchange;
use fairlead_kernel::Value;
use fairlead_kernel::router::FEDERATION_MARK;
use fairlead_kernel::settings::{Argument, ExchangeKind, ExchangeSettings};

const ALTERNATE: &str = "alternate-exchange";
const HASH_HEADER: &str = "hash-header";
const HASH_PROPERTY: &str = "hash-property";
/// This type is stored as a fanout exchange with [`FEDERATION_MARK`], so it needs no new format.
const FEDERATION_TYPE: &str = "x-federation-upstream";

/// The exchange types of this protocol.
pub const EXCHANGE_TYPES: [(&str, ExchangeKind); 8] = [
    ("direct", ExchangeKind::Direct),
    ("topic", ExchangeKind::Topic),
    ("fanout", ExchangeKind::Fanout),
    ("headers", ExchangeKind::Headers),
    ("x-consistent-hash", ExchangeKind::ConsistentHash),
    ("x-random", ExchangeKind::Random),
    ("x-modulus-hash", ExchangeKind::ModulusHash),
    ("x-jms-topic", ExchangeKind::JmsTopic),
];

/// The name that this protocol has for the kernel's exchange type `kernel_name`.
#[must_use]
pub fn exchange_type_of(kernel_name: &str) -> &str {
    EXCHANGE_TYPES.iter().find(|(_, kind)| kind.name() == kernel_name).map_or(kernel_name, |(name, _)| name)
}

/// Returns the settings that exchange.declare asks for.
pub(crate) fn exchange_settings(
    method: &exchange::Declare<'_>,
    vhost: &str,
) -> Result<ExchangeSettings, Fault> {
    // By the specification, an unknown type closes the connection (503). RabbitMQ only closes the channel, so
    // that a client that asks for the type of a plugin keeps its other channels.
    let is_federation = method.type_ == FEDERATION_TYPE;
    let type_ = if is_federation { "fanout" } else { method.type_ };
    let Some(&(_, kind)) = EXCHANGE_TYPES.iter().find(|(name, _)| *name == type_) else {
        return Err(Fault::precondition(format!("unknown exchange type '{}'", method.type_)));
    };
    let exchange_name = ExchangeName { exchange: method.exchange, vhost };
    let mut arguments =
        to_arguments(method.arguments, |name| [ALTERNATE, HASH_HEADER, HASH_PROPERTY].contains(&name));
    if is_federation {
        let (name, value) = FEDERATION_MARK;
        arguments.retain(|it| it.name != name);
        arguments.push(Argument { name: name.into(), value: Value::Text(value.into()), compared: false });
    }
    Ok(ExchangeSettings {
        kind,
        durable: method.durable,
        auto_delete: method.auto_delete,
        internal: method.internal,
        alternate: exchange_name.text(method.arguments, ALTERNATE)?,
        hash_header: exchange_name.hashed(method.arguments)?,
        extensions: Default::default(),
        arguments,
    })
}

struct ExchangeName<'a> {
    exchange: &'a str,
    vhost: &'a str,
}

impl ExchangeName<'_> {
    /// Returns what a consistent-hash exchange hashes, if not the routing key: a header, or a property under
    /// the name of a header that [`super::heads`] knows.
    fn hashed(&self, arguments: Table<'_>) -> Result<Option<String>, Fault> {
        let header = self.text(arguments, HASH_HEADER)?;
        let Some(property) = self.text(arguments, HASH_PROPERTY)? else { return Ok(header) };
        if header.is_some() {
            return Err(Fault::precondition("hash-header and hash-property are mutually exclusive"));
        }
        match property_as_header(&property) {
            Some(name) => Ok(Some(name)),
            None => Err(Fault::precondition(format!("Unsupported property: {property}"))),
        }
    }

    fn text(&self, arguments: Table<'_>, name: &str) -> Result<Option<String>, Fault> {
        match arguments.get(name) {
            None => Ok(None),
            Some(Field::LongString(bytes)) => Ok(Some(String::from_utf8_lossy(bytes).into_owned())),
            Some(other) => Err(Fault::precondition(format!(
                "invalid type '{}' for arg '{name}' in exchange '{}' in vhost '{}'",
                other.type_name(),
                self.exchange,
                self.vhost
            ))),
        }
    }
}

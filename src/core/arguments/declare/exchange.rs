//! Validates the type and the arguments of an exchange.

use super::Declared;
use super::wording::type_name;
use fairlead_kernel::Value;
use fairlead_kernel::delay::DELAYED_TYPE;
use fairlead_kernel::extensions::ExchangeExtensions;
use fairlead_kernel::properties::PROPERTY_PREFIX;
use fairlead_kernel::router::FEDERATION_MARK;
use fairlead_kernel::settings::deduplication::DEDUPLICATION_HINT;
use fairlead_kernel::settings::{Argument, ExchangeKind, ExchangeSettings};

/// The exchange type of RabbitMQ's deduplication plugin.
const DEDUPLICATION: &str = "x-message-deduplication";

const ALTERNATE: &str = "alternate-exchange";
const INNER_TYPE: &str = "x-delayed-type";
const HASH_HEADER: &str = "hash-header";
const HASH_PROPERTY: &str = "hash-property";
/// This type is stored as a fanout exchange with [`FEDERATION_MARK`], so it needs no new format.
const FEDERATION_TYPE: &str = "x-federation-upstream";

/// The values of `hash-property`.
const HASHED_PROPERTIES: [&str; 3] = ["message_id", "correlation_id", "timestamp"];

/// The exchange types by RabbitMQ's names.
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

/// The names of all types that an operator can declare.
#[must_use]
pub fn exchange_type_names() -> [&'static str; EXCHANGE_TYPES.len() + 1] {
    std::array::from_fn(|index| EXCHANGE_TYPES.get(index).map_or(DELAYED_TYPE, |(name, _)| name))
}

/// RabbitMQ's name for the kernel's exchange type `kernel_name`.
#[must_use]
pub fn exchange_type_of(kernel_name: &str) -> &str {
    EXCHANGE_TYPES.iter().find(|(_, kind)| kind.name() == kernel_name).map_or(kernel_name, |(name, _)| name)
}

/// Returns the settings of an exchange.
///
/// # Errors
/// The type is unknown, or an argument is invalid.
pub fn exchange_settings(
    declared: &Declared<'_>,
    type_: &str,
    internal: bool,
) -> Result<ExchangeSettings, String> {
    let is_federation = type_ == FEDERATION_TYPE;
    let is_delayed = type_ == DELAYED_TYPE;
    let type_ = match type_ {
        FEDERATION_TYPE => "fanout",
        DELAYED_TYPE => inner_type(declared)?,
        other => other,
    };
    let Some(&(_, kind)) = EXCHANGE_TYPES.iter().find(|(name, _)| *name == type_) else {
        let hint = if type_ == DEDUPLICATION { format!(": {DEDUPLICATION_HINT}") } else { String::new() };
        return Err(format!("unknown exchange type '{type_}'{hint}"));
    };
    let mut arguments = declared.stored_arguments(|name| {
        [ALTERNATE, HASH_HEADER, HASH_PROPERTY].contains(&name) || (is_delayed && name == INNER_TYPE)
    });
    if is_federation {
        let (name, value) = FEDERATION_MARK;
        arguments.retain(|it| it.name != name);
        arguments.push(Argument { name: name.into(), value: Value::Text(value.into()), compared: false });
    }
    Ok(ExchangeSettings {
        kind,
        durable: declared.durable,
        auto_delete: declared.auto_delete,
        internal,
        alternate: text(declared, ALTERNATE)?,
        hash_header: hash_header(declared)?,
        extensions: ExchangeExtensions { is_delayed, ..ExchangeExtensions::default() },
        arguments,
    })
}

/// The type by which a delayed exchange routes.
fn inner_type(declared: &Declared<'_>) -> Result<&'static str, String> {
    let given = text(declared, INNER_TYPE)?;
    let mut names = EXCHANGE_TYPES.iter().map(|(name, _)| *name);
    let unknown = || {
        format!("Invalid argument, '{INNER_TYPE}' must be an existing exchange type, such as direct or topic")
    };
    names.find(|name| given.as_deref() == Some(name)).ok_or_else(unknown)
}

/// The header or property that a consistent-hash exchange hashes in place of the routing key.
fn hash_header(declared: &Declared<'_>) -> Result<Option<String>, String> {
    let header = text(declared, HASH_HEADER)?;
    let Some(property) = text(declared, HASH_PROPERTY)? else { return Ok(header) };
    if header.is_some() {
        return Err("hash-header and hash-property are mutually exclusive".to_owned());
    }
    if !HASHED_PROPERTIES.contains(&property.as_str()) {
        return Err(format!("Unsupported property: {property}"));
    }
    Ok(Some(format!("{PROPERTY_PREFIX}{property}")))
}

fn text(declared: &Declared<'_>, argument: &str) -> Result<Option<String>, String> {
    let Some(value) = declared.argument(argument) else { return Ok(None) };
    let (found, Declared { name, vhost, .. }) = (type_name(value), declared);
    value.as_string().map(Some).ok_or_else(|| {
        format!("invalid type '{found}' for arg '{argument}' in exchange '{name}' in vhost '{vhost}'")
    })
}

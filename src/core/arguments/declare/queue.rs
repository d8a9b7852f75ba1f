//! Has the kernel validate the arguments of a queue, and words its errors as RabbitMQ does.

use super::wording::{Shown, type_name};
use super::{Declared, find};
use crate::compatibility::Place;
use fairlead_kernel::ids::ConnectionId;
use fairlead_kernel::settings::{
    InvalidDeclaration, InvalidValue, QueueKind, QueueSettings, Setting, ValueSource, Values,
};
use fairlead_kernel::{Refusal, Value};

/// The arguments of AMQP 0-10 that set the same limits as `x-max-length`, `x-max-length-bytes` and `x-overflow`.
const QPID_LIMITS: [&str; 3] = ["qpid.max_count", "qpid.max_size", "qpid.policy_type"];

/// Returns the settings of a queue.
///
/// # Errors
/// An argument is invalid, or conflicts with another argument or a flag.
pub fn queue_settings(declared: &Declared<'_>, exclusive: bool) -> Result<QueueSettings, String> {
    let Declared { name, vhost, durable, auto_delete, arguments } = *declared;
    let exclusive = exclusive.then_some(ConnectionId(0));
    let flags = QueueSettings { durable, auto_delete, exclusive, ..QueueSettings::default() };
    flags.with_arguments(arguments).map_err(|error| describe(error, (vhost, name), arguments))
}

/// Completes the validation of a new queue, after its virtual host has given it a type.
///
/// # Errors
/// The queue has stayed classic, and has an argument for quorum queues.
pub fn check_classic_queue(queue: (&str, &str), settings: &QueueSettings) -> Result<(), Refusal> {
    // AMQP 0-10 neither compares RabbitMQ's arguments nor acts on them.
    if settings.kind != QueueKind::Classic || settings.arguments.iter().all(|it| !it.compared) {
        return Ok(());
    }
    settings.check_type().map_err(|error| Refusal::NeedsQuorum(describe(error, queue, &[])))
}

/// Returns the settings of an existing queue with some arguments changed. [`Value::Void`] removes an argument.
///
/// # Errors
/// An argument is invalid, cannot be changed, or conflicts with another one.
pub fn changed_queue_settings(
    queue: (&str, &str),
    current: &QueueSettings,
    changes: &[(String, Value)],
) -> Result<QueueSettings, String> {
    for (name, _) in changes {
        let setting = Setting::of_argument(name);
        let is_limit = ["x-max-length", "x-max-length-bytes", "x-overflow"].contains(&name.as_str());
        let reason = if let Some(known) = Place::QueueArgument.nearest(name).filter(|known| known != name) {
            format!("unknown; did you mean {known}?")
        } else if setting.and_then(Setting::policy_key).is_none() {
            "cannot be changed in place, expected an argument that also has a policy key".to_owned()
        } else if let Some(other) = QPID_LIMITS.iter().find(|it| is_limit && current.argument(it).is_some()) {
            format!("cannot be changed in place, because the queue has {other}")
        } else {
            continue;
        };
        return Err(format!(
            "invalid arg '{name}' for queue '{}' in vhost '{}': \"{reason}\"",
            queue.1, queue.0
        ));
    }
    current.with_changes(changes).map_err(|error| describe(error, queue, changes))
}

#[cold]
fn describe(error: InvalidDeclaration, (vhost, name): (&str, &str), arguments: &[(String, Value)]) -> String {
    let queue = format!("queue '{name}' in vhost '{vhost}'");
    let value = |name| find(arguments, name).unwrap_or(&Value::Void);
    let (name, problem) = match error {
        InvalidDeclaration::Property(property) => {
            return format!("invalid property '{property}' for {queue}");
        }
        InvalidDeclaration::QueueType(name, kind) => {
            return format!("invalid arg '{name}' for {queue} of queue type rabbit_{}_queue", kind.name());
        }
        InvalidDeclaration::Value(name @ "x-dead-letter-exchange", _, InvalidValue::Type) => {
            return format!("invalid type '{}' for arg '{name}' in {queue}", type_name(value(name)));
        }
        InvalidDeclaration::Value(name, values, error) => {
            (name, describe_value(name, values, value(name), error))
        }
        InvalidDeclaration::Conflict(conflict) => match conflict.argument {
            name @ "x-dead-letter-routing-key" => (name, "routing_key_but_no_dlx_defined".to_owned()),
            name => (name, format!("\"{}\"", conflict.reason)),
        },
    };
    format!("invalid arg '{name}' for {queue}: {problem}")
}

fn describe_value(name: &str, values: Values, value: &Value, error: InvalidValue) -> String {
    let is_terse = Setting::of_argument(name).is_none_or(|setting| setting.is_in_rabbitmq);
    let expected = values.expected(ValueSource::Argument);
    match (values, error) {
        (Values::Number(least, most, _), InvalidValue::Range(number)) => match number {
            _ if !is_terse && most == i64::MAX => {
                format!("\"expected an integer of at least {least}, got {number}\"")
            }
            _ if !is_terse => format!("\"expected an integer from {least} to {most}, got {number}\""),
            ..0 => format!("{{value_negative,{number}}}"),
            0 => "{value_zero,0}".to_owned(),
            _ if number < least => format!("{{value_too_small,{number}}}"),
            _ if most == 255 => format!("{{max_value_exceeded,{number}}}"),
            _ => format!("{{value_too_large,{number}}}"),
        },
        (Values::Number(..), _) => format!("\"expected integer, got {}\"", type_name(value)),
        (_, InvalidValue::Type) if values != Values::Names => {
            format!("{{unacceptable_type,{}}}", type_name(value))
        }
        (Values::Age, _) => format!("invalid_max_age, expected {expected}"),
        (Values::Name, _) => "\"longer than 255 octets\"".to_owned(),
        _ if name == "x-queue-type" => format!("\"unsupported queue type '{}'\"", Shown(value)),
        _ if is_terse => format!("invalid_{}", name.trim_start_matches("x-").replace('-', "_")),
        _ => format!("\"expected {expected}\""),
    }
}

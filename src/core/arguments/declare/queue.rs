//! Validates the arguments of a queue.

use super::wording::type_name;
use super::{Declared, as_string};
use crate::compatibility::Place;
use crate::{
    PRIORITY_MAX, QUEUE_ARGUMENTS, QueueArgument, Values, conflict_in, is_compared, is_only_for_streams,
    queue_argument,
};
use fairlead_kernel::Value;
use fairlead_kernel::delivery_limits::{DELIVERY_KEYS, Rate};
use fairlead_kernel::ids::ConnectionId;
use fairlead_kernel::settings::deduplication::DEDUPLICATION_KEYS;
use fairlead_kernel::settings::{QueueKind, QueueSettings, QueueUpdate, TIMEOUT_ACTION};
use fairlead_kernel::stream::{EXPECTED_AGE, STREAM_KEYS, parse_age};

/// The longest exchange name or routing key, in octets. Both are short strings in every delivery.
const SHORT_STRING_MAX: usize = 255;

/// Returns the settings of a queue.
///
/// # Errors
/// An argument is invalid, or conflicts with another argument or a flag.
pub fn queue_settings(declared: &Declared<'_>, exclusive: bool) -> Result<QueueSettings, String> {
    let arguments = Arguments(declared);
    let kind = arguments.kind()?;
    if kind != QueueKind::Classic {
        arguments.check_stored(kind, exclusive)?;
    }
    arguments.check_combinations(kind)?;
    let mut settings = QueueSettings {
        durable: declared.durable,
        auto_delete: declared.auto_delete,
        exclusive: exclusive.then_some(ConnectionId(0)),
        arguments: declared.stored_arguments(|name| is_compared_in(kind, name)),
        ..QueueSettings::default()
    };
    for argument in
        QUEUE_ARGUMENTS.iter().filter(|it| kind == QueueKind::Stream || !is_only_for_streams(it.name))
    {
        arguments.store(argument, &mut settings)?;
    }
    arguments.without_conflict(settings)
}

/// Returns the settings of an existing queue with some arguments changed. [`Value::Void`] removes an argument.
///
/// # Errors
/// An argument is invalid, cannot be changed, or conflicts with another one.
pub fn changed_queue_settings(
    (vhost, name): (&str, &str),
    current: &QueueSettings,
    changes: &[(String, Value)],
) -> Result<QueueSettings, String> {
    let names: Vec<String> = changes.iter().map(|(name, _)| name.clone()).collect();
    let kept = current
        .arguments
        .iter()
        .filter(|it| !names.contains(&it.name))
        .map(|it| (it.name.clone(), it.value.clone()));
    let all: Vec<_> =
        kept.chain(changes.iter().filter(|(_, value)| *value != Value::Void).cloned()).collect();
    let declared =
        Declared { name, vhost, durable: current.durable, auto_delete: current.auto_delete, arguments: &all };
    let arguments = Arguments(&declared);
    let mut wanted = QueueSettings {
        arguments: declared.stored_arguments(|name| is_compared_in(current.kind, name)),
        ..QueueSettings::default()
    };
    for name in &names {
        let Some(argument) = queue_argument(name).filter(|argument| argument.policy_key.is_some()) else {
            let why = match Place::QueueArgument.nearest(name).filter(|known| known != name) {
                Some(known) if queue_argument(name).is_none() => {
                    format!("\"unknown; did you mean {known}?\"")
                }
                _ => "\"cannot be changed in place, expected an argument that also has a policy key\""
                    .to_owned(),
            };
            return Err(arguments.invalid(name, &why));
        };
        let is_limit = ["x-max-length", "x-max-length-bytes", "x-overflow"].contains(&argument.name);
        if let Some(other) = QPID_LIMITS.iter().find(|other| is_limit && declared.argument(other).is_some()) {
            return Err(arguments
                .invalid(name, &format!("\"cannot be changed in place, because the queue has {other}\"")));
        }
        arguments.store(argument, &mut wanted)?;
    }
    arguments.check_combinations(current.kind)?;
    arguments.without_conflict(QueueUpdate::of_arguments(current, &wanted, &names).applied_to(current))
}

fn is_compared_in(kind: QueueKind, name: &str) -> bool {
    is_compared(name) || (kind == QueueKind::Stream && is_only_for_streams(name))
}

/// Whether a stream takes one of the arguments that the broker knows.
fn fits_stream(name: &str) -> bool {
    let key = name.trim_start_matches("x-");
    STREAM_KEYS.contains(&key) || ["queue-type", "max-length-bytes", "consumer-timeout"].contains(&key)
}

/// The arguments of AMQP 0-10 that set the same limits as `x-max-length`, `x-max-length-bytes` and `x-overflow`.
const QPID_LIMITS: [&str; 3] = ["qpid.max_count", "qpid.max_size", "qpid.policy_type"];

/// RabbitMQ does not have these arguments, so their errors need not have its terse wording.
fn is_for_jobs(name: &str) -> bool {
    let key = name.trim_start_matches("x-");
    DELIVERY_KEYS.contains(&key)
        || DEDUPLICATION_KEYS.contains(&key)
        || [TIMEOUT_ACTION, "max-fair-keys"].contains(&key)
}

struct Arguments<'a>(&'a Declared<'a>);

impl Arguments<'_> {
    #[cold]
    fn invalid(&self, argument: &str, what: &str) -> String {
        format!("invalid arg '{argument}' for queue '{}' in vhost '{}': {what}", self.0.name, self.0.vhost)
    }

    fn without_conflict(&self, settings: QueueSettings) -> Result<QueueSettings, String> {
        match conflict_in(&settings) {
            Some((name, reason)) => Err(self.invalid(name, &format!("\"{reason}\""))),
            None => Ok(settings),
        }
    }

    fn kind(&self) -> Result<QueueKind, String> {
        match self.text("x-queue-type")?.as_deref() {
            None | Some("classic" | "undefined") => Ok(QueueKind::Classic),
            Some("quorum") => Ok(QueueKind::Quorum),
            Some("stream") => Ok(QueueKind::Stream),
            Some(other) => {
                Err(self.invalid("x-queue-type", &format!("\"unsupported queue type '{other}'\"")))
            }
        }
    }

    /// Refuses the flags that RabbitMQ refuses for quorum queues and streams, and the arguments that it refuses for the former.
    fn check_stored(&self, kind: QueueKind, exclusive: bool) -> Result<(), String> {
        let (queue, vhost) = (self.0.name, self.0.vhost);
        let properties = [
            ("auto-delete", self.0.auto_delete),
            ("exclusive-owner", exclusive),
            ("non-durable", !self.0.durable),
        ];
        if let Some((property, _)) = properties.into_iter().find(|(_, is_so)| *is_so) {
            let text = format!("invalid property '{property}' for queue '{queue}' in vhost '{vhost}'");
            return Err(text);
        }
        if kind == QueueKind::Stream {
            return Ok(());
        }
        match ["x-max-priority", "x-queue-mode"].into_iter().find(|name| self.0.argument(name).is_some()) {
            Some(name) => Err(format!(
                "invalid arg '{name}' for queue '{queue}' in vhost '{vhost}' of queue type rabbit_quorum_queue"
            )),
            None => Ok(()),
        }
    }

    fn check_stream(&self) -> Result<(), String> {
        let mut known = QUEUE_ARGUMENTS.iter().map(|argument| argument.name);
        if let Some(name) = known.find(|name| !fits_stream(name) && self.0.argument(name).is_some()) {
            let Declared { name: queue, vhost, .. } = self.0;
            return Err(format!(
                "invalid arg '{name}' for queue '{queue}' in vhost '{vhost}' of queue type rabbit_stream_queue"
            ));
        }
        self.number("x-stream-filter-size-bytes", 16, 255)?;
        self.number("x-initial-cluster-size", 1, i64::MAX).map(drop)
    }

    /// Checks arguments that need another one, or exclude it.
    fn check_combinations(&self, kind: QueueKind) -> Result<(), String> {
        if kind == QueueKind::Stream {
            return self.check_stream();
        }
        let has = |name: &str| self.0.argument(name).is_some();
        if has("x-dead-letter-routing-key") && !has("x-dead-letter-exchange") {
            return Err(self.invalid("x-dead-letter-routing-key", "routing_key_but_no_dlx_defined"));
        }
        if has("x-delivery-limit") && kind == QueueKind::Classic {
            return Err(format!(
                "invalid arg 'x-delivery-limit' for queue '{}' in vhost '{}' of queue type rabbit_classic_queue",
                self.0.name, self.0.vhost
            ));
        }
        if has("x-delayed-retry-min") && (has("x-last-value-key") || has("x-group-key")) {
            return Err(self.invalid(
                "x-delayed-retry-min",
                "\"not supported together with x-last-value-key or x-group-key\"",
            ));
        }
        if self.text("x-requeue-position")?.as_deref() == Some("tail")
            && (has("x-last-value-key") || has("x-group-key"))
        {
            return Err(self.invalid(
                "x-requeue-position",
                "\"tail is not supported together with x-last-value-key or x-group-key\"",
            ));
        }
        if has("x-last-value-key") && has("x-max-priority") {
            return Err(self.invalid("x-max-priority", "\"not supported together with x-last-value-key\""));
        }
        Ok(())
    }

    /// Checks one argument, and stores its value in the settings.
    fn store(&self, argument: &QueueArgument, settings: &mut QueueSettings) -> Result<(), String> {
        let name = argument.name;
        match argument.values {
            Values::Number(least, most, set) => {
                if let Some(number) = self.number(name, least, most)? {
                    set(settings, number);
                }
            }
            Values::Rate => {
                if self.0.argument(name).is_some_and(|value| Rate::of(value).is_none()) {
                    return Err(self.invalid(name, &format!("\"expected {}\"", Rate::EXPECTED)));
                }
            }
            Values::Age => {
                if self.text(name)?.is_some() && self.0.argument(name).and_then(parse_age).is_none() {
                    return Err(self.invalid(name, &format!("invalid_max_age, expected {EXPECTED_AGE}")));
                }
            }
            Values::Text(set) => {
                if let Some(text) = self.text(name)? {
                    set(settings, text);
                }
            }
            Values::Name(set) => {
                if let Some(text) = self.name(name)? {
                    set(settings, text);
                }
            }
            Values::Flag(set) => set(settings, self.flag(name)?),
            Values::Word(words, set) => {
                if let Some(text) = self.text(name)? {
                    let word = words.iter().position(|word| *word == text);
                    // RabbitMQ calls a wrong x-overflow invalid_overflow.
                    let wrong = || match is_for_jobs(name) {
                        true => format!("\"expected one of {}\"", words.join(", ")),
                        false => format!("invalid_{}", name.trim_start_matches("x-").replace('-', "_")),
                    };
                    set(settings, word.ok_or_else(|| self.invalid(name, &wrong()))?);
                }
            }
        }
        Ok(())
    }

    fn number(&self, name: &str, minimum: i64, maximum: i64) -> Result<Option<u64>, String> {
        let Some(field) = self.0.argument(name) else { return Ok(None) };
        let Some(number) = field.as_integer() else {
            return Err(self.invalid(name, &format!("\"expected integer, got {}\"", type_name(field))));
        };
        if number == -1 && minimum == -1 {
            return Ok(None);
        }
        if is_for_jobs(name) && !(minimum..=maximum).contains(&number) {
            let range = if maximum == i64::MAX {
                format!("of at least {minimum}")
            } else {
                format!("from {minimum} to {maximum}")
            };
            return Err(self.invalid(name, &format!("\"expected an integer {range}, got {number}\"")));
        }
        if number < 0 {
            return Err(self.invalid(name, &format!("{{value_negative,{number}}}")));
        }
        if number < minimum {
            let problem = if number == 0 { "value_zero" } else { "value_too_small" };
            return Err(self.invalid(name, &format!("{{{problem},{number}}}")));
        }
        if number > maximum {
            let problem = if maximum == PRIORITY_MAX { "max_value_exceeded" } else { "value_too_large" };
            return Err(self.invalid(name, &format!("{{{problem},{number}}}")));
        }
        Ok(Some(number.unsigned_abs()))
    }

    fn text(&self, name: &str) -> Result<Option<String>, String> {
        let Some(value) = self.0.argument(name) else { return Ok(None) };
        as_string(value)
            .map(Some)
            .ok_or_else(|| self.invalid(name, &format!("{{unacceptable_type,{}}}", type_name(value))))
    }

    /// Reads the name of an exchange or a routing key. RabbitMQ has its own text for an exchange of the wrong type.
    fn name(&self, name: &str) -> Result<Option<String>, String> {
        match self.0.argument(name) {
            Some(field) if as_string(field).is_none() && name == "x-dead-letter-exchange" => Err(format!(
                "invalid type '{}' for arg '{name}' in queue '{}' in vhost '{}'",
                type_name(field),
                self.0.name,
                self.0.vhost
            )),
            _ => match self.text(name)? {
                Some(text) if text.len() > SHORT_STRING_MAX => {
                    Err(self.invalid(name, "\"longer than 255 octets\""))
                }
                text => Ok(text),
            },
        }
    }

    fn flag(&self, name: &str) -> Result<bool, String> {
        match self.0.argument(name) {
            None => Ok(false),
            Some(Value::Boolean(flag)) => Ok(*flag),
            Some(other) => Err(self.invalid(name, &format!("{{unacceptable_type,{}}}", type_name(other)))),
        }
    }
}

//! Reads and validates the arguments of queue.declare.

use super::values::to_arguments;
use crate::codec::{Table, Value as Field};
use crate::error::Fault;
use crate::spec::queue;
use fairlead_arguments::{PRIORITY_MAX, QUEUE_ARGUMENTS, QueueArgument, Values, is_compared};
use fairlead_kernel::ids::ConnectionId;
use fairlead_kernel::settings::{QueueKind, QueueSettings};

/// The longest exchange name or routing key, in octets. Both are short strings in every delivery.
const SHORT_STRING_MAX: usize = 255;

/// Returns the settings that queue.declare asks for.
pub(crate) fn queue_settings(
    method: &queue::Declare<'_>,
    name: &str,
    vhost: &str,
) -> Result<QueueSettings, Fault> {
    let arguments = Arguments { table: method.arguments, queue: name, vhost };
    let kind = arguments.kind()?;
    if kind == QueueKind::Quorum {
        arguments.check_quorum(method)?;
    }
    arguments.check_combinations(kind)?;
    let mut settings = QueueSettings {
        durable: method.durable,
        auto_delete: method.auto_delete,
        exclusive: method.exclusive.then_some(ConnectionId(0)),
        arguments: to_arguments(method.arguments, is_compared),
        ..QueueSettings::default()
    };
    for argument in &QUEUE_ARGUMENTS {
        arguments.store(argument, &mut settings)?;
    }
    Ok(settings)
}

struct Arguments<'a> {
    table: Table<'a>,
    queue: &'a str,
    vhost: &'a str,
}

impl Arguments<'_> {
    #[cold]
    fn fault(&self, argument: &str, what: &str) -> Fault {
        Fault::precondition(format!(
            "invalid arg '{argument}' for queue '{}' in vhost '{}': {what}",
            self.queue, self.vhost
        ))
    }

    fn kind(&self) -> Result<QueueKind, Fault> {
        match self.text("x-queue-type")?.as_deref() {
            None | Some("classic" | "undefined") => Ok(QueueKind::Classic),
            Some("quorum") => Ok(QueueKind::Quorum),
            Some(other) => Err(self.fault("x-queue-type", &format!("\"unsupported queue type '{other}'\""))),
        }
    }

    /// What such a queue cannot be, as RabbitMQ has it.
    fn check_quorum(&self, method: &queue::Declare<'_>) -> Result<(), Fault> {
        let (queue, vhost) = (self.queue, self.vhost);
        let properties = [
            ("auto-delete", method.auto_delete),
            ("exclusive-owner", method.exclusive),
            ("non-durable", !method.durable),
        ];
        if let Some((property, _)) = properties.into_iter().find(|(_, is_so)| *is_so) {
            let text = format!("invalid property '{property}' for queue '{queue}' in vhost '{vhost}'");
            return Err(Fault::precondition(text));
        }
        match ["x-max-priority", "x-queue-mode"].into_iter().find(|name| self.table.get(name).is_some()) {
            Some(name) => Err(Fault::precondition(format!(
                "invalid arg '{name}' for queue '{queue}' in vhost '{vhost}' of queue type rabbit_quorum_queue"
            ))),
            None => Ok(()),
        }
    }

    /// Checks arguments that need another one, or exclude it.
    fn check_combinations(&self, kind: QueueKind) -> Result<(), Fault> {
        let has = |name: &str| self.table.get(name).is_some();
        if has("x-dead-letter-routing-key") && !has("x-dead-letter-exchange") {
            return Err(self.fault("x-dead-letter-routing-key", "routing_key_but_no_dlx_defined"));
        }
        if has("x-delivery-limit") && kind == QueueKind::Classic {
            return Err(Fault::precondition(format!(
                "invalid arg 'x-delivery-limit' for queue '{}' in vhost '{}' of queue type rabbit_classic_queue",
                self.queue, self.vhost
            )));
        }
        if self.text("x-requeue-position")?.as_deref() == Some("tail")
            && (has("x-last-value-key") || has("x-group-key"))
        {
            return Err(self.fault(
                "x-requeue-position",
                "\"tail is not supported together with x-last-value-key or x-group-key\"",
            ));
        }
        if has("x-last-value-key") && has("x-max-priority") {
            return Err(self.fault("x-max-priority", "\"not supported together with x-last-value-key\""));
        }
        Ok(())
    }

    /// Checks one argument, and stores its value in the settings.
    fn store(&self, argument: &QueueArgument, settings: &mut QueueSettings) -> Result<(), Fault> {
        let name = argument.name;
        match argument.values {
            Values::Number(least, most, set) => {
                if let Some(number) = self.number(name, least, most)? {
                    set(settings, number);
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
                    let wrong = || format!("invalid_{}", name.trim_start_matches("x-").replace('-', "_"));
                    set(settings, word.ok_or_else(|| self.fault(name, &wrong()))?);
                }
            }
        }
        Ok(())
    }

    fn number(&self, name: &str, minimum: i64, maximum: i64) -> Result<Option<u64>, Fault> {
        let Some(field) = self.table.get(name) else { return Ok(None) };
        let Some(number) = field.as_integer() else {
            return Err(self.fault(name, &format!("\"expected integer, got {}\"", field.type_name())));
        };
        if number == -1 && minimum == -1 {
            return Ok(None);
        }
        if number < 0 {
            return Err(self.fault(name, &format!("{{value_negative,{number}}}")));
        }
        if number < minimum {
            return Err(self.fault(name, &format!("{{value_zero,{number}}}")));
        }
        if number > maximum {
            let problem = if maximum == PRIORITY_MAX { "max_value_exceeded" } else { "value_too_large" };
            return Err(self.fault(name, &format!("{{{problem},{number}}}")));
        }
        Ok(Some(number.unsigned_abs()))
    }

    fn text(&self, name: &str) -> Result<Option<String>, Fault> {
        match self.table.get(name) {
            None => Ok(None),
            Some(Field::LongString(bytes)) => Ok(Some(String::from_utf8_lossy(bytes).into_owned())),
            Some(other) => Err(self.fault(name, &format!("{{unacceptable_type,{}}}", other.type_name()))),
        }
    }

    /// Reads the name of an exchange or a routing key. RabbitMQ has its own text for an exchange of the wrong type.
    fn name(&self, name: &str) -> Result<Option<String>, Fault> {
        match self.table.get(name) {
            Some(field) if !matches!(field, Field::LongString(_)) && name == "x-dead-letter-exchange" => {
                Err(Fault::precondition(format!(
                    "invalid type '{}' for arg '{name}' in queue '{}' in vhost '{}'",
                    field.type_name(),
                    self.queue,
                    self.vhost
                )))
            }
            _ => match self.text(name)? {
                Some(text) if text.len() > SHORT_STRING_MAX => {
                    Err(self.fault(name, "\"longer than 255 octets\""))
                }
                text => Ok(text),
            },
        }
    }

    fn flag(&self, name: &str) -> Result<bool, Fault> {
        match self.table.get(name) {
            None => Ok(false),
            Some(Field::Boolean(flag)) => Ok(flag),
            Some(other) => Err(self.fault(name, &format!("{{unacceptable_type,{}}}", other.type_name()))),
        }
    }
}

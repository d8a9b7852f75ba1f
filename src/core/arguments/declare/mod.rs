//! Validates declarations of queues, exchanges and bindings by RabbitMQ's rules, for AMQP 0-9-1 and AMQP 1.0.
//!
//! Errors are worded as RabbitMQ's, because client libraries test for these texts.

mod exchange;
mod queue;
mod wording;

pub use exchange::{EXCHANGE_TYPES, exchange_settings, exchange_type_names, exchange_type_of};
pub use queue::{changed_queue_settings, check_classic_queue, queue_settings};
pub use wording::{inequivalent, locked};

use fairlead_kernel::Value;
use fairlead_kernel::settings::{Argument, MatchMode};
use wording::{Shown, type_name};

/// The prefix of names that only the broker may give to queues and exchanges.
pub const RESERVED_PREFIX: &str = "amq.";

/// The pseudo-queue of direct reply-to.
pub const REPLY_TO: &str = "amq.rabbitmq.reply-to";

/// The prefix of direct-reply addresses. The generated part follows.
pub const REPLY_TO_PREFIX: &str = "amq.rabbitmq.reply-to.";

/// Exchanges that exist in every virtual host. They may be redeclared in spite of their reserved names.
pub const PREDECLARED_EXCHANGES: [&str; 5] =
    ["amq.direct", "amq.topic", "amq.fanout", "amq.match", "amq.headers"];

/// A queue or an exchange by name.
#[derive(Clone, Copy, Debug)]
pub struct Declared<'a> {
    /// The name of the queue or exchange.
    pub name: &'a str,
    /// The name of the virtual host.
    pub vhost: &'a str,
    /// Whether it survives a restart.
    pub durable: bool,
    /// Whether it is deleted with its last consumer or binding.
    pub auto_delete: bool,
    /// The arguments, for example those with `x-`.
    pub arguments: &'a [(String, Value)],
}

impl Declared<'_> {
    fn argument(&self, name: &str) -> Option<&Value> {
        find(self.arguments, name)
    }

    /// The arguments, unchanged. A redeclaration must repeat those for which `is_compared` is true.
    fn stored_arguments(&self, is_compared: impl Fn(&str) -> bool) -> Vec<Argument> {
        self.arguments
            .iter()
            .cloned()
            .map(|(name, value)| Argument { compared: is_compared(&name), name, value })
            .collect()
    }
}

fn find<'a>(arguments: &'a [(String, Value)], name: &str) -> Option<&'a Value> {
    arguments.iter().find(|(found, _)| found == name).map(|(_, value)| value)
}

/// Reads the binding argument `x-match`.
///
/// # Errors
/// The value is invalid. Only headers exchanges use it, but the type of the exchange is not known here.
pub fn match_mode(arguments: &[(String, Value)]) -> Result<MatchMode, String> {
    let Some(value) = find(arguments, "x-match") else { return Ok(MatchMode::All) };
    match value.as_string().as_deref() {
        Some("all") => Ok(MatchMode::All),
        Some("any") => Ok(MatchMode::Any),
        Some("all-with-x") => Ok(MatchMode::AllWithX),
        Some("any-with-x") => Ok(MatchMode::AnyWithX),
        Some(other) => Err(format!(
            "Invalid x-match field value <<\"{other}\">>; expected all, any, all-with-x, or any-with-x"
        )),
        None => Err(format!(
            "Invalid x-match field type {} (value {}); expected longstr",
            type_name(value),
            Shown(value)
        )),
    }
}

//! RabbitMQ's view of the settings: its rules and error texts for declarations, and what Fairlead does with each of
//! its settings. The table of queue settings is [`fairlead_kernel::settings::SETTINGS`].

pub mod compatibility;
pub mod declare;
pub mod policy_scope;
pub mod size;
#[cfg(test)]
mod tests;

use fairlead_kernel::Value;
use fairlead_kernel::settings::{Argument, QueueSettings};

pub use fairlead_kernel::settings::Setting;

/// The policy key that says whether a queue's discarded messages are a problem.
pub const DISCARDS: &str = "discards";
/// The value of [`DISCARDS`] for a queue that is meant to discard messages.
pub const DISCARDS_EXPECTED: &str = "expected";

/// Whether a stored argument says what the queue does. That is not so for a known argument that came over AMQP 0-10.
#[must_use]
pub fn is_in_force(argument: &Argument, settings: &QueueSettings) -> bool {
    let Some(setting) = Setting::of_argument(&argument.name).filter(|it| it.is_checked_in(settings.kind))
    else {
        return true;
    };
    let text = argument.value.as_bytes().map(|bytes| Value::text_or_bytes(bytes.to_vec()));
    // Floating-point arguments need not equal themselves.
    let bare = QueueSettings { arguments: Vec::new(), earlier_arguments: None, ..settings.clone() };
    let mut applied = bare.clone();
    setting.store(text.as_ref().unwrap_or(&argument.value), &mut applied).is_ok() && applied == bare
}

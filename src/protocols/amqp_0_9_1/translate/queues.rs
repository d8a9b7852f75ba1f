//! Translates queue.declare.

use super::values::to_map;
use crate::error::Fault;
use crate::spec::queue;
use fairlead_arguments::declare::{self, Declared};
use fairlead_kernel::settings::QueueSettings;

/// Returns the settings that queue.declare asks for.
pub(crate) fn queue_settings(
    method: &queue::Declare<'_>,
    name: &str,
    vhost: &str,
) -> Result<QueueSettings, Fault> {
    let arguments = &to_map(method.arguments);
    let declared =
        Declared { name, vhost, durable: method.durable, auto_delete: method.auto_delete, arguments };
    declare::queue_settings(&declared, method.exclusive).map_err(Fault::precondition)
}

//! The queues and exchanges in which the broker keeps the state of a protocol.
//!
//! Topic permissions are what separates the users of that protocol. Any other way to these objects would bypass them, so
//! only the protocol's adapter and administrators may change them.

use fairlead_auth::needs::Need;
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::RESERVED_EXCHANGES;
use fairlead_kernel::topology::Topology;

/// The argument that protects the queue of a migrated session until its client connects and reserves it.
const AWAITS_CLIENT: &str = "x-mqtt-reserved";

/// An exchange is reserved even before it exists, because a queue could already name it for its dead letters.
pub(crate) fn is_reserved(topology: &Topology, need: &Need<'_>) -> bool {
    if need.resource == Resource::Queue {
        is_reserved_queue(topology, need.name)
    } else {
        need.name.starts_with(RESERVED_EXCHANGES)
    }
}

pub(crate) fn is_reserved_queue(topology: &Topology, name: &str) -> bool {
    topology.queue(name).is_some_and(|queue| {
        let settings = queue.settings();
        settings.reservation.is_some() || settings.arguments.iter().any(|it| it.name == AWAITS_CLIENT)
    })
}

pub(crate) fn refusal(need: &Need<'_>) -> Refusal {
    let Need { resource, name, .. } = need;
    Refusal::Forbidden(format!(
        "access to {resource} '{name}', which the broker keeps for clients of another protocol,"
    ))
}

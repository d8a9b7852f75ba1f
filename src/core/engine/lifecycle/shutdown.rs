//! Clean shutdown, after which recovery knows exactly which messages were delivered.
//!
//! [`drain`] closes all consumers and connections, which requeue their unsettled messages.
//! [`close_storage`] rolls back unprepared branches and sends pending dead letters. If no delivery is
//! then unsettled and no message is in transit, all redelivery flags are exact, and the journal records that
//! fact. Otherwise recovery flags all messages as possibly delivered.

use crate::queue::QueueCell;
use crate::services::Services;
use fairlead_kernel::command::CommandLog;
use fairlead_kernel::session::{CloseReason, Outcome};
use std::sync::Arc;
use std::time::Duration;

/// How long a stop sends dead letters. The next start sends the rest.
const DEAD_LETTERS_FOR: Duration = Duration::from_secs(5);

/// Refuses new connections, and closes the open ones.
pub(crate) fn drain(services: &Services) {
    services.connections().begin_draining();
    // Deliveries stop first. Otherwise requeued messages would go to a connection that is closed next.
    for cell in services.queues().load().values() {
        cell.with_log(|queue, _| queue.serve_nobody_more());
    }
    services.connections().close_all(&CloseReason::Shutdown);
}

/// See [`Broker::close_storage`](crate::Broker::close_storage).
pub(crate) fn close_storage(services: &Services) {
    let Some(store) = services.store() else { return };
    let (coordinator, queues, clock) = (services.coordinator(), services.queues(), services.clock());
    let now = clock.now();
    // Nobody could continue an unprepared branch after a restart.
    coordinator
        .branches()
        .all()
        .iter()
        .for_each(|branch| coordinator.fail_branch(branch, false, Outcome::Returned, now));
    let end = now.after(DEAD_LETTERS_FOR);
    while queues.send_left_dead_letters(clock.now()) && clock.now() < end {}
    let has_exact_flags =
        |cell: &Arc<QueueCell>| cell.with_log(|queue, log| !log.records() || queue.is_at_rest());
    let is_clean = services.connections().len() == 0 && queues.load().values().all(has_exact_flags);
    queues.stop_reading();
    store.close(is_clean);
}

//! Clean shutdown, after which recovery knows exactly which messages were delivered.
//!
//! [`Broker::drain`] closes all consumers and connections, which requeue their unsettled messages.
//! [`Broker::close_storage`] rolls back unprepared branches and sends pending dead letters. If no delivery is
//! then unsettled and no message is in transit, all redelivery flags are exact, and the journal records that
//! fact. Otherwise recovery flags all messages as possibly delivered.

use crate::broker::Broker;
use fairlead_kernel::Time;
use fairlead_kernel::command::CommandLog;
use fairlead_kernel::session::{CloseReason, Outcome};
use std::time::Duration;

/// How long a stop sends dead letters. The next start sends the rest.
const DEAD_LETTERS_FOR: Duration = Duration::from_secs(5);

impl Broker {
    /// Refuse new connections, and close the open ones, telling their clients why.
    pub fn drain(&self) {
        self.begin_draining();
        // This comes before the first connection returns anything. Otherwise its messages would go to a
        // connection that is closed next.
        for cell in self.queues().load().values() {
            cell.with_log(|queue, _| queue.serve_nobody_more());
        }
        self.connections().close_all(&CloseReason::Shutdown);
    }

    /// Stop recording. The journal's writer ends when everything is on disk. Call this when the connections
    /// and the janitor have ended; otherwise the next start flags all messages.
    pub fn close_storage(&self) {
        let Some(store) = self.store() else { return };
        let now = self.clock().now();
        self.end_open_branches(now);
        let end = now.after(DEAD_LETTERS_FOR);
        while self.queues().send_left_dead_letters(self.clock().now()) && self.clock().now() < end {}
        store.close(self.connection_count() == 0 && self.is_at_rest());
    }

    /// Whether the delivery flags of all recorded messages are exact.
    fn is_at_rest(&self) -> bool {
        let queues = self.queues().load();
        queues.values().all(|cell| cell.with_log(|queue, log| !log.records() || queue.is_at_rest()))
    }

    /// Roll back branches that are not prepared. Nobody could go on with them after a start.
    fn end_open_branches(&self, now: Time) {
        self.coordinator()
            .branches()
            .all()
            .iter()
            .for_each(|branch| self.coordinator().fail_branch(branch, false, Outcome::Returned, now));
    }
}

//! Keeps recovered queues paused until the journal, the configuration and the definitions file are all applied.
//!
//! A message that expired during a stop would otherwise leave before its dead-letter exchange or its policy exists.

use crate::broker::Broker;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::Scratch;
use fairlead_kernel::Time;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The paused queues, and what they wait for.
#[derive(Debug)]
pub(crate) struct StartupGate {
    awaits_definitions: AtomicBool,
    /// Rank: leaf.
    paused: Mutex<Vec<Arc<QueueCell>>>,
}

impl StartupGate {
    pub(crate) fn new(awaits_definitions: bool) -> StartupGate {
        StartupGate { awaits_definitions: AtomicBool::new(awaits_definitions), paused: Mutex::default() }
    }

    /// Lists queues that were registered in the paused state.
    pub(super) fn hold(&self, cells: impl IntoIterator<Item = Arc<QueueCell>>) {
        self.paused.lock().extend(cells);
    }

    /// Resumes the paused queues, unless something is still to be applied. A node's configuration is applied when the node
    /// has joined.
    pub(crate) fn open_if_ready(&self, broker: &Broker, now: Time) {
        if self.awaits_definitions.load(Ordering::Acquire) || !broker.has_joined() {
            return;
        }
        let paused = std::mem::take(&mut *self.paused.lock());
        // All are resumed before the first one acts, because its dead letters go to the others.
        paused.iter().for_each(|cell| cell.with_log(|queue, _| queue.set_paused(false)));
        for cell in paused {
            Scratch::with(|scratch| {
                // A queue that was deleted meanwhile has nothing to do.
                let _ = cell.enter(broker.queues(), scratch, now, |q| q.queue.tick(&mut q.turn));
                broker.queues().follow_up(scratch, now);
            });
        }
    }
}

impl Broker {
    /// Lets recovered queues act, after an import that [`crate::Settings::awaits_definitions`] has announced.
    pub fn definitions_applied(&self) {
        self.startup_gate().awaits_definitions.store(false, Ordering::Release);
        self.startup_gate().open_if_ready(self, self.clock().now());
    }
}

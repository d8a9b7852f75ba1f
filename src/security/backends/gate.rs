//! Limits the requests to a service, so that one that hangs cannot use up the broker's threads.

use crate::{Outage, Service};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Two services together stay well below tokio's 512 threads for blocking work.
const MAX_REQUESTS: usize = 128;

pub(crate) struct Gate {
    pub(crate) name: &'static str,
    pub(crate) service: Box<dyn Service>,
    requests: AtomicUsize,
    /// Why the last request has failed, if it has.
    outage: Mutex<Option<Outage>>,
}

impl Gate {
    pub(crate) fn new(name: &'static str, service: Box<dyn Service>) -> Gate {
        Gate { name, service, requests: AtomicUsize::new(0), outage: Mutex::default() }
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.outage.lock().clone().map(Outage::into_reason)
    }

    /// Sends a request, while the other tasks of the calling thread go on elsewhere.
    pub(crate) fn ask<T>(
        &self,
        request: impl FnOnce(&dyn Service) -> Result<T, Outage>,
    ) -> Result<T, Outage> {
        if self
            .requests
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |count| {
                (count < MAX_REQUESTS).then_some(count + 1)
            })
            .is_err()
        {
            return Err(Outage::Silent("earlier requests are still waiting for it".to_owned()));
        }
        let _slot = Slot(&self.requests);
        let has_workers =
            Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
        let result = if has_workers {
            tokio::task::block_in_place(|| request(&*self.service))
        } else {
            request(&*self.service)
        };
        let before = std::mem::replace(&mut *self.outage.lock(), result.as_ref().err().cloned());
        // The log gets one line per outage.
        match (&result, matches!(before, Some(Outage::Silent(_)))) {
            (Err(Outage::Silent(reason)), false) => {
                tracing::error!(backend = self.name, reason, "a login backend is not responding")
            }
            (Ok(_) | Err(Outage::Failed(_)), true) => {
                tracing::info!(backend = self.name, "a login backend is responding again")
            }
            _ => {}
        }
        result
    }
}

/// Counts a request until it ends, even by a panic in a client library.
struct Slot<'a>(&'a AtomicUsize);

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

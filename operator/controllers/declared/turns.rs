//! Limits how many objects are reconciled at the same time. Each broker has its own limit, so the objects of a
//! broker that does not respond never delay those of another. The namespaces that share a broker take turns.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many objects of one kind and one broker are reconciled at the same time.
const PER_BROKER: usize = 4;

/// The limits of the brokers whose objects are being reconciled, and of the namespaces that use them.
#[derive(Default)]
pub struct Turns(Mutex<HashMap<String, Weak<Semaphore>>>);

impl Turns {
    /// Waits for a turn, which lasts until the result is dropped.
    pub async fn wait(
        &self,
        (namespace, cluster): (&str, &str),
        from: &str,
    ) -> Option<[OwnedSemaphorePermit; 2]> {
        // Only a few objects of each namespace wait for the broker, so no namespace can fill that queue.
        let own = self.semaphore(format!("{namespace}/{cluster}/{from}")).acquire_owned().await.ok()?;
        Some([own, self.semaphore(format!("{namespace}/{cluster}")).acquire_owned().await.ok()?])
    }

    fn semaphore(&self, key: String) -> Arc<Semaphore> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(Semaphore::new(PER_BROKER));
            all.retain(|_, other| other.strong_count() > 0);
            all.insert(key, Arc::downgrade(&new));
            new
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_busy_broker_delays_only_its_own_objects() {
        let turns = Turns::default();
        let turn = |cluster| turns.wait(("shop", cluster), "shop").now_or_never();
        let mut taken: Vec<_> = std::iter::from_fn(|| turn("silent")).take(100).collect();
        assert_eq!(taken.len(), PER_BROKER);
        assert!(turn("healthy").is_some());
        taken.pop();
        assert!(turn("silent").is_some());
    }
}

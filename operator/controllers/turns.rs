//! Limits how many objects are reconciled at the same time. Each broker has its own limit, so the objects of a
//! broker that does not respond never delay those of another.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many objects of one kind and one broker are reconciled at the same time.
const PER_BROKER: usize = 4;

/// The limits of the brokers whose objects are being reconciled, by namespace and name.
#[derive(Default)]
pub struct Turns(Mutex<HashMap<(String, String), Weak<Semaphore>>>);

impl Turns {
    /// Waits for a turn, which lasts until the result is dropped.
    pub async fn wait(&self, (namespace, cluster): (&str, &str)) -> Option<OwnedSemaphorePermit> {
        self.semaphore((namespace.to_owned(), cluster.to_owned())).acquire_owned().await.ok()
    }

    fn semaphore(&self, key: (String, String)) -> Arc<Semaphore> {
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
        let turn = |cluster| turns.wait(("shop", cluster)).now_or_never();
        let mut taken: Vec<_> = std::iter::from_fn(|| turn("silent")).take(100).collect();
        assert_eq!(taken.len(), PER_BROKER);
        assert!(turn("healthy").is_some());
        taken.pop();
        assert!(turn("silent").is_some());
    }
}

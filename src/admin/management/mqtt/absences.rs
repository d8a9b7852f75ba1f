//! Since when stored sessions have been offline. The owner's records have that time, also after a restart.

use crate::AppState;
use fairlead_engine::search::{Collect, Filter, Search};
use fairlead_kernel::queue::Cursor;
use fairlead_kernel::{Message, QueueId};
use fairlead_mqtt::owner::offline_since;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// A reading is reused for this many times its duration, which bounds the cost of polling a large fleet.
const REUSE_FACTOR: u32 = 50;
/// The most time for the readings of one request. The records may be on a node that is silent.
const TIMEOUT: Duration = Duration::from_secs(1);
const BATCH: usize = 4096;

/// Milliseconds since 1970, by client id.
pub(super) type Times = Arc<HashMap<String, u64>>;

/// The last reading of each queue of records, with the end of its use.
#[derive(Clone, Default)]
pub(crate) struct Absences(Arc<Mutex<HashMap<QueueId, (Instant, Times)>>>);

impl Absences {
    /// The times in these queues of records, as far as they can be read.
    pub(super) async fn read(&self, state: &AppState, queues: Vec<QueueId>) -> HashMap<QueueId, Times> {
        let (mut readings, deadline) = (self.0.lock().await, Instant::now() + TIMEOUT);
        readings.retain(|_, (until, _)| *until > Instant::now());
        for queue in queues {
            let (began, mut times) = (Instant::now(), HashMap::new());
            if began < deadline && !readings.contains_key(&queue) {
                let _ = timeout_at(deadline, read_records(state, queue, &mut times)).await;
                readings.insert(queue, (began + began.elapsed() * REUSE_FACTOR, Arc::new(times)));
            }
        }
        readings.iter().map(|(queue, (_, times))| (*queue, Arc::clone(times))).collect()
    }
}

async fn read_records(state: &AppState, queue: QueueId, times: &mut HashMap<String, u64>) {
    let (filter, collect) = (Filter::default(), Collect::Messages { offset: 0, length: 1 << 20 });
    let mut search =
        Search { queue, epoch: None, from: Cursor::START, filter, collect, count: BATCH, milliseconds: 100 };
    while let Ok(found) = state.broker.operations().search(search.clone()).await {
        let records = found.messages.iter().map(|it| Message::view(&it.message));
        times.extend(
            records.filter_map(|it| Some((it.routing_key.to_owned(), offline_since(&it)?.0 / 1_000_000))),
        );
        let Some(next) = found.next else { return };
        (search.from, search.epoch) = (next, Some(found.epoch));
        tokio::task::yield_now().await;
    }
}

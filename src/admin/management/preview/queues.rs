//! Previews and confirms the purge and the deletion of a queue. The queue's node counts under the queue's lock.
//!
//! The token of a purge names the counted messages, so a purge succeeds even while the queue is in use. A deletion cannot
//! spare any message, so it fails if the queue has grown.

use super::report::summarise;
use super::token::{add_checksum, digest, invalid_token, numbers};
use super::{Forecast, Mode, OrPreview};
use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::api::changes;
use crate::messages::filters::{decode_until, encode_until};
use axum::response::NoContent;
use fairlead_api::preview::{Preview, PreviewedQueue};
use fairlead_engine::administration::{Command, DeleteIf};
use fairlead_engine::events::Actor;
use fairlead_engine::report::IndexedQueue;
use fairlead_engine::search::{Census, Collect, Discard, Discarded, Epoch, Filter, Found, Search};
use fairlead_kernel::queue::Cursor;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{QueueId, Refusal, Sequence};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a queue's node may take to respond.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long an unchecked deletion waits for the count that its response reports.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);
/// The most messages that are dropped by their sequences in one step.
const BATCH: usize = 4096;

fn find(state: &AppState, vhost: &str, name: &str) -> Result<IndexedQueue, Fault> {
    let index = state.source.queue_index(vhost).ok_or_else(|| Fault::NoVirtualHost(vhost.to_owned()))?;
    index.queue(name).ok_or_else(|| Fault::NoQueue { vhost: vhost.to_owned(), name: name.to_owned() })
}

/// A search that finds nothing, and only counts.
fn counting(queue: QueueId) -> Search {
    let (filter, collect) = (Filter::default(), Collect::Sequences);
    Search { queue, epoch: None, from: Cursor::START, filter, collect, count: 0, milliseconds: 1000 }
}

async fn search(state: &AppState, search: Search) -> Result<Found, Refusal> {
    timeout(TIMEOUT, state.broker.operations().search(search)).await.map_err(|_| Unavailable::Leader)?
}

async fn discard(state: &AppState, epoch: Epoch, messages: Discarded) -> Result<u64, Fault> {
    state.broker.operations().discard(Discard { epoch, messages }).await.map_err(|refusal| match refusal {
        Refusal::NotEmpty(_) => Fault::PreviewOutdated("the queue has received more messages".to_owned()),
        other => Fault::Refused(other),
    })
}

/// Counts the messages that a purge would remove.
pub(crate) async fn preview_purge(state: &AppState, vhost: &str, name: &str) -> Result<Preview, Fault> {
    let queue = find(state, vhost, name)?;
    queue.record().check_use(QueueUse::Purge)?;
    let Found { epoch, until, ready, census, .. } = search(state, counting(queue.record().id())).await?;
    let census = census.ok_or_else(|| Refusal::Invalid("a search has returned no census".to_owned()))?;
    let count = ready + census.delayed + census.leaving;
    let notes = [
        (census.unacknowledged, "The messages that consumers hold stay in the queue."),
        (census.delayed, "The count includes delayed messages."),
        (census.leaving, "The count includes dead letters that wait for their target."),
    ];
    let shown = PreviewedQueue {
        vhost: vhost.into(),
        name: name.into(),
        messages: ready + census.unacknowledged,
        unacknowledged: census.unacknowledged,
        consumers: queue.consumers(),
        would_drop: count,
        would_lose: count,
        notes: notes.into_iter().filter(|(messages, _)| *messages > 0).map(|(_, note)| note.into()).collect(),
        ..PreviewedQueue::default()
    };
    let mut preview = summarise(&[], vec![shown], Vec::new(), Vec::new());
    let (Census { delayed, leaving, arrivals, .. }, until) =
        (&*census, encode_until(epoch, until, &census.held));
    preview.confirm = Some(add_checksum(&format!("{delayed:x}.{leaving:x}.{arrivals:x}_{until}")));
    Ok(preview)
}

/// The preview of the purge of a fair queue's key. `count` finds the most ready messages that the key can have.
pub(crate) async fn preview_key_purge(
    state: &AppState,
    (vhost, name): (&str, &str),
    key: &str,
    count: impl Future<Output = Result<u64, Fault>>,
) -> Result<Preview, Fault> {
    let queue = find(state, vhost, name)?;
    let Found { epoch, until, census, .. } = search(state, counting(queue.record().id())).await?;
    let (until, count) =
        (encode_until(epoch, until, census.as_ref().map_or(&[], |it| &it.held)), count.await?);
    let shown = PreviewedQueue {
        vhost: vhost.into(),
        name: name.into(),
        messages: queue.ready() + queue.unacknowledged(),
        unacknowledged: queue.unacknowledged(),
        consumers: queue.consumers(),
        would_drop: count,
        would_lose: count,
        ..PreviewedQueue::default()
    };
    let mut preview = summarise(&[], vec![shown], Vec::new(), Vec::new());
    preview.confirm =
        Some(add_checksum(&format!("{count:x}.{:x}_{until}", digest(Sha256::new_with_prefix(key)))));
    Ok(preview)
}

/// Drops the messages of a key that a preview has counted, and returns their number.
pub(crate) async fn purge_key(
    state: &AppState,
    (vhost, name): (&str, &str),
    key: &str,
    token: &str,
) -> Result<u64, Fault> {
    let (counted, until) = token.split_once('_').ok_or_else(invalid_token)?;
    let ([at_most, of_key], mut counted_in) = (numbers(counted)?, None);
    let (until, spared) = decode_until(until, &mut counted_in).ok_or_else(invalid_token)?;
    let epoch = search(state, counting(find(state, vhost, name)?.record().id())).await?.epoch;
    if Some(epoch) != counted_in || of_key != digest(Sha256::new_with_prefix(key)) {
        return Err(Fault::PreviewOutdated(
            "it was made for another queue or key, or before a restart or failover".to_owned(),
        ));
    }
    // A fair queue has no priorities, so the runs are in the order of their sequences.
    let (mut ranges, mut from) = (Vec::new(), Sequence(0));
    for (first, last) in spared {
        ranges.push(from..first.sequence.min(until));
        from = Sequence(last.sequence.0.saturating_add(1));
    }
    ranges.push(from..until);
    ranges.retain(|range| !range.is_empty());
    discard(state, epoch, Discarded::OfKey { key: key.to_owned(), ranges, at_most }).await
}

/// Drops the messages that a preview has counted, and adds their number to `purged`.
pub(crate) async fn purge(
    state: &AppState,
    (vhost, name): (&str, &str),
    token: &str,
    purged: &mut u64,
) -> Result<(), Fault> {
    let (waiting, until) = token.split_once('_').ok_or_else(invalid_token)?;
    let ([delayed, leaving, arrivals], mut counted_in) = (numbers(waiting)?, None);
    let (until, spared) = decode_until(until, &mut counted_in).ok_or_else(invalid_token)?;
    let filter = Filter { until: Some(until), spared, ..Filter::default() };
    let mut next = Search { epoch: counted_in, filter, ..counting(find(state, vhost, name)?.record().id()) };
    let epoch = search(state, next.clone()).await?.epoch;
    if Some(epoch) != counted_in {
        return Err(Fault::PreviewOutdated(
            "it was made for another queue, or before a restart or failover".to_owned(),
        ));
    }
    if delayed > 0 || leaving > 0 {
        *purged += discard(state, epoch, Discarded::Waiting { delayed, leaving, arrivals }).await?;
    }
    *purged += discard(state, epoch, Discarded::Below(next.filter.first_excluded().unwrap_or(until))).await?;
    next.count = BATCH;
    loop {
        let found = search(state, next.clone()).await?;
        if found.epoch != epoch {
            return Err(Fault::Refused(Unavailable::Leader.into()));
        }
        if !found.sequences.is_empty() {
            *purged += discard(state, epoch, Discarded::Listed(found.sequences)).await?;
        }
        match found.next {
            _ if next.count == 0 => return Ok(()),
            Some(position) => next.from = position,
            // A discard does nothing after a failover, so a last search verifies the epoch.
            None => next.count = 0,
        }
    }
}

/// The number of all messages in a queue, and the epoch in which its node has counted them.
async fn count_all(state: &AppState, queue: QueueId) -> Option<(Epoch, u64)> {
    let found = search(state, counting(queue)).await.ok()?;
    Some((found.epoch, found.census?.total))
}

fn preview_deletion(
    vhost: String,
    queue: IndexedQueue,
    counted: Option<(Epoch, u64)>,
) -> impl FnOnce(Forecast) -> Result<Preview, Fault> + Clone {
    let queue = Arc::new(queue);
    move |mut forecast| {
        let queue = queue.record();
        forecast.delete_queue(&vhost, queue, counted.map(|(_, total)| total));
        Ok(forecast.finish(&[&queue.id().0.to_be_bytes(), queue.name().as_bytes()], None))
    }
}

/// Previews the deletion of a queue, and executes it unless this is a dry run.
pub(super) async fn delete(
    state: &AppState,
    (vhost, name): (String, String),
    conditions: DeleteIf,
    mode: Mode,
    by: Actor,
) -> Answer<OrPreview<NoContent>> {
    let queue = find(state, &vhost, &name);
    if !mode.is_checked() {
        let deletion =
            changes::apply(state, Command::DeleteQueue { vhost: vhost.clone(), name, conditions }, by);
        let Ok(queue) = queue else { return Ok(OrPreview::Done(deletion.await?, None)) };
        let counted = timeout(COUNT_TIMEOUT, count_all(state, queue.record().id())).await.ok().flatten();
        return mode.execute(state, preview_deletion(vhost, queue, counted), deletion).await;
    }
    if conditions != DeleteIf::ALWAYS {
        return Err(Fault::Address(
            "if-empty, if-unused and if-drained cannot be combined with dry_run or confirm".to_owned(),
        ));
    }
    let queue = queue?;
    if queue.record().settings().exclusive.is_some() {
        return Err(Refusal::Locked(name).into());
    }
    queue.record().check_use(QueueUse::Ordinary)?;
    let (id, counted) = (queue.record().id(), count_all(state, queue.record().id()).await);
    let preview = preview_deletion(vhost.clone(), queue, counted);
    let deletion = async {
        let (epoch, at_most) = counted.ok_or(Refusal::Unavailable(Unavailable::Leader))?;
        let messages = discard(state, epoch, Discarded::Queue { at_most, by: by.clone() }).await?;
        tracing::info!(peer = %by.peer, user = &*by.user, vhost, name, messages, "queue deleted over HTTP");
        // In a cluster, the queue leaves the metadata after its node has deleted it.
        let removal = async {
            while find(state, &vhost, &name).is_ok_and(|queue| queue.record().id() == id) {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(TIMEOUT, removal).await.map_err(|_| Refusal::Unavailable(Unavailable::Majority))?;
        state.broker.deletions_known().await;
        Ok(NoContent)
    };
    mode.execute(state, preview, deletion).await
}

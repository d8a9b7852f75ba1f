//! `/api/queues/{vhost}/{name}/keys`: lists the keys of a fair queue, and discards the messages of one.

use super::queues::Purged;
use crate::AppState;
use crate::access::Caller;
use crate::answers::{Answer, Fault};
use crate::preview::Mode;
use crate::preview::queues::{preview_key_purge, purge_key};
use axum::Json;
use axum::extract::{Path, Query, State};
use fairlead_engine::fair_keys::KeyReport;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tracing::info;

const DEFAULT_COUNT: usize = 20;
const MAX_COUNT: usize = 100;

/// The keys of a fair queue that have the most ready messages.
#[derive(Serialize, JsonSchema)]
pub(crate) struct FairKeys {
    /// The header that names the keys.
    header: String,
    /// The number of all keys that have ready messages.
    total: u64,
    /// The longest keys, in descending order.
    keys: Vec<FairKey>,
}

/// A key of a fair queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct FairKey {
    /// The header's value. It is empty for messages without the header, and null for all keys beyond `x-max-fair-keys`.
    key: Option<String>,
    /// False if `key` is null, is shortened, or is not UTF-8. It then does not identify the key.
    exact: bool,
    /// The number of ready messages.
    messages_ready: u64,
    /// Their size in bytes.
    message_bytes_ready: u64,
    /// The number of messages that are delivered and not acknowledged.
    messages_unacknowledged: u64,
    /// The oldest ready message has waited at least this many seconds.
    oldest_seconds: u64,
}

impl From<KeyReport> for FairKey {
    fn from(report: KeyReport) -> FairKey {
        FairKey {
            key: report.name,
            exact: report.is_exact,
            messages_ready: report.ready,
            message_bytes_ready: report.ready_bytes,
            messages_unacknowledged: report.unacknowledged,
            oldest_seconds: report.oldest_seconds,
        }
    }
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct KeyCount {
    /// How many keys to list, from 1 to 100. The default is 20.
    count: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct KeyName {
    /// The key. The empty text stands for messages without the header.
    key: Option<String>,
}

/// The header that names the keys of this queue.
fn header_of(state: &AppState, vhost: &str, name: &str) -> Result<String, Fault> {
    let index = state.source.queue_index(vhost).ok_or_else(|| Fault::NoVirtualHost(vhost.to_owned()))?;
    let queue = index
        .topology()
        .queue(name)
        .ok_or_else(|| Fault::NoQueue { vhost: vhost.to_owned(), name: name.to_owned() })?;
    let header = queue.settings().fair_key().map(str::to_owned);
    header.ok_or_else(|| {
        Fault::Address(format!("queue '{name}' has no keys, expected a queue with x-fair-key"))
    })
}

/// Lists the keys with the largest backlogs. Keys are message contents, so this needs the read permission.
pub(crate) async fn list(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    Query(KeyCount { count }): Query<KeyCount>,
) -> Answer<Json<FairKeys>> {
    caller.permit_reading(&state, &vhost, &name)?;
    let count =
        count.map_or(Some(DEFAULT_COUNT), |text| text.parse().ok().filter(|it| (1..=MAX_COUNT).contains(it)));
    let count = count.ok_or_else(|| {
        Fault::Address(format!("count is invalid, expected a number from 1 to {MAX_COUNT}"))
    })?;
    let header = header_of(&state, &vhost, &name)?;
    let keys = state.broker.operations().fair_keys(&vhost, &name, count).await?;
    Ok(Json(FairKeys {
        header,
        total: keys.total,
        keys: keys.longest.into_iter().map(FairKey::from).collect(),
    }))
}

/// The most ready messages that a key can have. The count is exact for the longest keys.
async fn count_key(state: &AppState, vhost: &str, name: &str, key: &str) -> Result<u64, Fault> {
    let keys = state.broker.operations().fair_keys(vhost, name, MAX_COUNT).await?;
    let own = keys.longest.iter().find(|it| it.is_exact && it.name.as_deref() == Some(key));
    let shortest = keys.longest.last().filter(|_| keys.total > keys.longest.len() as u64);
    let unnamed = keys.longest.iter().filter(|it| !it.is_exact);
    Ok(own.or(unnamed.chain(shortest).max_by_key(|it| it.ready)).map_or(0, |it| it.ready))
}

/// Drops the ready messages of one key. Its delayed and unacknowledged messages stay.
pub(crate) async fn discard(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    Query(KeyName { key }): Query<KeyName>,
    mode: Mode,
) -> Answer<Json<Purged>> {
    let by = caller.permit_reading(&state, &vhost, &name)?;
    let key = key.ok_or_else(|| {
        Fault::Address("key is missing, expected the key whose messages are discarded".to_owned())
    })?;
    header_of(&state, &vhost, &name)?;
    if mode == Mode::DryRun {
        let count = count_key(&state, &vhost, &name, &key);
        let preview = preview_key_purge(&state, (&vhost, &name), &key, count).await?;
        return Ok(Json(Purged { messages: 0, preview: Some(preview) }));
    }
    // The audit line must be written even if the client disconnects meanwhile.
    let discard = tokio::spawn(async move {
        let messages = match &mode {
            Mode::Confirmed(token) => purge_key(&state, (&vhost, &name), &key, token).await?,
            _ => state.broker.operations().discard_key(&vhost, &name, &key).await?,
        };
        let (peer, user) = (by.peer, &*by.user);
        info!(target: "audit", audit = "change", %peer, user, vhost, queue = name, key, messages, "key purged over HTTP");
        Ok(Json(Purged { messages, preview: None }))
    });
    discard.await.map_err(|_| Fault::Ending)?
}

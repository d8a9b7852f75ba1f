//! The account of discarded messages. Each node counts its own discards, and a request adds up those of all nodes.

use crate::AppState;
use crate::access::Visible;
use crate::peers::{Gathered, PeerRequest, ask_all};
use axum::Json;
use axum::extract::{Query, State};
use fairlead_engine::Broker;
use fairlead_engine::report::DiscardSite;
use fairlead_kernel::queue::DiscardReason;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most sources in a response.
const MAX_SOURCES: usize = 1000;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct DiscardQuery {
    /// Counts only the messages of the queues with this name, which need not exist any more.
    queue: Option<String>,
}

/// The part of the account that a caller asks for and may see.
#[derive(Serialize, Deserialize)]
pub(crate) struct DiscardScope {
    /// `None` includes all virtual hosts, and the totals of deleted ones.
    vhosts: Option<Vec<Arc<str>>>,
    queue: Option<String>,
}

/// The messages that have ended without reaching a consumer or another queue, since each node started.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Discards {
    total: u64,
    /// The number of messages for each reason.
    reasons: BTreeMap<String, u64>,
    /// Where messages were discarded, latest first. The list has at most 1,000 entries.
    sources: Vec<DiscardSource>,
}

/// The messages that one object has discarded for one reason.
#[derive(Serialize, Deserialize, JsonSchema)]
struct DiscardSource {
    vhost: Arc<str>,
    /// `queue`, `exchange` or `bridge`.
    kind: String,
    name: Arc<str>,
    reason: String,
    messages: u64,
    /// When the latest message was discarded, in milliseconds since 1970.
    last_at: u64,
}

impl DiscardSource {
    fn key(&self) -> [&str; 4] {
        [&self.vhost, &self.kind, &self.name, &self.reason]
    }
}

impl Discards {
    pub(crate) fn of_this_node(broker: &Broker, scope: &DiscardScope) -> Discards {
        let reasons = DiscardReason::ALL.iter().map(|reason| (reason.name().to_owned(), 0)).collect();
        let mut discards = Discards { total: 0, reasons, sources: Vec::new() };
        let mut totals = match (&scope.queue, &scope.vhosts) {
            (Some(_), _) => Vec::new(),
            (None, Some(vhosts)) => {
                vhosts.iter().flat_map(|it| broker.reports().discard_totals(Some(it))).collect()
            }
            (None, None) => broker.reports().discard_totals(None),
        };
        for vhost in scope.vhosts.clone().unwrap_or_else(|| broker.reports().vhosts()) {
            let mut counts = broker.reports().discard_counts(&vhost);
            if let Some(queue) = &scope.queue {
                counts.retain(|(name, count)| count.site == DiscardSite::Queue && **name == **queue);
                totals.extend(counts.iter().map(|(_, count)| (count.reason, count.messages)));
            }
            discards.sources.extend(counts.into_iter().map(|(name, count)| DiscardSource {
                vhost: Arc::clone(&vhost),
                kind: kind_of(count.site).to_owned(),
                name,
                reason: count.reason.name().to_owned(),
                messages: count.messages,
                last_at: count.last_at.0 / 1_000_000,
            }));
            discards.keep_latest();
        }
        totals.into_iter().for_each(|(reason, messages)| discards.count(reason.name().to_owned(), messages));
        discards
    }

    fn count(&mut self, reason: String, messages: u64) {
        self.total += messages;
        *self.reasons.entry(reason).or_default() += messages;
    }

    fn keep_latest(&mut self) {
        self.sources.sort_by_key(|source| Reverse(source.last_at));
        self.sources.truncate(MAX_SOURCES);
    }

    fn merge(mut self, others: impl Iterator<Item = Discards>) -> Discards {
        for other in others {
            other.reasons.into_iter().for_each(|(reason, messages)| self.count(reason, messages));
            self.sources.extend(other.sources);
        }
        self.sources.sort_by(|left, right| left.key().cmp(&right.key()));
        self.sources.dedup_by(|next, kept| {
            let is_same = next.key() == kept.key();
            if is_same {
                kept.messages += next.messages;
                kept.last_at = kept.last_at.max(next.last_at);
            }
            is_same
        });
        self.keep_latest();
        self
    }
}

fn kind_of(site: DiscardSite) -> &'static str {
    match site {
        DiscardSite::Queue => "queue",
        DiscardSite::Exchange => "exchange",
        DiscardSite::Bridge => "bridge",
    }
}

/// Shows the discards in the virtual hosts that the caller may see.
pub(super) async fn show(
    State(state): State<AppState>,
    visible: Visible,
    Query(DiscardQuery { queue }): Query<DiscardQuery>,
) -> Gathered<Json<Discards>> {
    let vhosts = (!visible.is_everything()).then(|| visible.of(state.source.vhosts(), |vhost| vhost));
    let scope = DiscardScope { vhosts, queue };
    let own = Discards::of_this_node(&state.broker, &scope);
    let Gathered { value, missing } = ask_all(&state, &PeerRequest::Discards(scope)).await;
    Gathered { value: Json(own.merge(value.into_values())), missing }
}

//! Filters and sorts queues on their index, so that only the queues of the requested page get a report.

use crate::AppState;
use crate::access::Visible;
use crate::answers::Fault;
use crate::api::pages::{Statistics, flag};
use crate::findings::{Code, Finding, Published};
use crate::openapi::schemas::one_of;
use crate::openapi::{Input, Operation};
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use fairlead_engine::report::{IndexedQueue, QueueIndex};
use fairlead_kernel::settings::QueueKind;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};
use std::sync::Arc;

type Predicate = fn(&IndexedQueue) -> bool;

const TYPES: [(&str, Predicate); 6] = [
    ("classic", |queue| queue.record().settings().kind == QueueKind::Classic),
    ("quorum", |queue| queue.record().settings().kind == QueueKind::Quorum),
    ("stream", |queue| queue.record().settings().kind == QueueKind::Stream),
    ("replicated", IndexedQueue::is_replicated),
    ("local", |queue| !queue.is_replicated()),
    ("backlog", IndexedQueue::has_backlog),
];

/// The indexes of the visible virtual hosts, by name.
pub(crate) fn indexes(state: &AppState, visible: &Visible) -> Vec<Arc<QueueIndex>> {
    let vhosts = visible.of(state.source.vhosts(), |vhost| vhost);
    vhosts.iter().filter_map(|vhost| state.source.queue_index(vhost)).collect()
}

/// A queue with its virtual host.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    pub(crate) index: &'a QueueIndex,
    pub(crate) queue: &'a IndexedQueue,
}

impl<'a> Row<'a> {
    pub(crate) fn name(self) -> &'a str {
        self.queue.record().name()
    }

    /// The queue's findings, worst first.
    pub(crate) fn findings(self, all: &'a Published) -> impl Iterator<Item = &'a Finding> {
        all.of("queue", self.index.vhost(), self.name())
    }
}

/// Selects queues.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "QueueFilter")]
struct FilterQuery {
    /// Only return queues that have a finding with this code, or with `any` code.
    finding: Option<String>,
    /// Only return queues of this type.
    #[serde(rename = "type", default)]
    #[schemars(schema_with = "types")]
    kind: Option<String>,
    /// Only return queues that can receive dead letters.
    #[schemars(with = "Option<bool>")]
    dead_letters: Option<String>,
}

fn types(_: &mut SchemaGenerator) -> Schema {
    one_of(TYPES.map(|(name, _)| name))
}

/// A validated [`FilterQuery`].
pub(crate) struct Filter {
    needs_finding: bool,
    code: Option<Code>,
    kind: Option<Predicate>,
    dead_letters: bool,
}

impl Input for Filter {
    fn describe(operation: &mut Operation<'_>) {
        operation.query_last::<FilterQuery>();
    }
}

impl<S: Sync> FromRequestParts<S> for Filter {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Filter, Fault> {
        let Query(query) =
            Query::<FilterQuery>::try_from_uri(&parts.uri).map_err(|it| Fault::Address(it.body_text()))?;
        let code = |text: &str| {
            Code::deserialize(StrDeserializer::<Error>::new(text))
                .map_err(|error| Fault::Address(format!("finding is neither `any` nor a code: {error}")))
        };
        let kind = |text: String| {
            TYPES.iter().find(|(name, _)| *name == text).map(|(_, predicate)| *predicate).ok_or_else(|| {
                Fault::Address(format!(
                    "type is {text:?}, expected one of {}",
                    TYPES.map(|(name, _)| name).join(", ")
                ))
            })
        };
        let finding = query.finding.as_deref().filter(|text| !text.is_empty());
        Ok(Filter {
            needs_finding: finding.is_some(),
            code: finding.filter(|text| *text != "any").map(code).transpose()?,
            kind: query.kind.filter(|text| !text.is_empty()).map(kind).transpose()?,
            dead_letters: flag("dead_letters", &query.dead_letters)?,
        })
    }
}

impl Filter {
    pub(crate) fn takes(&self, row: Row<'_>, findings: &Published) -> bool {
        self.kind.is_none_or(|is_of_kind| is_of_kind(row.queue))
            && (!self.dead_letters || !row.index.dead_letter_sources(row.queue).is_empty())
            && (!self.needs_finding
                || row.findings(findings).any(|it| self.code.is_none_or(|code| code == it.code)))
    }
}

/// A rate in the precision of the response.
fn thousandths(rate: f64) -> i64 {
    (rate * 1000.0).round() as i64
}

fn statistic(column: &str) -> Option<fn(&IndexedQueue) -> i64> {
    Some(match column {
        "messages" => |it| (it.ready() + it.unacknowledged()) as i64,
        "messages_ready" => |it| it.ready() as i64,
        "messages_unacknowledged" => |it| it.unacknowledged() as i64,
        "consumers" => |it| it.consumers() as i64,
        // A queue without ready messages counts as the youngest.
        "oldest_ready_since" => |it| it.oldest_ready_since().map_or(i64::MAX, |time| time as i64),
        "messages_details.rate" => |it| thousandths(it.rates()[..2].iter().sum()),
        "messages_ready_details.rate" => |it| thousandths(it.rates()[0]),
        "messages_unacknowledged_details.rate" => |it| thousandths(it.rates()[1]),
        "message_stats.publish_details.rate" => |it| thousandths(it.rates()[2]).max(0),
        "message_stats.deliver_get_details.rate" => |it| thousandths(it.rates()[3]).max(0),
        "message_stats.deliver_details.rate" => |it| thousandths(it.rates()[4]).max(0),
        "message_stats.ack_details.rate" => |it| thousandths(it.rates()[5]).max(0),
        "message_stats.redeliver_details.rate" => |it| thousandths(it.rates()[6]).max(0),
        _ => return None,
    })
}

/// Sorts positions in `rows` by a column. Returns false if the index does not have that column.
pub(crate) fn sort(
    rows: &[Row<'_>],
    (findings, statistics): (&Published, Statistics),
    column: &str,
    items: &mut [usize],
) -> bool {
    match (column, statistic(column), statistics) {
        ("name" | "finding", ..) => items.sort_by_key(|item| rows[*item].name()),
        // Each key is read once, because statistics change during the sort.
        (_, Some(key), Statistics::All) => items.sort_by_cached_key(|item| key(rows[*item].queue)),
        _ => return false,
    }
    if column == "finding" {
        items.sort_by_cached_key(|item| {
            rows[*item].findings(findings).next().map_or(u8::MAX, |it| it.severity as u8)
        });
    }
    true
}

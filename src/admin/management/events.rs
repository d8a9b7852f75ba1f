//! `/api/events`: the latest lines of the audit trail. The log subscriber of the process passes them to this module.
//!
//! It also passes the errors of sessions, which the findings read together with the refusals.

use crate::AppState;
use crate::answers::Answer;
use crate::api::pages::{List, Paging};
use crate::peers::{self, Gathered, PeerRequest};
use axum::extract::{Query, State};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::UNIX_EPOCH;
use tracing::field::{Field, Visit};

const MAX_EVENTS: usize = 1000;
const MAX_VALUE_BYTES: usize = 512;
const USUAL_LINE_BYTES: usize = 160;

/// Newest first.
type History = Mutex<VecDeque<Arc<Line>>>;

static LINES: History = Mutex::new(VecDeque::new());
/// Refusals are also kept separately, so that the logins and declarations of a busy broker do not displace them.
static REFUSALS: History = Mutex::new(VecDeque::new());
/// The refusals and session errors since the last round of findings, oldest first. Further ones are dropped when it is full.
static CLIENT_ERRORS: Mutex<Vec<Arc<Line>>> = Mutex::new(Vec::new());

struct Line {
    time: u64,
    /// The values of all fields, in one allocation.
    text: String,
    fields: Vec<(&'static str, Range<usize>)>,
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        let start = self.text.len();
        self.text.push_str(value);
        self.end_field(field, start);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let start = self.text.len();
        // Writing to a string cannot fail.
        let _ = write!(self.text, "{value:?}");
        self.end_field(field, start);
    }
}

impl Line {
    fn from_event(event: &tracing::Event<'_>) -> Arc<Line> {
        let mut line = Line {
            time: unix_milliseconds(),
            text: String::with_capacity(USUAL_LINE_BYTES),
            fields: Vec::with_capacity(event.fields().count()),
        };
        event.record(&mut line);
        Arc::new(line)
    }

    /// Takes the text from `start` on as the field's value, and shortens it if it is too long.
    fn end_field(&mut self, field: &Field, start: usize) {
        if self.text.len() - start > MAX_VALUE_BYTES {
            self.text.truncate(self.text.floor_char_boundary(start + MAX_VALUE_BYTES));
            self.text.push('…');
            self.text.shrink_to_fit();
        }
        self.fields.push((field.name(), start..self.text.len()));
    }

    fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter().map(|(name, value)| (*name, &self.text[value.clone()]))
    }

    fn is_refusal(&self) -> bool {
        self.fields().any(|field| field == ("audit", "refusal"))
    }

    fn to_event(&self, node: &str) -> Event {
        let mut fields: BTreeMap<_, _> =
            self.fields().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Event {
            time: self.time,
            node: node.to_owned(),
            message: fields.remove("message").unwrap_or_default(),
            refused: self.is_refusal(),
            user: fields.remove("user").filter(|user| !user.is_empty()),
            fields,
        }
    }
}

/// A line of the audit trail.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Event {
    /// In milliseconds since 1970.
    time: u64,
    node: String,
    message: String,
    /// Whether a login or an operation was refused.
    refused: bool,
    user: Option<String>,
    /// The other fields of the log line.
    fields: BTreeMap<String, String>,
}

/// Selects events.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct EventQuery {
    /// With true, only return refusals. With false, omit them.
    refused: Option<bool>,
}

/// The current time in milliseconds since 1970.
pub(crate) fn unix_milliseconds() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

/// Keeps a line of the audit trail for `/api/events`.
pub fn record_audit_event(event: &tracing::Event<'_>) {
    let line = Line::from_event(event);
    for history in [&LINES].into_iter().chain(line.is_refusal().then_some(&REFUSALS)) {
        let mut lines = history.lock().unwrap_or_else(PoisonError::into_inner);
        lines.truncate(MAX_EVENTS - 1);
        lines.push_front(Arc::clone(&line));
    }
    if line.is_refusal() {
        keep_client_error(line);
    }
}

/// Keeps a log line of a connection for the findings, if it reports an error that has closed a session.
pub fn record_connection_event(event: &tracing::Event<'_>) {
    if event.metadata().fields().field("channel").is_some() {
        keep_client_error(Line::from_event(event));
    }
}

fn keep_client_error(line: Arc<Line>) {
    let mut lines = CLIENT_ERRORS.lock().unwrap_or_else(PoisonError::into_inner);
    if lines.len() < MAX_EVENTS {
        lines.push(line);
    }
}

/// A refusal or a session error. A field that its log line lacks is empty.
pub(crate) struct ClientError {
    pub(crate) user: String,
    pub(crate) vhost: String,
    /// The reason of a refusal, or the reply text of a session error.
    pub(crate) text: String,
}

/// Removes and returns the errors since the previous call.
pub(crate) fn take_client_errors() -> Vec<ClientError> {
    let lines = std::mem::take(&mut *CLIENT_ERRORS.lock().unwrap_or_else(PoisonError::into_inner));
    let to_error = |line: &Arc<Line>| {
        let field = |wanted: &str| {
            line.fields()
                .find(|(name, _)| *name == wanted)
                .map(|(_, value)| value.to_owned())
                .unwrap_or_default()
        };
        let text = field(if line.is_refusal() { "reason" } else { "text" });
        ClientError { user: field("user"), vhost: field("vhost"), text }
    };
    lines.iter().map(to_error).collect()
}

/// The events of this node, newest first.
pub(crate) fn latest(node: &str, refused: Option<bool>) -> Vec<Event> {
    let history = if refused == Some(true) { &REFUSALS } else { &LINES };
    let lines = history.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let selected = lines.iter().filter(|line| refused.is_none_or(|refused| refused == line.is_refusal()));
    selected.map(|line| line.to_event(node)).collect()
}

pub(crate) async fn all(
    State(state): State<AppState>,
    Query(EventQuery { refused }): Query<EventQuery>,
    paging: Paging,
) -> Answer<Gathered<List<Event>>> {
    let Gathered { value: mut by_node, missing } =
        peers::ask_all(&state, &PeerRequest::Events { refused }).await;
    by_node.insert(state.options.node.to_string(), latest(&state.options.node, refused));
    let mut events: Vec<Event> = by_node.into_values().flatten().collect();
    events.sort_by_key(|event| Reverse(event.time));
    events.truncate(MAX_EVENTS);
    Ok(Gathered { value: paging.list(&events, |event| &event.message, Event::clone)?, missing })
}

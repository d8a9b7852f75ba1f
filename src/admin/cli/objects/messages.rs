//! The commands of `fairlead ctl queues` that read, move or delete selected messages.

use super::preview::confirm;
use super::{Call, Kind, Named, not_empty, rows_of};
use crate::api::CtlError;
use crate::escape::{escaped, is_invisible};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::{Args, ValueEnum};
use fairlead_kernel::delivery_limits::{MAX_DELIVERY_RATE, MAX_UNACKED, MAX_UNACKED_PER_KEY};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

const COLUMNS: [&str; 6] =
    ["exchange", "routing_key", "redelivered", "properties", "payload_encoding", "payload"];
const STREAM_COLUMNS: [&str; 6] =
    ["offset", "arrived", "exchange", "routing_key", "payload_encoding", "payload"];
const DELAYED_COLUMNS: [&str; 6] = ["id", "due", "failures", "routing_key", "payload_encoding", "payload"];

/// The state of a message in its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Ready,
    Unacknowledged,
    Delayed,
}

/// The filters of the API. An empty text, as from a variable that is not set, would select every message.
#[derive(Args, Debug, Serialize)]
pub struct Conditions {
    /// Only messages that match this selector, such as "region = 'eu'"
    #[arg(long)]
    selector: Option<String>,
    /// Only messages with this routing key
    #[arg(long, value_name = "KEY")]
    routing_key: Option<String>,
    /// Only messages whose body contains this text
    #[arg(long, value_name = "TEXT", value_parser = not_empty)]
    body_contains: Option<String>,
    /// Only dead letters that have last failed in this queue
    #[arg(long, value_name = "QUEUE", value_parser = not_empty)]
    died_in: Option<String>,
    /// Only dead letters that have last failed for this reason
    #[arg(long, value_parser = ["rejected", "expired", "maxlen", "delivery_limit"])]
    reason: Option<String>,
    /// Only the message with this id, from `browse --json`; may be repeated
    #[arg(long = "id", value_name = "ID", value_parser = not_empty)]
    ids: Option<Vec<String>>,
    /// Only delayed messages that are due at or after this time, such as 2027-01-31T08:00:00Z
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    due_after: Option<u64>,
    /// Only delayed messages that are due before this time
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    due_before: Option<u64>,
}

fn milliseconds(text: &str) -> Result<u64, &'static str> {
    let time = humantime::parse_rfc3339(text).ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    time.map(|it| it.as_millis() as u64).ok_or("expected a time in UTC, such as 2027-01-31T08:00:00Z")
}

fn unmet(reason: &str) -> CtlError {
    CtlError::Unmet { output: String::new(), reason: reason.to_owned() }
}

/// Leaves out the null fields, because a broker refuses a field that it does not know.
fn post(call: &Call<'_>, queue: &Named, verb: &str, mut body: Value) -> Result<Value, CtlError> {
    if let Some(fields) = body.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    call.api.post(&format!("{}/{verb}", queue.path(Kind::Queues)), &body)
}

impl Conditions {
    /// The body of a request with these further fields.
    fn with<const N: usize>(&self, fields: [(&str, Value); N]) -> Value {
        let mut body = json!(self);
        fields.into_iter().for_each(|(name, value)| body[name] = value);
        body
    }

    pub(super) fn summarise(
        &self,
        call: &Call<'_>,
        queue: &Named,
        state: Option<State>,
    ) -> Result<String, CtlError> {
        let (mut counts, mut after) = (BTreeMap::<_, u64>::new(), Value::Null);
        loop {
            let page = post(call, queue, "summary", self.with([("after", after), ("state", json!(state))]))?;
            for group in rows_of(&page["groups"]) {
                let key = ["died_in", "reason"].map(|name| group[name].as_str().map(str::to_owned));
                *counts.entry(key).or_default() += group["count"].as_u64().unwrap_or(0);
            }
            after = page["next"].clone();
            if after.is_null() {
                break;
            }
        }
        let rows = counts
            .iter()
            .map(|([queue, reason], count)| json!({ "died_in": queue, "reason": reason, "count": count }));
        Ok(call.table(&["died_in", "reason", "count"], &rows.collect()))
    }
}

/// The messages to show.
#[derive(Args, Debug)]
pub struct Shown {
    #[command(flatten)]
    queue: Named,
    /// Maximum number of messages
    #[arg(long, default_value_t = 1)]
    count: usize,
    /// Truncate each body to this length
    #[arg(long, value_name = "BYTES")]
    truncate: Option<u64>,
    /// Write only the body of one message, byte for byte; the exit code is 3 if there is none
    #[arg(long, conflicts_with_all = ["count", "json", "truncate"])]
    raw: bool,
}

impl Shown {
    /// Makes a single request. Requeued messages would be read again, and removed ones exist only in this process.
    pub(super) fn get(&self, call: &Call<'_>, mode: &str) -> Result<String, CtlError> {
        let body = json!({ "ackmode": mode, "count": self.count, "truncate": self.truncate });
        let response = post(call, &self.queue, "get", body)?;
        let messages = rows_of(&response);
        let (shown, left) = (messages.len(), messages.last().and_then(|it| it["message_count"].as_u64()));
        if shown < self.count && self.is_held_back(call) {
            eprintln!(
                "note: {shown} shown; the queue is paused or limits its deliveries, which does not affect `browse`"
            );
        } else if shown < self.count && left > Some(0) {
            eprintln!(
                "note: {shown} shown, and the queue has more; one response has at most 10,000 messages or 8 MiB"
            );
        }
        self.print(call, messages.to_vec(), &COLUMNS)
    }

    /// Whether the queue has ready messages, and a pause or a limit on delivery. It only chooses a note, so errors are
    /// ignored.
    fn is_held_back(&self, call: &Call<'_>) -> bool {
        let is_limit = |setting: &Value| {
            [MAX_DELIVERY_RATE, MAX_UNACKED, MAX_UNACKED_PER_KEY].iter().any(|key| setting["name"] == *key)
        };
        call.api.get(&self.queue.path(super::Kind::Queues)).is_ok_and(|queue| {
            queue["messages_ready"] != 0
                && (queue["state"] == "paused" || rows_of(&queue["effective_settings"]).iter().any(is_limit))
        })
    }

    pub(super) fn browse(
        &self,
        call: &Call<'_>,
        conditions: &Conditions,
        state: Option<State>,
        start: &super::offsets::Start,
    ) -> Result<String, CtlError> {
        let mut body = conditions.with([
            ("offset", json!(start.offset)),
            ("time", json!(start.time)),
            ("count", json!(self.count)),
            ("truncate", json!(self.truncate)),
            ("state", json!(state)),
            ("paged", json!(true)),
        ]);
        let mut messages = Vec::new();
        loop {
            let page = post(call, &self.queue, "browse", body.clone())?;
            messages.extend_from_slice(
                page["items"].as_array().ok_or_else(|| call.api.unexpected("a page was expected"))?,
            );
            if page["next"].is_null() {
                break;
            }
            if messages.len() >= self.count {
                if !self.raw {
                    eprintln!(
                        "note: {} shown, and the queue has more; raise --count to see them",
                        messages.len()
                    );
                }
                break;
            }
            (body["after"], body["until"]) = (page["next"].clone(), page["until"].clone());
            body["count"] = json!(self.count - messages.len());
        }
        let columns = match (state, messages.first().and_then(|it| it.get("offset"))) {
            (Some(State::Delayed), _) => &DELAYED_COLUMNS,
            (_, Some(_)) => &STREAM_COLUMNS,
            _ => &COLUMNS,
        };
        self.print(call, messages, columns)
    }

    fn print(&self, call: &Call<'_>, mut messages: Vec<Value>, columns: &[&str]) -> Result<String, CtlError> {
        if self
            .truncate
            .is_some_and(|most| messages.iter().any(|it| it["payload_bytes"].as_u64() > Some(most)))
        {
            eprintln!("note: --truncate has shortened a body");
        }
        if self.raw {
            let none = || unmet("there is no such message");
            return write_body(call, messages.first().ok_or_else(none)?).map(|()| String::new());
        }
        if !call.json {
            messages.iter_mut().for_each(prepare_row);
        }
        Ok(call.table(columns, &messages.into()))
    }
}

/// A body that a table would alter becomes a JSON string, because the output may be its only copy.
fn prepare_row(message: &mut Value) {
    let is_altered = |text: &str| {
        text == "-" || text.trim() != text || text.contains(|it: char| it.is_control() || is_invisible(it))
    };
    if message["payload"].as_str().is_some_and(is_altered) {
        message["payload"] = json!(escaped(&message["payload"].to_string(), is_invisible));
        message["payload_encoding"] = json!("json");
    }
    for (field, column) in [("due_at", "due"), ("arrived_at", "arrived")] {
        if let Some(time) = message[field].as_u64() {
            message[column] = json!(
                humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(time)).to_string()
            );
        }
    }
}

fn write_body(call: &Call<'_>, message: &Value) -> Result<(), CtlError> {
    let body = message["payload"].as_str().and_then(|text| match message["payload_encoding"].as_str() {
        Some("base64") => BASE64.decode(text).ok(),
        _ => Some(text.into()),
    });
    let (body, mut output) =
        (body.ok_or_else(|| call.api.unexpected("a payload was expected"))?, std::io::stdout());
    let written = output.write_all(&body).and_then(|()| output.flush());
    written.map_err(|error| CtlError::File { file: "standard output".into(), reason: error.to_string() })
}

/// The messages to change.
#[derive(Args, Debug)]
pub struct Selection {
    #[command(flatten)]
    queue: Named,
    /// Maximum number of messages [default: all that match]
    #[arg(long)]
    count: Option<u64>,
    #[command(flatten)]
    conditions: Conditions,
}

const TAKEN: &str = "a consumer took them first";
const DUE: &str = "they became due first";

impl Selection {
    pub(super) fn discard(
        &self,
        call: &Call<'_>,
        state: Option<State>,
        yes: bool,
    ) -> Result<String, CtlError> {
        self.check_selector()?;
        if !yes && call.can_ask() {
            let how_many = self.count.map_or_else(|| "all".to_owned(), |count| format!("up to {count}"));
            confirm(&format!(
                "This deletes {how_many} matching messages from {}. `queues browse` with the same filters shows them.\nProceed?",
                self.queue.words("queue")
            ))?;
        }
        let answer = self.send(call, "discard", [("state", json!(state))])?;
        self.report(call, &answer, "deleted", if state == Some(State::Delayed) { DUE } else { TAKEN })
    }

    pub(super) fn deliver(&self, call: &Call<'_>, include_scheduled: bool) -> Result<String, CtlError> {
        self.check_selector()?;
        // Even false is sent, so that 1.0.0-rc.1 refuses the request instead of delivering everything.
        let included = self.conditions.ids.is_none().then_some(include_scheduled);
        let answer = self.send(call, "deliver", [("include_scheduled", json!(included))])?;
        self.report(call, &answer, "ended the delay of", DUE)
    }

    /// An empty selector selects every message. Scripts may rely on that for `move` and `retry`.
    fn check_selector(&self) -> Result<(), CtlError> {
        if self.conditions.selector.as_ref().is_some_and(|it| it.trim().is_empty()) {
            return Err(unmet("--selector is empty, expected a condition"));
        }
        Ok(())
    }

    fn send<const N: usize>(
        &self,
        call: &Call<'_>,
        verb: &str,
        fields: [(&str, Value); N],
    ) -> Result<Value, CtlError> {
        let mut body = self.conditions.with(fields);
        body["count"] = json!(self.count);
        post(call, &self.queue, verb, body)
    }

    fn report(
        &self,
        call: &Call<'_>,
        answer: &Value,
        done: &str,
        why_skipped: &str,
    ) -> Result<String, CtlError> {
        let (moved, from) = (call.messages(&answer["moved"])?, self.queue.words("queue"));
        let mut lines = vec![format!("{done} {moved} from {from}, and skipped {}", answer["skipped"])];
        let reasons = answer["skip_reasons"].as_object();
        for (reason, count) in reasons.into_iter().flatten() {
            lines.push(format!("skipped {count}: {}", reason.replace(char::is_control, "?")));
        }
        if let Some(count) = answer.get("scheduled") {
            lines.push(format!("left {count} scheduled; add --include-scheduled to deliver them too"));
        }
        let output = call.done(answer, &lines.join("\n"));
        let reason = match answer["stopped"].as_str() {
            Some(reason) => reason.replace(char::is_control, "?"),
            None if answer["moved"] == 0 && answer["skipped"] != 0 => {
                let first = reasons.and_then(|it| it.keys().next()).map_or(why_skipped, String::as_str);
                format!("all selected messages were skipped: {}", first.replace(char::is_control, "?"))
            }
            None if self.conditions.ids.as_ref().is_some_and(|ids| {
                answer["moved"].as_u64() < Some(self.count.unwrap_or(u64::MAX).min(ids.len() as u64))
            }) =>
            {
                "an --id matches no message; it has left the queue, or has another state".to_owned()
            }
            None => return Ok(output),
        };
        Err(CtlError::Unmet { output, reason })
    }
}

/// The messages to move.
#[derive(Args, Debug)]
pub struct Transfer {
    #[command(flatten)]
    selection: Selection,
    /// Keep each message's exchange and routing key even if the destination could not dead-letter it [default: keep
    /// them if it can; a dead letter gets those with which it failed]
    #[arg(long)]
    keep_routing_key: bool,
    /// Replace the exchange by the default exchange, and the routing key by the destination's name
    #[arg(long, conflicts_with = "keep_routing_key")]
    replace_routing_key: bool,
}

impl Transfer {
    /// Without a `destination`, each message returns to the queue in which it failed.
    pub(super) fn run(&self, call: &Call<'_>, destination: Option<&str>) -> Result<String, CtlError> {
        let verb = if destination.is_some() { "move" } else { "retry" };
        let keep = if self.replace_routing_key { Some(false) } else { self.keep_routing_key.then_some(true) };
        let fields = [("destination", json!(destination)), ("keep_routing_key", json!(keep))];
        self.selection.report(call, &self.selection.send(call, verb, fields)?, "moved", TAKEN)
    }
}

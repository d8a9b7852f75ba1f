//! The clients that keep being refused: publishers with a wrong exchange, declaration or message, and users at their limit.
//!
//! The engine only counts such errors for the whole node. Their log lines name the object, so `events` keeps those lines
//! for the next round.

#[cfg(test)]
mod tests;

use super::kinds::{Code, MINUTE};
use super::tracker::{Object, Symptom};
use crate::AppState;
use crate::events::{self, ClientError};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The errors after which a series is reported, if it has also lasted a minute.
const MIN_ERRORS: u64 = 10;
/// The most series. Clients choose the names of missing exchanges, so their number needs a limit.
const MAX_SERIES: usize = 1000;
/// The most users that a summary names.
const MAX_USERS: usize = 5;
const RAISE_LIMIT: &str = "Close the user's unused connections, or raise its max-connections.";
const MATCH_DECLARATION: &str = "Make the clients' declaration match the existing settings. The log lines `session error` name the difference.";
const CORRECT_MESSAGES: &str =
    "Correct the publishers. The log lines `session error` name their connections and the cause.";
/// How the failed preconditions of a message begin. Others, such as an unknown delivery tag, are not about publishing.
const INVALID_MESSAGE: [&str; 3] = ["user_id property ", "invalid expiration ", "message size "];

/// Why a client was refused. Exchanges are given by their virtual host and name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    MissingExchange(Arc<str>, Arc<str>),
    ForbiddenExchange(Arc<str>, Arc<str>),
    InternalExchange(Arc<str>, Arc<str>),
    UserConnections(String),
    /// A declaration differs from the existing queue or exchange.
    Mismatch(Object),
    /// The error does not name the exchange, so the finding belongs to the node.
    InvalidMessage,
}

impl Cause {
    /// Returns `None` for all other errors, such as the passive declaration of a missing queue.
    fn parse(ClientError { user, vhost, text }: &ClientError) -> Option<Cause> {
        if let Some(condition) = text.strip_prefix("PRECONDITION_FAILED - ") {
            return Cause::parse_precondition(condition);
        }
        let exchange_after = |prefix: &str| -> Option<(Arc<str>, Arc<str>)> {
            let (name, vhost) = text.strip_prefix(prefix)?.strip_suffix('\'')?.rsplit_once("' in vhost '")?;
            Some((vhost.into(), name.into()))
        };
        if let Some((vhost, name)) = exchange_after("NOT_FOUND - no exchange '") {
            return Some(Cause::MissingExchange(vhost, name));
        }
        if let Some((vhost, name)) = exchange_after("ACCESS_REFUSED - cannot publish to internal exchange '")
        {
            return Some(Cause::InternalExchange(vhost, name));
        }
        if let Some(target) = text.strip_prefix("write access to ") {
            let name = match target.strip_prefix("topic '") {
                Some(topic) => topic.rsplit_once("' in exchange '")?.1,
                None => target.strip_prefix("exchange '")?,
            };
            let name = name.strip_suffix("' is refused")?;
            let name = if name == "amq.default" { "" } else { name };
            return Some(Cause::ForbiddenExchange(vhost.as_str().into(), name.into()));
        }
        let limit = text.strip_prefix("the limit of ")?.strip_suffix(" connections per user is reached")?;
        // A limit of 0 locks a user out on purpose.
        (limit != "0").then(|| Cause::UserConnections(user.clone()))
    }

    fn parse_precondition(text: &str) -> Option<Cause> {
        if INVALID_MESSAGE.iter().any(|prefix| text.starts_with(prefix)) {
            return Some(Cause::InvalidMessage);
        }
        let (_, object) = text.strip_prefix("inequivalent arg '")?.split_once("' for ")?;
        let (kind, names) = object.split_once("': received ")?.0.split_once(" '")?;
        let kind = ["queue", "exchange"].into_iter().find(|it| *it == kind)?;
        let (name, vhost) = names.rsplit_once("' in vhost '")?;
        Some(Cause::Mismatch(Object::new(kind, &vhost.into(), &name.into())))
    }

    /// The most milliseconds between the errors of one series.
    fn max_interval(&self) -> u64 {
        match self {
            // A passive declaration causes the same error as a publish, so only frequent errors count.
            // Some clients also continue after a declaration that differs.
            Cause::MissingExchange(..) | Cause::Mismatch(_) => 30_000,
            Cause::InvalidMessage
            | Cause::ForbiddenExchange(..)
            | Cause::InternalExchange(..)
            | Cause::UserConnections(_) => 90_000,
        }
    }
}

/// Successive errors with one cause. The times are those of rounds, in milliseconds.
struct Series {
    errors: u64,
    first: u64,
    last: u64,
}

/// The current series of errors on this node.
#[derive(Default)]
pub(super) struct Refusals(BTreeMap<Cause, Series>);

impl Refusals {
    pub(super) fn symptoms(&mut self, state: &AppState, now: u64) -> Vec<Symptom> {
        let is_missing = |vhost: &str, name: &str| {
            state.broker.bridging().topology(vhost).is_some_and(|topology| topology.exchange(name).is_none())
        };
        self.add(now, &events::take_client_errors(), is_missing);
        self.describe(&state.options.node)
    }

    fn add(&mut self, now: u64, errors: &[ClientError], is_missing: impl Fn(&str, &str) -> bool) {
        for cause in errors.iter().filter_map(Cause::parse) {
            if self.0.len() < MAX_SERIES || self.0.contains_key(&cause) {
                let series = self.0.entry(cause).or_insert(Series { errors: 0, first: now, last: now });
                (series.errors, series.last) = (series.errors + 1, now);
            }
        }
        self.0.retain(|cause, series| {
            // Some clients declare an exchange after a passive declaration has failed.
            let is_resolved =
                matches!(cause, Cause::MissingExchange(vhost, name) if !is_missing(vhost, name));
            !is_resolved && now <= series.last + cause.max_interval()
        });
    }

    fn describe(&self, node: &str) -> Vec<Symptom> {
        let (mut symptoms, mut users, mut logins) = (Vec::new(), Vec::new(), 0);
        for (cause, &Series { errors, first, last }) in &self.0 {
            if errors < MIN_ERRORS || last < first + MINUTE * 1000 {
                continue;
            }
            let refused = |object: Object, summary: String| {
                Symptom::new(Code::PublishesRefused, object, summary, &[("errors", errors)])
            };
            let (vhost, name, reason) = match cause {
                Cause::MissingExchange(vhost, name) => (vhost, name, "the exchange does not exist"),
                Cause::ForbiddenExchange(vhost, name) => (vhost, name, "their user may not write to it"),
                Cause::InternalExchange(vhost, name) => (vhost, name, "the exchange is internal"),
                Cause::Mismatch(object) => {
                    let summary =
                        format!("{errors} declarations have failed, because their settings differ.");
                    symptoms.push(refused(object.clone(), summary).with_action(Some(MATCH_DECLARATION)));
                    continue;
                }
                Cause::InvalidMessage => {
                    let summary =
                        format!("{errors} messages were refused for their size, user_id or expiration.");
                    symptoms.push(refused(Object::node(node), summary).with_action(Some(CORRECT_MESSAGES)));
                    continue;
                }
                Cause::UserConnections(user) => {
                    users.push(format!("'{user}'"));
                    logins += errors;
                    continue;
                }
            };
            let summary =
                format!("Clients have failed to use the exchange {errors} times, because {reason}.");
            symptoms.push(refused(Object::new("exchange", vhost, name), summary));
        }
        if !users.is_empty() {
            // The finding belongs to the node, because metrics need no login and must not reveal the names of users.
            users.truncate(MAX_USERS);
            let names = users.join(", ");
            let summary =
                format!("New connections are refused, because these users are at their limit: {names}.");
            let symptom =
                Symptom::new(Code::QuotaReached, Object::node(node), summary, &[("errors", logins)]);
            symptoms.push(symptom.with_action(Some(RAISE_LIMIT)));
        }
        symptoms
    }
}

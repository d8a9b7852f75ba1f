//! Human-readable descriptions of records, for inspecting the journal of a stopped broker. They omit message
//! contents.

use super::catalogue::CatalogueItem;
use super::entries;
use super::fields::Fields;
use super::message::StoredMessage;
use crate::model::{AdministeredChange, decode, group_of};
use crate::store::group::{GroupDescriber, QueueHead, group_of_stream};
use crate::store::{ADMINISTERED, CATALOGUE, SPILLED, kind};
use fairlead_cluster_api::replication::GroupId;
use fairlead_journal::{Stored, StreamId};
use fairlead_kernel::QueueId;
use fairlead_kernel::settings::{Binding, Destination};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A record in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    /// The kind of record, for example `message` or `removed`.
    pub kind: &'static str,
    /// The record's queue, as virtual host and name, if its declaration has been seen.
    pub queue: Option<(Arc<str>, Arc<str>)>,
    /// Names, numbers and sizes.
    pub details: Vec<(&'static str, Detail)>,
}

/// The value of a detail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Detail {
    /// A count, a size in bytes, a sequence, or a position.
    Number(u64),
    /// A name.
    Text(String),
}

/// Describes records in the order of the journal, and learns the names of queues on the way.
#[derive(Debug, Default)]
pub struct Describer {
    /// Queues by number. A deleted queue keeps its name for earlier records.
    queues: BTreeMap<u64, (Arc<str>, Arc<str>)>,
    groups: BTreeMap<GroupId, GroupDescriber>,
}

impl Describer {
    /// The group whose log or whose queue is in this stream.
    #[must_use]
    pub fn group(stream: StreamId) -> Option<u8> {
        let of_queue = || group_of(QueueId(stream.0));
        group_of_stream(stream)
            .or_else(of_queue)
            .filter(|_| ![ADMINISTERED, SPILLED].contains(&stream))
            .map(|group| group.0)
    }

    /// Learn queues' names from a part of the newest checkpoint.
    pub fn learn(&mut self, stream: StreamId, part: &[u8]) {
        type Catalogue = ((u64, u64), Arc<str>, Vec<CatalogueItem>);
        if let Some(group) = group_of_stream(stream) {
            let queues = self.groups.entry(group).or_default().learn(part);
            self.learn_replicated(queues.unwrap_or_default());
        }
        if stream != CATALOGUE {
            return;
        }
        if let Ok((_, host, items)) = decode::<Catalogue>(part) {
            items.iter().for_each(|item| self.learn_item(&host, item));
        }
    }

    fn learn_item(&mut self, host: &Arc<str>, item: &CatalogueItem) {
        if let CatalogueItem::Queue(id, name, _) | CatalogueItem::EmptyingQueue(id, name, _) = item {
            self.queues.insert(id.0, (Arc::clone(host), Arc::clone(name)));
        }
    }

    fn learn_replicated(&mut self, queues: Vec<(QueueId, QueueHead)>) {
        self.queues.extend(queues.into_iter().map(|(id, head)| (id.0, (head.host, head.name))));
    }

    /// Describe a record. One that is not understood is `unknown`.
    pub fn describe(&mut self, record: &Stored<'_>) -> Described {
        let understood = if record.stream == CATALOGUE {
            self.catalogue(record)
        } else if record.stream == ADMINISTERED {
            describe_administered(record)
        } else if record.stream == SPILLED {
            Some(Described { kind: "spilled", queue: None, details: Vec::new() })
        } else if let Some(group) = group_of_stream(record.stream) {
            let mut created = Vec::new();
            let described = self.groups.entry(group).or_default().describe(record, &mut created);
            self.learn_replicated(created);
            described.map(|(kind, details)| Described { kind, queue: None, details })
        } else {
            queue_record_details(record).map(|(kind, details)| Described { kind, queue: None, details })
        };
        let unknown = || {
            let details = vec![("number", Detail::Number(record.kind.0.into()))];
            Described { kind: "unknown", queue: None, details }
        };
        let mut described = understood.unwrap_or_else(unknown);
        described.queue = self.queues.get(&record.stream.0).cloned();
        described
    }

    fn catalogue(&mut self, record: &Stored<'_>) -> Option<Described> {
        match record.kind {
            kind::CHANGES => {
                let (host, item): (Arc<str>, CatalogueItem) = decode(record.payload).ok()?;
                self.learn_item(&host, &item);
                let (kind, mut details) = describe_item(&item);
                details.insert(0, ("vhost", Detail::Text(host.to_string())));
                Some(Described { kind, queue: None, details })
            }
            kind::FLAGGED => {
                Some(Described { kind: "start after a crash", queue: None, details: Vec::new() })
            }
            kind::ENDED => Some(Described { kind: "end of the broker", queue: None, details: Vec::new() }),
            kind::COMMITTED => {
                let number = Fields(record.payload).long()?;
                let details = vec![("transaction", Detail::Number(number))];
                Some(Described { kind: "transaction in force", queue: None, details })
            }
            _ => None,
        }
    }
}

pub(in crate::store) type Details = Vec<(&'static str, Detail)>;

fn text(name: &str) -> Detail {
    Detail::Text(name.to_owned())
}

fn describe_item(item: &CatalogueItem) -> (&'static str, Details) {
    match item {
        CatalogueItem::Exchange(name, _) => ("exchange declared", vec![("name", text(name))]),
        CatalogueItem::NoExchange(name) => ("exchange deleted", vec![("name", text(name))]),
        CatalogueItem::Queue(id, name, _) => {
            ("queue declared", vec![("name", text(name)), ("number", Detail::Number(id.0))])
        }
        CatalogueItem::NoQueue(id, name) => {
            ("queue deleted", vec![("name", text(name)), ("number", Detail::Number(id.0))])
        }
        CatalogueItem::EmptyingQueue(id, name, _) => {
            ("queue bequeathed", vec![("name", text(name)), ("number", Detail::Number(id.0))])
        }
        CatalogueItem::Updated(_, name, _) => ("queue updated", vec![("name", text(name))]),
        CatalogueItem::Paused(_, name, true) => ("queue paused", vec![("name", text(name))]),
        CatalogueItem::Paused(_, name, false) => ("queue resumed", vec![("name", text(name))]),
        CatalogueItem::Binding(binding) => ("bound", binding_details(binding)),
        CatalogueItem::NoBinding(binding) => ("unbound", binding_details(binding)),
        CatalogueItem::Prepared(number, xid, _) => {
            let details =
                vec![("transaction", Detail::Number(*number)), ("xid", Detail::Text(xid.to_string()))];
            ("branch prepared", details)
        }
        CatalogueItem::Undone(number) => {
            ("branch rolled back", vec![("transaction", Detail::Number(*number))])
        }
        CatalogueItem::Backlog(id, Some(backlog)) => {
            let time = Detail::Number(backlog.time_to_live);
            ("time to live begun", vec![("number", Detail::Number(id.0)), ("milliseconds", time)])
        }
        CatalogueItem::Node(node) => ("node", vec![("id", Detail::Text(format!("{:016x}", node.0)))]),
        CatalogueItem::Backlog(id, None) => ("time to live ended", vec![("number", Detail::Number(id.0))]),
    }
}

/// Describe a change of what administrators have made. Of a user, only name and tags are shown.
fn describe_administered(record: &Stored<'_>) -> Option<Described> {
    if record.kind != kind::ADMINISTERED {
        return None;
    }
    let change = crate::store::records::administration::read(record.payload).ok()?;
    let of = |host: &str, name: &'static str, what: &str| vec![("vhost", text(host)), (name, text(what))];
    let (kind, details) = match &change {
        AdministeredChange::Annotation(key, _) => (
            "annotation",
            vec![("topic", text(&key.topic)), ("vhost", text(&key.vhost)), ("name", text(&key.name))],
        ),
        AdministeredChange::Basis(_) => ("beginning of users", Vec::new()),
        AdministeredChange::VirtualHost(name, _) => ("virtual host made", vec![("name", text(name))]),
        AdministeredChange::NoVirtualHost(name, _) => ("virtual host deleted", vec![("name", text(name))]),
        AdministeredChange::User(name, user) => {
            ("user", vec![("name", text(name)), ("tags", Detail::Text(user.tags.join(",")))])
        }
        AdministeredChange::NoUser(name) => ("user deleted", vec![("name", text(name))]),
        AdministeredChange::Permission(host, user, _) => ("permission", of(host, "user", user)),
        AdministeredChange::NoPermission(host, user) => ("permission deleted", of(host, "user", user)),
        AdministeredChange::Topics(host, user, _) => ("topic permissions", of(host, "user", user)),
        AdministeredChange::Limit(holder, limit, _) => {
            ("limit", vec![("of", text(holder.name())), ("name", text(limit.name()))])
        }
        AdministeredChange::Policy(host, policy) => ("policy", of(host, "name", &policy.name)),
        AdministeredChange::OperatorPolicy(host, name, policy) => (
            if policy.is_some() { "operator policy" } else { "operator policy deleted" },
            of(host, "name", name),
        ),
        AdministeredChange::GlobalParameter(name, value) => {
            (if value.is_some() { "parameter" } else { "parameter deleted" }, vec![("name", text(name))])
        }
        AdministeredChange::NoPolicy(host, name) => ("policy deleted", of(host, "name", name)),
    };
    Some(Described { kind, queue: None, details })
}

fn binding_details(binding: &Binding) -> Details {
    let to = match &binding.destination {
        Destination::Queue(name) => ("to_queue", text(name)),
        Destination::Exchange(name) => ("to_exchange", text(name)),
    };
    vec![("source", text(&binding.source)), to, ("key", text(&binding.key))]
}

fn queue_record_details(record: &Stored<'_>) -> Option<(&'static str, Details)> {
    let mut fields = Fields(record.payload);
    let transaction = |fields: &mut Fields<'_>| Some(("transaction", Detail::Number(fields.long()?)));
    Some(match record.kind {
        kind::ENTRY => ("message", message_details(&StoredMessage::decode(record.payload)?, "transaction")),
        kind::MOVED => {
            ("message, moved", message_details(&StoredMessage::decode(record.payload)?, "from_position"))
        }
        // The copy repeats the original record, whose transaction has ended.
        kind::COPY => {
            ("message, copied", message_details(&StoredMessage::decode(record.payload)?, "transaction"))
        }
        kind::ANNOTATED => {
            ("message, annotated", message_details(&StoredMessage::decode(record.payload)?, "transaction"))
        }
        kind::PAGE => ("page of entries", page_details(record.payload)?),
        kind::PART_MOVED => {
            let message = StoredMessage::decode(record.payload)?;
            let mut details = message_details(&message, "transaction");
            if let Some((name, _)) = details.first_mut() {
                *name = "from_position";
            }
            ("message of a transaction, moved", details)
        }
        kind::BODY => ("part of a body", Vec::new()),
        kind::REMOVE => ("removed", ranges(fields)?),
        kind::REQUEUE => ("requeued", ranges(fields)?),
        kind::ORIGINS => ("origin ids", Vec::new()),
        kind::IDS => ("deduplication ids", Vec::new()),
        kind::STREAM => ("stream state", Vec::new()),
        kind::RETURNED => ("returned", ranges(fields)?),
        kind::REDELIVER => {
            let mut details = vec![("failures", Detail::Number(fields.long()?))];
            details.extend(ranges(fields)?);
            ("moved to the tail", details)
        }
        kind::RETRY => {
            let mut details = vec![("due", Detail::Number(fields.long()?))];
            details.extend(ranges(fields)?);
            ("delayed for a retry", details)
        }
        kind::ACTIVATE => {
            let [first, _at, _expires] = [fields.long()?, fields.long()?, fields.long()?];
            let mut details = ranges(fields)?;
            details.push(("new_sequence", Detail::Number(first)));
            ("became due", details)
        }
        kind::UNSCHEDULE => ("removed while delayed", ranges(fields)?),
        kind::PART_ACCEPTED => {
            let mut details = vec![transaction(&mut fields)?];
            details.extend(ranges(fields)?);
            ("settled in a transaction", details)
        }
        kind::COMMIT => ("transaction committed", vec![transaction(&mut fields)?]),
        kind::COMMIT_FOUND => ("transaction committed by a start", vec![transaction(&mut fields)?]),
        kind::ROLLBACK => ("transaction rolled back", vec![transaction(&mut fields)?]),
        kind::DELETE => ("queue gone", Vec::new()),
        _ => return None,
    })
}

/// The sizes and names of a message. `origin` names the transaction field, which is shown unless it is 0.
pub(in crate::store) fn message_details(message: &StoredMessage<'_>, origin: &'static str) -> Details {
    let mut details = vec![
        ("sequence", Detail::Number(message.sequence.0)),
        ("exchange", text(message.exchange())),
        ("key", text(message.routing_key())),
        ("head_bytes", Detail::Number(message.head_bytes() as u64)),
    ];
    if message.due.0 != 0 {
        details.push(("due", Detail::Number(message.due.0)));
    }
    match message.parts.as_slice() {
        [at, ..] if message.shared.is_some() => {
            details.push(("body_bytes", Detail::Number(message.body_bytes())));
            details.push(("body_at_position", Detail::Number(*at)));
        }
        [] => details.push(("body_bytes", Detail::Number(message.body_bytes()))),
        parts => details.push(("body_parts", Detail::Number(parts.len() as u64))),
    }
    if message.transaction != 0 {
        details.push((origin, Detail::Number(message.transaction)));
    }
    details
}

/// The number of entries of a page, and their first and last sequence.
fn page_details(page: &[u8]) -> Option<Details> {
    let entries = entries::decode_page(page, 0)?.entries;
    let (first, last) = (entries.first()?.sequence.0, entries.last()?.sequence.0);
    let bounds = [("messages", entries.len() as u64), ("first", first), ("last", last)];
    Some(bounds.map(|(name, number)| (name, Detail::Number(number))).to_vec())
}

/// The number of messages in ranges, and the first and last sequence.
fn ranges(mut fields: Fields<'_>) -> Option<Details> {
    let (mut messages, mut first, mut last) = (0_u64, u64::MAX, 0);
    while !fields.0.is_empty() {
        let (from, to) = (fields.long()?, fields.long()?);
        messages = messages.saturating_add(to.checked_sub(from)?.saturating_add(1));
        (first, last) = (first.min(from), last.max(to));
    }
    let bounds = [("messages", messages), ("first", first.min(last)), ("last", last)];
    Some(bounds.map(|(name, number)| (name, Detail::Number(number))).to_vec())
}

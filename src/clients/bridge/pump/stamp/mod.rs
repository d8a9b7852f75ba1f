//! Prepares a message for its target: the protocol, the address, the user id, and the headers that end loops.

pub(super) mod fingerprint;

use super::Job;
use super::end::{Peer, Product};
use crate::route::{Arguments, MAX_HOPS, Place, Route, Source, Target};
use bytes::Bytes;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate::{self as amqp_0_9_1, put_value};
use fairlead_amqp_0_10::translate as amqp_0_10;
use fairlead_amqp_1_0::message as amqp_1_0;
use fairlead_kernel::extensions::TRACE_HEADER;
use fairlead_kernel::message::{HeadEdit, HeadReaders};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::deduplication::MOVED_FROM;
use fairlead_kernel::{ConnectionId, Message, Origin, Overlay, Time, Value, hops};
use fingerprint::Fingerprint;
use std::sync::Arc;

/// The header with further routing keys. They would send copies to other queues than the target.
const EXTRA_KEYS: &str = "CC";
/// The source has applied this delay, and the target would apply it again.
const DELAY: &str = "x-opt-delivery-delay";
const SHOVELLED: &str = "x-shovelled";
const ORIGINAL_ADDRESS: [&str; 2] = ["x-original-exchange", "x-original-routing-key"];

/// What happens to a message that has arrived.
pub(super) enum Verdict {
    Forward(Arc<Message>),
    /// It is a copy that has been at the target, or has travelled far enough.
    Drop,
    Park(String),
}

/// The changes to one message.
struct Edit<'a> {
    origin: Origin,
    exchange: &'a str,
    key: &'a str,
    /// These replace the headers with the same names.
    headers: Arguments,
    removed_headers: &'a [&'a str],
    properties: Option<&'a [u8]>,
}

/// Prepares the messages between two peers.
pub(super) struct Stamper {
    job: Arc<Job>,
    readers: HeadReaders,
    pub(super) source: Peer,
    pub(super) target: Peer,
    /// What this hop appends to the trace.
    appended: String,
    /// The names in a trace that mean the target.
    excluded: Vec<String>,
    /// The prefix of the names in a trace that mean queues in the target's virtual host.
    target_queue_prefix: String,
}

fn source_name(route: &Route) -> (Resource, &str) {
    match &route.source {
        Source::Queue(queue) => (Resource::Queue, &queue.name),
        Source::Address(address) => (Resource::Queue, address),
        Source::Exchange(exchange) => (Resource::Exchange, &exchange.name),
    }
}

fn target_name(route: &Route) -> (Resource, &str) {
    match &route.target {
        Target::Queue(queue) => (Resource::Queue, &queue.name),
        Target::Address(address) => (Resource::Queue, address),
        Target::Exchange { name, .. } => {
            (Resource::Exchange, name.as_deref().unwrap_or(source_name(route).1))
        }
    }
}

/// The names for which a buffer queue at qpidd drops messages, because they have come from the local target.
pub(super) fn qpid_exclusions(job: &Job) -> String {
    let Place::Local(vhost) = &job.route.to else { return String::new() };
    let (kind, name) = target_name(&job.route);
    format!("{},{}", job.identity, hops::trace_name(&job.identity, vhost, kind, name))
}

impl Stamper {
    pub(super) fn new(job: Arc<Job>, readers: HeadReaders, source: Peer, target: Peer) -> Stamper {
        let name = |peer: &Peer, (kind, name)| hops::trace_name(&peer.broker, &peer.vhost, kind, name);
        let marks = &job.route.marks;
        let appended = std::iter::once(name(&source, source_name(&job.route))).chain(marks.trace_tag.clone());
        let appended = appended.collect::<Vec<_>>().join(",");
        // qpidd's own routes record only a broker's tag.
        let mut excluded = vec![name(&target, target_name(&job.route)), target.broker.clone()];
        excluded.extend(marks.trace_excludes.iter().cloned());
        let target_queue_prefix = name(&target, (Resource::Queue, ""));
        Stamper { job, readers, source, target, appended, excluded, target_queue_prefix }
    }

    /// Whether messages carry their origin ids to the target, which they do between two Fairleads over AMQP 1.0.
    pub(super) fn keeps_origin_ids(&self) -> bool {
        let peers = [&self.source, &self.target];
        peers.iter().all(|peer| peer.has_origin_ids)
            && peers.iter().any(|peer| peer.protocol == Origin::Amqp100)
    }

    pub(super) fn stamp(&self, message: &Arc<Message>, now: Time) -> Verdict {
        let route = &self.job.route;
        let origin = route.marks.properties.as_ref().map(|_| Origin::Amqp091).or(route.to.protocol());
        let origin = origin.unwrap_or(message.origin);
        let (head, body) = self.flattened(message, origin);
        let header = |name| self.readers.of(origin).header(&head, name);
        let print = Fingerprint::of_body(message, self.readers.of(message.origin));
        let known_key = if matches!(route.source, Source::Address(_)) { "" } else { &*message.routing_key };
        let is_new =
            header(fingerprint::HEADER).is_some_and(|it| print.with_key(known_key).differs_from(&it));
        let trace = header(TRACE_HEADER);
        let mut trace = String::from_utf8_lossy(trace.as_ref().and_then(Value::as_bytes).unwrap_or_default());
        if is_new {
            // Dead-lettering and moves change the key. The queues that the message has left must recognise its return.
            let has_same_body = header(fingerprint::HEADER).is_some_and(|it| !print.differs_from(&it));
            let is_move = route.is_shovel && !matches!(route.source, Source::Exchange(_));
            trace = if is_move && has_same_body { self.queues_at_target(&trace).into() } else { "".into() };
        }
        let mut headers = match self.trace_headers(header, &trace, is_new) {
            Ok(headers) => headers,
            Err(verdict) => return verdict,
        };
        if route.marks.original_address && (is_new || header(ORIGINAL_ADDRESS[1]).is_none()) {
            headers.extend(address_headers(ORIGINAL_ADDRESS, message));
        }
        if let Some(entry) = &route.marks.shovelled {
            headers.push(prepended(SHOVELLED, entry, hops::entries(header(SHOVELLED).as_ref())));
        }
        if route.marks.timestamp {
            headers.push(("x-shovelled-timestamp".to_owned(), Value::Int64(now.seconds().cast_signed())));
        }
        // Over a network, only this header exempts a message from deduplication.
        if route.is_migration && route.to.remote().is_some() && self.target.product == Product::Fairlead {
            headers.push((MOVED_FROM.to_owned(), Value::Text(source_name(route).1.to_owned())));
        }
        let (exchange, key) = match &route.target {
            Target::Queue(_) if route.keep_routing_key => (&*message.exchange, None),
            Target::Queue(queue) => ("", Some(queue.name.as_str())),
            Target::Address(_) => ("", Some("")),
            Target::Exchange { name, key } => (name.as_deref().unwrap_or(&message.exchange), key.as_deref()),
        };
        let removed_headers = if key.is_some() { &[EXTRA_KEYS, DELAY][..] } else { &[DELAY] };
        let (key, properties) = (key.unwrap_or(&message.routing_key), route.marks.properties.as_deref());
        headers.push(print.with_key(key).to_header());
        let edit = Edit { origin, exchange, key, headers, removed_headers, properties };
        let overlay = Message::view(message)
            .origin_id()
            .filter(|_| route.copy_stream || self.keeps_origin_ids())
            .map(Overlay::of_origin);
        Verdict::Forward(Arc::new(Message { overlay, ..self.edited(message, &head, body, edit) }))
    }

    /// The headers that record this hop, or the verdict on a message in a loop. If the message `is_new`, what bridges
    /// have recorded in its headers belongs to another message.
    fn trace_headers(
        &self,
        header: impl Fn(&'static str) -> Option<Value>,
        trace: &str,
        is_new: bool,
    ) -> Result<Arguments, Verdict> {
        let (route, mut headers) = (&self.job.route, Vec::new());
        let received_from = header(hops::RECEIVED_FROM);
        let mut upstreams = hops::entries(received_from.as_ref()).to_vec();
        upstreams.retain(|entry| !is_new || hops::field(entry, hops::IN_TRACE).is_none());
        let mut is_repeated = false;
        if let Source::Exchange(exchange) = &route.source {
            if self.has_been_at_target(trace, &upstreams)
                || hops::copies(trace, &upstreams) >= route.max_hops.into()
            {
                let reason =
                    "the message has been at the target or was copied too often, so it is probably in a loop";
                return Err(if route.is_shovel { Verdict::Park(reason.to_owned()) } else { Verdict::Drop });
            }
            if self.source.product == Product::RabbitMq {
                upstreams.insert(0, self.upstream_entry(&exchange.name));
            }
        } else if route.is_shovel {
            // A retry loop passes its shovel any number of times, and must not make the trace grow.
            is_repeated = hops::trace_names(trace).any(|name| name == self.appended);
        } else if hops::count_in_trace(trace, Resource::Queue) >= MAX_HOPS.into() {
            return Err(Verdict::Park(format!(
                "bridges have moved the message {MAX_HOPS} times, so they probably form a loop"
            )));
        }
        if upstreams != hops::entries(received_from.as_ref()) {
            headers.push((hops::RECEIVED_FROM.to_owned(), Value::List(upstreams)));
        }
        if !is_repeated {
            let separator = if trace.is_empty() { "" } else { "," };
            headers
                .push((TRACE_HEADER.to_owned(), Value::Text(format!("{trace}{separator}{}", self.appended))));
        }
        Ok(headers)
    }

    /// The message for the parking queue. It loses its trace and its expiry, so that it waits for an operator and can
    /// then be moved back. It is stored whatever its delivery mode is, as it would be in a quorum queue.
    pub(super) fn park(&self, message: &Arc<Message>, reason: &str) -> Arc<Message> {
        let mut headers = vec![("x-bridge-reason".to_owned(), Value::Text(reason.to_owned()))];
        headers.extend(address_headers(hops::PARKED_ADDRESS, message));
        // An AMQP 0-10 head keeps the original key, which its consumers see after the message is moved back.
        let key = &*message.routing_key;
        let (origin, removed_headers) = (message.origin, &[EXTRA_KEYS, TRACE_HEADER]);
        let edit = Edit { origin, exchange: "", key, headers, removed_headers, properties: None };
        let (head, body) = self.flattened(message, origin);
        let parked = self.edited(message, &head, body, edit);
        Arc::new(Message {
            overlay: Some(Box::new(Overlay { expiry_removed: true, ..Overlay::default() })),
            persistent: true,
            routing_key: self.job.parking_queue().into(),
            ..parked
        })
    }

    /// The part of a trace that names queues in the target's virtual host.
    fn queues_at_target(&self, trace: &str) -> String {
        let names = hops::trace_names(trace).filter(|name| name.starts_with(&self.target_queue_prefix));
        Vec::from_iter(names).join(",")
    }

    fn has_been_at_target(&self, trace: &str, upstreams: &[Value]) -> bool {
        let is_target = |entry: &Value| {
            let exchange = hops::field(entry, "exchange").and_then(Value::as_text);
            hops::names_host(entry, &self.target.broker, &self.target.vhost)
                && exchange.map(|name| (Resource::Exchange, name)) == Some(target_name(&self.job.route))
        };
        hops::trace_names(trace).any(|name| self.excluded.iter().any(|it| it == name))
            || upstreams.iter().any(is_target)
    }

    fn upstream_entry(&self, exchange: &str) -> Value {
        let texts = [
            (hops::CLUSTER_NAME, &*self.source.broker),
            ("vhost", &self.source.vhost),
            ("exchange", exchange),
        ];
        let fields = texts.into_iter().map(|(name, text)| (name.to_owned(), Value::Text(text.to_owned())));
        Value::Map(fields.chain([(hops::IN_TRACE.to_owned(), Value::Boolean(true))]).collect())
    }

    /// The head and the body in the encoding of `origin`, with what this broker has added to them.
    fn flattened(&self, message: &Arc<Message>, origin: Origin) -> (Bytes, Vec<Bytes>) {
        if origin == message.origin && message.overlay.as_ref().and_then(|it| it.without_origin()).is_none() {
            return (message.head.clone(), message.body.clone());
        }
        let view = Message::view(message);
        let (head, body) = match origin {
            Origin::Amqp091 => (amqp_0_9_1::shown_head(&view, &self.readers, None), None),
            Origin::Amqp010 => amqp_0_10::shown_message(&view, &self.readers),
            Origin::Amqp100 => amqp_1_0::shown_message(&view, &self.readers),
        };
        (head.into(), body.map_or_else(|| message.body.clone(), |body| vec![body]))
    }

    fn edited(&self, message: &Message, head: &[u8], body: Vec<Bytes>, edit: Edit<'_>) -> Message {
        let trusts = self.job.route.trust_user_id;
        let remove = edit.removed_headers.iter().map(|name| (*name).to_owned()).collect();
        let changes = HeadEdit { set: edit.headers, remove, body: None };
        let (head, persistent) = match edit.origin {
            Origin::Amqp010 => {
                (amqp_0_10::republished_head(head, edit.key, trusts, &changes), message.persistent)
            }
            Origin::Amqp100 => (amqp_1_0::republished_head(head, &changes, trusts), message.persistent),
            Origin::Amqp091 => {
                let (mut properties, mut headers) =
                    (BasicProperties::decode(head).unwrap_or_default(), TableWriter::new());
                for (name, value) in properties.headers.unwrap_or_default() {
                    // A publisher's hidden routing keys have had their effect at the source.
                    if !changes.changes(name) && name != "BCC" {
                        headers.put(name, value);
                    }
                }
                changes.set.iter().for_each(|(name, value)| put_value(&mut headers, name, value));
                properties.headers = Some(headers.as_table());
                properties.user_id = properties.user_id.filter(|_| trusts);
                if let Some(Ok(given)) = edit.properties.map(BasicProperties::decode) {
                    properties = replaced(properties, given);
                }
                let mut head = Vec::with_capacity(head.len() + headers.as_table().as_bytes().len() + 8);
                properties.encode(&mut head);
                (head, properties.delivery_mode.map_or(message.persistent, |mode| mode == 2))
            }
        };
        let (exchange, routing_key) = (edit.exchange.into(), edit.key.into());
        let publisher = ConnectionId(0);
        Message {
            origin: edit.origin,
            persistent,
            publisher,
            exchange,
            routing_key,
            head: head.into(),
            body,
            overlay: None,
        }
    }
}

fn address_headers([exchange, key]: [&str; 2], message: &Message) -> [(String, Value); 2] {
    [(exchange, &message.exchange), (key, &message.routing_key)]
        .map(|(name, text)| (name.to_owned(), Value::Text(text.to_string())))
}

fn prepended(name: &str, entry: &Value, entries: &[Value]) -> (String, Value) {
    (name.to_owned(), Value::List([std::slice::from_ref(entry), entries].concat()))
}

fn replaced<'a>(own: BasicProperties<'a>, given: BasicProperties<'a>) -> BasicProperties<'a> {
    BasicProperties {
        content_type: given.content_type.or(own.content_type),
        content_encoding: given.content_encoding.or(own.content_encoding),
        delivery_mode: given.delivery_mode.or(own.delivery_mode),
        priority: given.priority.or(own.priority),
        correlation_id: given.correlation_id.or(own.correlation_id),
        reply_to: given.reply_to.or(own.reply_to),
        expiration: given.expiration.or(own.expiration),
        message_id: given.message_id.or(own.message_id),
        timestamp: given.timestamp.or(own.timestamp),
        type_: given.type_.or(own.type_),
        user_id: given.user_id.or(own.user_id),
        app_id: given.app_id.or(own.app_id),
        reserved: given.reserved.or(own.reserved),
        headers: own.headers,
    }
}

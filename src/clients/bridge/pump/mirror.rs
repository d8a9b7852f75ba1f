//! Keeps the bindings of a buffer queue equal to a list of keys, or to the bindings of the target exchange.
//!
//! AMQP cannot list bindings, so the bridge stores each one before it creates it, and deletes the record after it has
//! removed the binding. Stale bindings are therefore removed even after a restart or on another node.

use super::Job;
use super::end::{Binding, Failure, Peer, Product, Request};
use crate::route::SourceExchange;
use crate::service::store;
use fairlead_engine::Broker;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::topology::BindingRecord;
use fairlead_kernel::{Origin, Time, Value, hops};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The argument that lists the brokers which a binding has been mirrored from, newest first. It has RabbitMQ's name and
/// form, so that bindings also stop at the right place in a ring with its federation.
const PATH: &str = "x-bound-from";
/// The argument that says how a headers exchange compares the other arguments.
const MODE: &str = "x-match";
/// The bindings are created again from time to time, because deleting their exchange removes them silently. The interval
/// grows with their number, within these limits. All times are in milliseconds.
const REFRESH_PER_BINDING: u64 = 100;
const REFRESH_EVERY: (u64, u64) = (2000, 60_000);
/// The target's bindings are read at most at this interval, in milliseconds.
const CHECK_EVERY: u64 = 200;

type Write = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

/// The bindings on one source connection.
pub(super) struct Mirror {
    broker: Arc<Broker>,
    job: Arc<Job>,
    source: Peer,
    /// The ids of the bindings that were created on this connection.
    bound: BTreeSet<String>,
    /// The version of the target exchange that `bound` follows.
    version: Option<u64>,
    next_check: Time,
    next_refresh: Time,
    /// The three steps of a change, in order.
    recording: Option<Write>,
    requests: VecDeque<Request>,
    stale: Vec<String>,
    has_begun: bool,
    is_complete: bool,
}

impl Mirror {
    pub(super) fn new(broker: Arc<Broker>, job: Arc<Job>, source: Peer) -> Mirror {
        Mirror {
            broker,
            job,
            source,
            bound: BTreeSet::new(),
            version: None,
            next_check: Time(0),
            next_refresh: Time(0),
            recording: None,
            requests: VecDeque::new(),
            stale: Vec::new(),
            has_begun: false,
            is_complete: false,
        }
    }

    /// Whether all bindings have been created once.
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn next_check(&self, now: Time) -> Time {
        now.after_milliseconds(CHECK_EVERY).max(self.next_check)
    }

    /// The next request for the source. Call this only after the reply to the previous one.
    pub(super) fn next_request(
        &mut self,
        context: &mut Context<'_>,
        exchange: &SourceExchange,
        now: Time,
    ) -> Result<Option<Request>, Failure> {
        loop {
            if let Some(recording) = &mut self.recording {
                let Poll::Ready(result) = recording.as_mut().poll(context) else { return Ok(None) };
                self.recording = None;
                result.map_err(|error| Failure::other(format!("cannot record the bindings: {error}")))?;
            } else if let Some(request) = self.requests.pop_front() {
                return Ok(Some(request));
            } else if !self.stale.is_empty() {
                let removals = self.stale.drain(..).map(|id| (id, None)).collect();
                self.record(removals);
            } else {
                self.is_complete = self.has_begun;
                if !self.plan(exchange, now) {
                    return Ok(None);
                }
            }
        }
    }

    fn record(&mut self, changes: Vec<(String, Option<Binding>)>) {
        let (broker, job) = (Arc::clone(&self.broker), Arc::clone(&self.job));
        self.recording =
            Some(Box::pin(async move { store::record_bindings(&broker, &job.key, changes).await }));
    }

    /// Plans the next change. Returns false if none is due.
    fn plan(&mut self, exchange: &SourceExchange, now: Time) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now.after_milliseconds(CHECK_EVERY);
        let target = self.job.route.local_target_exchange().filter(|_| exchange.keys.is_none());
        let target = target.and_then(|(vhost, name)| Some((self.broker.bridging().topology(vhost)?, name)));
        let version = target.as_ref().and_then(|(topology, name)| topology.exchange_version(name));
        if self.next_refresh <= now {
            let interval = REFRESH_PER_BINDING * self.bound.len() as u64;
            self.next_refresh = now.after_milliseconds(interval.clamp(REFRESH_EVERY.0, REFRESH_EVERY.1));
            self.bound.clear();
        } else if version == self.version {
            return false;
        }
        let fixed = exchange.keys.iter().flatten().map(|key| (key.clone(), Vec::new()));
        let followed = target.as_ref().and_then(|(topology, name)| topology.exchange(name));
        let by_headers = followed.as_ref().is_some_and(|it| it.settings().kind == ExchangeKind::Headers);
        let routes = followed.iter().flat_map(|it| it.routes());
        let followed = routes.filter_map(|it| self.mirrored(it, &exchange.name, by_headers));
        let binding = |(key, arguments)| Binding { exchange: exchange.name.clone(), key, arguments };
        let wanted: BTreeMap<_, _> =
            fixed.chain(followed).map(binding).map(|it| (self.id_of(&it), it)).collect();

        let (queue, recorded) = (self.job.source_queue(), store::bindings(&self.broker, &self.job.key));
        // New bindings come first, so that no message falls between an old one and its replacement.
        let new = wanted.iter().filter(|(id, _)| !self.bound.contains(*id));
        self.requests.extend(new.map(|(_, it)| Request::Bind(queue.clone(), it.clone())));
        for (id, binding) in recorded.iter().filter(|(id, _)| !wanted.contains_key(*id)) {
            self.requests.push_back(Request::Unbind(queue.clone(), binding.clone()));
            self.stale.push(id.clone());
        }
        (self.bound, self.version, self.has_begun) = (wanted.keys().cloned().collect(), version, true);
        let unrecorded = wanted.into_iter().filter(|(id, _)| !recorded.contains_key(id));
        self.record(unrecorded.map(|(id, binding)| (id, Some(binding))).collect());
        true
    }

    /// In AMQP 0-10, the arguments are not part of a binding's identity.
    fn id_of(&self, Binding { exchange, key, arguments }: &Binding) -> String {
        let arguments = (self.source.protocol != Origin::Amqp010).then_some(arguments);
        crate::digest(&serde_json::to_vec(&(exchange, key, arguments)).unwrap_or_default())
    }

    /// The key and arguments with which a binding of the target is created at the source, if it is.
    fn mirrored(
        &self,
        binding: &BindingRecord,
        source_exchange: &str,
        by_headers: bool,
    ) -> Option<(String, Vec<(String, Value)>)> {
        let (job, source) = (&self.job, &self.source);
        let is_skipped = match binding.destination() {
            (Resource::Queue, name) => job.skipped.queues.contains(name),
            (Resource::Exchange, name) => job.skipped.exchanges.contains(name),
        };
        let path = hops::entries(binding.arguments().iter().find(|(name, _)| name == PATH).map(|(_, it)| it));
        let is_source = |entry: &Value| {
            let exchange = hops::field(entry, "exchange").and_then(Value::as_text);
            hops::names_host(entry, &source.broker, &source.vhost)
                && (source.product != Product::Fairlead || exchange == Some(source_exchange))
        };
        let hops_left = path.first().and_then(|entry| hops::field(entry, "hops")?.as_integer());
        let hops_left =
            hops_left.map_or(i64::MAX, |hops| hops.saturating_sub(1)).min(job.route.max_hops.into());
        if is_skipped || hops_left <= 0 || path.iter().any(is_source) {
            return None;
        }
        let is_portable = |(name, _): &&(String, Value)| name != PATH && !name.starts_with("qpid.");
        let mut arguments: Vec<_> = binding.arguments().iter().filter(is_portable).cloned().collect();
        let mut key = binding.key().to_owned();
        // AMQP 0-10 requires the mode, and has one binding per queue and key. A headers exchange does not route by the
        // key, so the key can keep the buffer's bindings apart.
        if by_headers && source.protocol == Origin::Amqp010 {
            // AMQP 0-10 has no mode for headers that begin with `x-`. The buffer takes every message, and the target selects.
            if arguments
                .iter()
                .any(|(name, mode)| name == MODE && mode.as_text().is_some_and(|it| it.ends_with("with-x")))
            {
                arguments.clear();
            }
            if arguments.iter().all(|(name, _)| name != MODE) {
                arguments.push((MODE.to_owned(), Value::Text("all".to_owned())));
            }
            arguments.sort_by(|left, right| left.0.cmp(&right.0));
            key = crate::digest(&serde_json::to_vec(&arguments).unwrap_or_default());
        }
        let mode = arguments.iter().find(|(name, _)| name == MODE).and_then(|(_, mode)| mode.as_text());
        // These headers exchanges would compare the path with the headers of each message.
        if !mode.is_some_and(|mode| mode.ends_with("with-x") || source.product == Product::Qpid) {
            let (vhost, exchange) = job.route.local_target_exchange()?;
            let texts = [(hops::CLUSTER_NAME, &*job.identity), ("vhost", vhost), ("exchange", exchange)];
            let mut entry =
                texts.map(|(name, text)| (name.to_owned(), Value::Text(text.to_owned()))).to_vec();
            entry.push(("hops".to_owned(), Value::Int16(hops_left as i16)));
            arguments.push((PATH.to_owned(), Value::List([&[Value::Map(entry)], path].concat())));
        }
        Some((key, arguments))
    }
}

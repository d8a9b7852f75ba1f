//! Builds the management reports from snapshots and published statistics, without locking a queue.

use crate::connections::{ConsumerDescription, Description, Entry, PublisherName, Settlements, client_name};
use crate::management::index::Indexes;
use crate::management::report::{
    BindingReport, ChannelReport, ConnectionReport, ConsumerReport, ExchangeReport, NotReady, Overview,
    PublisherReport, QueueReport, Rates,
};
use crate::management::samples::Samples;
use crate::model::group_of;
use crate::queue::{QueueCell, TotalTraffic};
use crate::runtime::counters::Counter;
use crate::services::Services;
use crate::store::{JournalReport, outlives_restart};
use crate::topology::VirtualHost;
use fairlead_auth::backend::BackendStatus;
use fairlead_journal::Space;
use fairlead_kernel::Time;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::topology::QueueRecord;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

fn read(figure: &AtomicU64) -> u64 {
    figure.load(Ordering::Relaxed)
}

fn milliseconds(time: Time) -> u64 {
    time.0 / 1_000_000
}

/// Collects the reports for the HTTP API, the metrics and the command line.
pub struct Reports {
    pub(super) services: Arc<Services>,
    pub(super) indexes: Indexes,
}

impl Reports {
    pub(crate) fn new(services: Arc<Services>) -> Reports {
        Reports { services, indexes: Indexes::default() }
    }

    fn all_hosts(&self) -> Vec<Arc<VirtualHost>> {
        self.services.hosts().load().values().cloned().collect()
    }

    /// The sums over the selected queues. A queue that this node leads takes the place of its proxy.
    fn queue_totals(&self, selects: fn(&QueueCell) -> bool) -> Overview {
        let (all, led) = (self.services.queues().load(), self.services.queues().led().load());
        let others = all.iter().filter(|(id, _)| group_of(**id).is_none() || !led.contains_key(id));
        // With the cells in a list, the processor can fetch the statistics of several at once.
        let cells: Vec<&QueueCell> = others.chain(led.iter()).map(|(_, cell)| &**cell).collect();
        let mut sums = Overview::default();
        for cell in cells.into_iter().filter(|cell| selects(cell)) {
            let (ready, unsettled) = (read(&cell.figures.ready), read(&cell.figures.unsettled));
            sums.queues += 1;
            sums.consumers += read(&cell.figures.consumers);
            sums.messages_ready += ready;
            sums.messages_unacknowledged += unsettled;
            if ready + unsettled > 0 && cell.has_backlog() {
                sums.backlog = [sums.backlog[0] + ready, sums.backlog[1] + unsettled];
            }
        }
        sums
    }

    pub(crate) fn queue_report(
        &self,
        host: &VirtualHost,
        record: &QueueRecord,
        cell: &QueueCell,
    ) -> QueueReport {
        // A leader has newer statistics than its own proxy, but the history is sampled from the proxy.
        let led = self.services.queues().led().get(cell.id());
        let figures = &led.as_deref().unwrap_or(cell).figures;
        let history = cell.figures.samples.lock().clone();
        let [_, _, published, delivered, _, acknowledged, _] = history.rates();
        let owner = record.settings().exclusive.and_then(|id| self.services.connections().get(id));
        QueueReport {
            node: self.services.queues().remote().owner_name(cell.placement()),
            group: group_of(cell.id()).map(|group| group.0),
            runs_here: cell.is_local() || led.is_some(),
            vhost: Arc::clone(host.name()),
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            policy: record.policy().map(Arc::from),
            operator_policy: record.operator_policy().map(Arc::from),
            owner: owner.map(|entry| entry.name()),
            ready: read(&figures.ready),
            unacknowledged: read(&figures.unsettled),
            bytes: read(&figures.ready_bytes) + read(&figures.unsettled_bytes),
            ready_bytes: read(&figures.ready_bytes),
            unstored_bytes: read(&figures.unstored_bytes),
            prepared_bytes: read(&figures.rare().prepared_bytes),
            leaving: read(&figures.depth.messages).saturating_sub(
                read(&figures.ready) + read(&figures.unsettled) + read(&figures.rare().delayed),
            ),
            delayed: read(&figures.rare().delayed),
            next_due: Some(read(&figures.rare().next_due)).filter(|due| *due != 0),
            oldest_ready_since: super::ages::oldest_ready_since(cell, led.as_deref()),
            stream: (record.settings().kind == QueueKind::Stream).then(|| figures.rare().stream.get()),
            memory: read(&figures.memory),
            consumers: read(&figures.consumers),
            published: read(&figures.published),
            delivered: read(&figures.delivered),
            to_acknowledge: read(&figures.to_acknowledge),
            acknowledged: read(&figures.accepted),
            rates: Rates { published, delivered, acknowledged },
            history,
            redelivered: read(&figures.redelivered),
            refused: read(&figures.rare().unconsumed.refused),
            expired: read(&figures.rare().unconsumed.expired),
            displaced: read(&figures.rare().unconsumed.displaced),
            forgotten_ids: read(&figures.rare().forgotten_ids),
            duplicates: read(&figures.rare().duplicates),
            duplicates_of_held: read(&figures.rare().duplicates_of_held),
            timed_out: read(&figures.rare().timed_out),
            ignored_acknowledgements: read(&figures.rare().ignored_acknowledgements),
            exhausted: read(&figures.rare().unconsumed.exhausted),
            dead_lettered: read(&figures.rare().unconsumed.dead_lettered),
            traffic: figures.traffic(),
            exclusive: record.settings().exclusive.is_some() || led.as_deref().unwrap_or(cell).is_owned(),
        }
    }

    /// Why publishers are stopped for the disk, if they are.
    fn disk_trouble(&self) -> Option<String> {
        let (free, mark) = self.services.store()?.free_bytes_and_mark();
        match self.services.runtime().pressure().disk() {
            Space::Enough => None,
            Space::Low => {
                Some(format!("{free} bytes of disk space are free; publishers are blocked below {mark}"))
            }
            Space::Full => Some(format!(
                "the disk is full: {free} bytes are free, which is not enough to resume writing"
            )),
        }
    }

    /// The open connections that have described themselves.
    fn described(&self) -> Vec<(Arc<Entry>, Arc<Description>)> {
        let all = self.services.connections().all().into_iter();
        all.filter_map(|entry| entry.description.load_full().map(|description| (entry, description)))
            .collect()
    }

    fn overview_of(&self, selects: fn(&QueueCell) -> bool) -> Overview {
        let described = self.described();
        let Overview { queues, consumers, messages_ready, messages_unacknowledged, backlog, .. } =
            self.queue_totals(selects);
        let (branches, branches_prepared) = self.services.coordinator().branches().counts();
        let in_groups = self.services.queues().remote().prepared_branches();
        let (branches, branches_prepared) = (branches + in_groups, branches_prepared + in_groups);
        let exchanges = self.all_hosts().iter().map(|host| host.topology().exchange_count() as u64).sum();
        Overview {
            uptime_seconds: self.services.clock().now().since(self.services.clock().started()).as_secs(),
            counters: Counter::ALL
                .iter()
                .map(|counter| (*counter, self.services.counters().get(*counter)))
                .collect(),
            connections: self.services.connections().len() as u64,
            connections_limit: self.services.settings().connections,
            publishers: described.iter().filter(|(entry, _)| entry.messages().0 > 0).count() as u64,
            channels: described.iter().map(|(_, it)| it.sessions.len() as u64).sum(),
            consumers,
            queues: queues.saturating_sub(self.services.queues().emptying_queues().len() as u64),
            emptying_queues: self.services.queues().emptying_queues().len() as u64,
            exchanges,
            messages_ready,
            messages_unacknowledged,
            backlog,
            branches,
            branches_prepared,
            delayed_memory: self.services.runtime().memory().delays().bytes(),
            memory_used: self.services.runtime().memory().used(),
            memory_limit: self.services.runtime().memory().stop_above(),
            memory_alarm: self.services.runtime().pressure().memory(),
            disk_alarm: self.services.runtime().pressure().disk() != Space::Enough,
        }
    }

    /// Sums over the whole broker.
    pub fn overview(&self) -> Overview {
        self.overview_of(|_| true)
    }

    /// Like [`Reports::overview`], without the queues that other nodes own or lead, so that the sums of all nodes can be
    /// added.
    pub fn own_overview(&self) -> Overview {
        self.overview_of(QueueCell::is_local)
    }

    /// The journal's figures; `None` for a broker in memory.
    pub fn journal(&self) -> Option<JournalReport> {
        self.services.store().map(|store| store.report())
    }

    /// The names of all virtual hosts, in order.
    pub fn vhosts(&self) -> Vec<Arc<str>> {
        self.services.hosts().load().keys().cloned().collect()
    }

    /// All queues, by virtual host and name.
    pub fn queues(&self) -> Vec<QueueReport> {
        let queues = self.services.queues().load();
        let mut reports = Vec::with_capacity(queues.size());
        for host in self.all_hosts() {
            for record in host.topology().queues() {
                if let Some(cell) = queues.get(&record.id()) {
                    reports.push(self.queue_report(&host, record, cell));
                }
            }
        }
        reports
    }

    /// The number of queues that survive a restart but are not replicated, by the name of their node. `own` is
    /// this node's name.
    pub fn local_durable_queues(&self, own: &str) -> BTreeMap<Arc<str>, usize> {
        let (queues, own, mut counts) = (self.services.queues(), Arc::from(own), BTreeMap::new());
        for host in self.all_hosts() {
            let topology = host.topology();
            let local =
                topology.queues().filter(|it| group_of(it.id()).is_none() && outlives_restart(it.settings()));
            for cell in local.filter_map(|record| queues.get(record.id())) {
                let owner = queues.remote().owner_name(cell.placement()).unwrap_or_else(|| Arc::clone(&own));
                *counts.entry(owner).or_default() += 1;
            }
        }
        counts
    }

    /// One queue.
    pub fn queue(&self, vhost: &str, name: &str) -> Option<QueueReport> {
        let host = self.services.hosts().host(vhost)?;
        let record = Arc::clone(host.topology().queue(name)?);
        self.services.queues().get(record.id()).map(|cell| self.queue_report(&host, &record, &cell))
    }

    /// Whether there is a stream of this name.
    #[must_use]
    pub fn is_stream(&self, vhost: &str, name: &str) -> bool {
        self.services.hosts().host(vhost).is_some_and(|host| {
            host.topology().queue(name).is_some_and(|it| it.settings().kind == QueueKind::Stream)
        })
    }

    /// Take a round of samples if one is due. Returns the time until the next.
    pub fn sample(&self, samples: &Samples) -> Duration {
        self.indexes.free_unused(self.services.clock().now());
        samples.take(&self.services, self.services.clock().now()).since(self.services.clock().now())
    }

    /// All exchanges, by virtual host and name.
    pub fn exchanges(&self) -> Vec<ExchangeReport> {
        let mut reports = Vec::new();
        for host in self.all_hosts() {
            reports.extend(host.topology().exchanges().map(|record| ExchangeReport {
                traffic: host.exchange_traffic(record.name()),
                vhost: Arc::clone(host.name()),
                name: Arc::clone(record.name()),
                settings: Arc::clone(record.settings()),
                policy: record.policy().map(Arc::from),
            }));
        }
        reports
    }

    /// All bindings, without the default exchange's implicit ones.
    pub fn bindings(&self) -> Vec<BindingReport> {
        let mut reports = Vec::new();
        for host in self.all_hosts() {
            reports.extend(host.topology().bindings().map(|record| BindingReport {
                vhost: Arc::clone(host.name()),
                binding: record.to_binding(),
            }));
        }
        reports
    }

    /// All connections, oldest first.
    pub fn connections(&self) -> Vec<ConnectionReport> {
        let report = |(entry, it): (Arc<Entry>, Arc<Description>)| {
            let (bytes_in, bytes_out) = entry.bytes();
            let (messages_in, messages_out) = entry.messages();
            let is_limited = self.services.clock().now().0 < entry.limited_until.load(Ordering::Relaxed);
            ConnectionReport {
                id: entry.id,
                name: entry.name(),
                peer: entry.endpoints.peer,
                local: entry.endpoints.local,
                vhost: it.vhost.clone(),
                user: it.user.clone(),
                encrypted: entry.transport.encrypted,
                mechanism: entry.mechanism.get().copied().unwrap_or_default().into(),
                protocol: it.protocol.into(),
                state: if it.state == "running" && is_limited { "limited" } else { it.state }.into(),
                connected_at: milliseconds(entry.connected_at),
                frame_max: it.frame_max,
                heartbeat: it.heartbeat,
                client_properties: it.client_properties.clone(),
                channels: it.sessions.len() as u64,
                bytes_in,
                bytes_out,
                messages_in,
                messages_out,
            }
        };
        self.described().into_iter().map(report).collect()
    }

    /// All sessions.
    pub fn channels(&self) -> Vec<ChannelReport> {
        let mut reports = Vec::new();
        for (entry, it) in self.described() {
            let name = entry.name();
            reports.extend(it.sessions.iter().map(|session| ChannelReport {
                peer: entry.endpoints.peer,
                connection: name.clone(),
                number: session.number,
                name: session.name.clone(),
                vhost: it.vhost.clone(),
                user: it.user.clone(),
                consumers: it.consumers.iter().filter(|consumer| consumer.session == session.number).count()
                    as u64,
                unacknowledged: session.unsettled,
                unconfirmed: session.unconfirmed,
                prefetch: session.prefetch,
                global_prefetch: session.global_prefetch,
                confirm: session.confirm,
                transactional: session.transactional,
                transactions: session.transactions,
            }));
        }
        reports
    }

    /// All consumers.
    pub fn consumers(&self) -> Vec<ConsumerReport> {
        self.consumers_where(|_, _| true)
    }

    /// The consumers that hold as many deliveries as their prefetch allows, and share their queue with others.
    pub fn full_consumers(&self) -> Vec<ConsumerReport> {
        self.consumers_where(|it, settlements| {
            it.settings.window.is_some_and(|window| settlements.unacknowledged >= u64::from(window))
                && read(&it.cell.figures.consumers) > 1
        })
    }

    /// The consumers that satisfy a condition.
    pub fn consumers_where(
        &self,
        selects: impl Fn(&ConsumerDescription, &Settlements) -> bool,
    ) -> Vec<ConsumerReport> {
        let (mut reports, now) = (Vec::new(), self.services.clock().now());
        let settlements = |it: &ConsumerDescription| {
            it.counters.settlements(it.settings.acknowledge && !it.settings.browse, now)
        };
        for (entry, it) in self.described() {
            let name = LazyCell::new(|| entry.name());
            let selected = it.consumers.iter().filter(|consumer| selects(consumer, &settlements(consumer)));
            reports.extend(selected.map(|consumer| ConsumerReport {
                vhost: Arc::clone(&consumer.vhost),
                queue: Arc::clone(&consumer.queue),
                connection: name.clone(),
                peer: entry.endpoints.peer,
                user: it.user.clone(),
                timeout: self.services.queues().acknowledgement_timeouts().of_queue(consumer.cell.id()),
                channel: consumer.session,
                settings: Arc::clone(&consumer.settings),
                active: consumer.is_active(),
                delivered: consumer.counters.delivered(),
                settlements: Some(settlements(consumer)),
            }));
        }
        reports
    }

    /// The clients of this broker that have published to a queue most recently, newest first.
    pub fn publishers(&self, vhost: &str, queue: &str) -> Vec<PublisherReport> {
        let id = self.services.hosts().host(vhost).and_then(|host| Some(host.topology().queue(queue)?.id()));
        let described = LazyCell::new(|| self.described());
        let report = |(name, time): (Arc<PublisherName>, Time)| {
            // A resumable session does not have the description of its connection.
            let of_connection = || {
                let (_, it) = described.iter().find(|(entry, _)| entry.endpoints == name.endpoints)?;
                client_name(&it.client_properties).map(str::to_owned)
            };
            PublisherReport {
                connection: name.endpoints.name(),
                user: name.user.to_string(),
                client_name: name.client.clone().or_else(of_connection),
                last_at: milliseconds(time),
            }
        };
        id.into_iter()
            .flat_map(|id| self.services.connections().publishers.of_queue(id))
            .map(report)
            .collect()
    }

    /// Whether each configured login backend is usable.
    #[must_use]
    pub fn login_backends(&self) -> Vec<BackendStatus> {
        self.services.logins().backend_statuses()
    }

    /// Why the broker cannot take work, or not all of it. The list is empty if it can.
    pub fn not_ready(&self) -> Vec<NotReady> {
        let mut reasons = Vec::new();
        if self.services.connections().is_draining() {
            let detail = "the broker is shutting down".to_owned();
            reasons.push(NotReady { keep_away: true, reason: "draining", detail });
        }
        if self.services.runtime().pressure().memory() {
            let memory = self.services.runtime().memory();
            let (used, mark, process) = (memory.used(), memory.stop_above(), memory.process());
            let detail = if memory.alarm(true) || process.has_recovered() {
                format!("messages use {used} bytes; publishers are blocked above {mark}")
            } else {
                format!(
                    "the process uses {} of {} bytes; publishers are blocked",
                    process.bytes(),
                    memory.limit()
                )
            };
            reasons.push(NotReady { keep_away: false, reason: "memory_alarm", detail });
        }
        for detail in self.services.logins().tokens().map(|tokens| tokens.problems()).unwrap_or_default() {
            reasons.push(NotReady { keep_away: false, reason: "token_keys", detail });
        }
        for BackendStatus { name, problem } in self.login_backends() {
            let detail = problem
                .map(|problem| format!("the last request to the login backend {name} has failed: {problem}"));
            reasons.extend(detail.map(|detail| NotReady {
                keep_away: false,
                reason: "login_backend",
                detail,
            }));
        }
        if let Some(detail) = self.disk_trouble() {
            reasons.push(NotReady { keep_away: false, reason: "disk_alarm", detail });
        }
        if let Some(store) = self.services.store().filter(|store| store.is_stalled()) {
            let detail = format!("the disk has not synced a write for {} s", store.unsynced_for().as_secs());
            reasons.push(NotReady { keep_away: false, reason: "disk_stalled", detail });
        }
        reasons
    }

    /// The traffic of all queues since startup, including deleted ones.
    #[must_use]
    pub fn total_traffic(&self) -> TotalTraffic {
        self.services.queues().deleted_queue_traffic().total_traffic(&self.services.queues().load())
    }
}

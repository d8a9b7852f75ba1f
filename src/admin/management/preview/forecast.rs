//! Predicts what commands do to the messages that are in the queues now.
//!
//! The engine's [`Trial`] executes each command on a copy of the topology, and the forecast applies the resulting limits
//! to the statistics of the queues. It does so after every command, because a policy of an import drops messages even if
//! a later policy takes its place. Where the result depends on the individual messages, it assumes the worst case.

use super::precedence::{Precedence, policy_of};
use super::report::{is_at_risk, summarise};
use super::routing::{Reach, Route, Routing, is_selective};
use super::tally::{SIZES, Tally, Upstream, alternate_route};
use super::{bridges, stranded};
use crate::AppState;
use crate::answers::Fault;
use crate::diagnostics::settings::keys;
use fairlead_api::preview::{Preview, PreviewedBridge, PreviewedQueue, SettingChange};
use fairlead_bridge::pump::State;
use fairlead_bridge::route::Place;
use fairlead_bridge::service::Observed;
use fairlead_engine::administration::{Command, Trial};
use fairlead_engine::report::QueueIndex;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::settings::{Limits, Overflow, QueueKind};
use fairlead_kernel::topology::{PolicyKind, QueueRecord, Topology, TopologyCommand};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NO_ROUTE: &str = "Its dead letters reach no other queue.";
const UNKNOWN_ROUTE: &str =
    "Its dead letters are kept only if their own routing keys or headers match a binding.";
const NO_ROOM: &str = "A queue that receives its dead letters may not keep them all.";
const ROUTE_LOST: &str = "It loses its dead-letter route, so rejected and expired messages will be lost.";
const STRANDED: &str =
    "Its exchange loses a route, so its delayed messages may reach no queue when they are due.";
const COPIES_STRANDED: &str =
    "It is the buffer of a bridge whose target exchange loses a route, so its messages may reach no queue.";
const LAST_CONSUMER: &str = "It is an auto-delete queue, and the bridge is its last consumer.";
const UNCOUNTED: &str = "Its node has not supplied a count, so it may have more messages.";
/// A stream's limit also counts the properties of a message, whose size a queue does not report.
const ASSUMED_HEAD_BYTES: u64 = 4096;

/// The most queues and exchanges that a forecast of limited cost examines.
const MAX_EXAMINED: usize = 1000;
const PARTIAL: &str = "The virtual host is large, so the effects on its other queues and exchanges were not examined. A dry run shows them.";

/// The effects of the commands so far.
pub(crate) struct Forecast {
    state: AppState,
    /// The other nodes whose statistics are current.
    current_nodes: Arc<[Arc<str>]>,
    hosts: BTreeMap<String, Host>,
    bridges: Arc<[Observed]>,
    ended_bridges: Vec<PreviewedBridge>,
    /// In a virtual host with more queues and exchanges than this, only those that the command names are examined.
    max_examined: usize,
}

/// The forecast for one virtual host.
struct Host {
    state: AppState,
    current_nodes: Arc<[Arc<str>]>,
    before: Arc<QueueIndex>,
    /// The topology after the commands so far, if there were any.
    after: Option<Arc<Topology>>,
    queues: BTreeMap<Arc<str>, Tally>,
    /// Whether only the queues that the command names are examined.
    is_partial: bool,
    /// The buffer queues whose bridges lose a route at their target.
    cut_buffers: BTreeSet<String>,
    /// The virtual host of the request, if only a bridge leads from there to this one.
    reached_from: Option<Arc<str>>,
}

impl Forecast {
    /// Fetches the statistics of all nodes.
    pub(crate) async fn new(state: &AppState) -> Forecast {
        let current_nodes = state.broker.figures_caught_up().await.into();
        let bridges = state.options.bridges.observe().await.into();
        Forecast { current_nodes, bridges, ..Forecast::without_other_nodes(state) }
    }

    /// Waits for no other node. Their queues and all remote buffers are uncounted if they are at risk.
    pub(super) fn without_other_nodes(state: &AppState) -> Forecast {
        Forecast {
            state: state.clone(),
            current_nodes: Arc::default(),
            hosts: BTreeMap::new(),
            bridges: state.options.bridges.without_statuses().into(),
            ended_bridges: Vec::new(),
            max_examined: usize::MAX,
        }
    }

    /// Limits the cost of a change to one object, which would otherwise grow with the size of its virtual host.
    pub(super) fn limit_cost(&mut self) {
        self.max_examined = MAX_EXAMINED;
    }

    /// Makes the forecast on a thread that may block, because it examines every queue.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(Forecast) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        tokio::task::spawn_blocking(move || work(self)).await.map_err(|_| Fault::Ending)?
    }

    /// `None` if the virtual host does not exist yet.
    fn host(&mut self, vhost: &str) -> Option<&mut Host> {
        if !self.hosts.contains_key(vhost) {
            let (state, current_nodes) = (self.state.clone(), Arc::clone(&self.current_nodes));
            let before = state.source.queue_index(vhost)?;
            let is_partial =
                before.topology().queue_count() + before.topology().exchange_count() > self.max_examined;
            self.hosts.insert(
                vhost.to_owned(),
                Host {
                    state,
                    current_nodes,
                    before,
                    after: None,
                    queues: BTreeMap::new(),
                    is_partial,
                    cut_buffers: BTreeSet::new(),
                    reached_from: None,
                },
            );
        }
        self.hosts.get_mut(vhost)
    }

    /// The virtual host of a bridge's source. The caller may have access only to `from`.
    fn source_host(&mut self, vhost: &str, from: &Arc<str>) -> Option<&mut Host> {
        let is_foreign = vhost != &**from && !self.hosts.contains_key(vhost);
        let host = self.host(vhost)?;
        if is_foreign {
            host.reached_from = Some(Arc::clone(from));
        }
        Some(host)
    }

    /// Tries a single command, and adds its effects.
    pub(crate) fn try_out(&mut self, command: &Command) -> Result<Trial, Fault> {
        let mut trial = self.state.administration.trial(None);
        trial.try_out(command)?;
        self.observe(command, &trial);
        Ok(trial)
    }

    /// Adds the effects of the command that `trial` has just executed.
    pub(crate) fn observe(&mut self, command: &Command, trial: &Trial) {
        match command {
            Command::DeleteVirtualHost { name } => {
                self.host(name).into_iter().for_each(Host::delete_all);
                self.end_bridges(name, None);
            }
            Command::PutPolicy { vhost, .. }
            | Command::PutOperatorPolicy { vhost, .. }
            | Command::DeletePolicy { vhost, .. }
            | Command::DeleteOperatorPolicy { vhost, .. } => {
                if let Some((host, after)) = self.host(vhost).zip(trial.topology(vhost)) {
                    // The change of a policy itself visits every queue.
                    host.is_partial = false;
                    host.advance(&after, after.queues());
                }
            }
            Command::UpdateQueue { vhost, name, .. } => {
                if let Some((host, after)) = self.host(vhost).zip(trial.topology(vhost)) {
                    host.advance(&after, after.queue(name).into_iter());
                }
            }
            Command::Unbind { vhost, .. } | Command::DeleteExchange { vhost, .. } => {
                if let Some((host, after)) = self.host(vhost).zip(trial.topology(vhost)) {
                    host.remove_routes(&after);
                }
            }
            // The other commands of an import remove nothing, and its declarations precede its policies.
            _ => {}
        }
    }

    /// Adds the deletion of a queue. `total` is the number of its messages, if its node has counted them.
    pub(super) fn delete_queue(&mut self, vhost: &str, queue: &QueueRecord, total: Option<u64>) {
        let Some(host) = self.host(vhost) else { return };
        host.delete_queue(queue, total);
        host.tally(queue).shown.uncounted = total.is_none();
    }

    fn end_bridges(&mut self, vhost: &str, after: Option<&Topology>) {
        let all = Arc::clone(&self.bridges);
        for observed in bridges::ended(&self.state, &all, vhost, after) {
            self.end_bridge(observed);
        }
    }

    /// Adds the end of a bridge, and the deletion of its local buffer or auto-delete source.
    pub(super) fn end_bridge(&mut self, observed: &Observed) {
        let (vhost, name) = observed.bridge.key.clone();
        let deletes_buffer = self.state.options.bridges.deletes_buffer(&observed.bridge);
        let would_lose = match bridges::source_queue(&self.state, observed) {
            Some((Place::Local(source), queue)) => self
                .source_host(source, &vhost)
                .map_or(Some(0), |host| host.end_bridge(&queue, observed.status.state, deletes_buffer)),
            _ if deletes_buffer => bridges::buffered(observed),
            _ => Some(0),
        };
        self.ended_bridges.push(PreviewedBridge { vhost, name, would_lose });
    }

    /// Adds what the last topologies do to bridges. Returns the buffers at risk that are in other brokers.
    fn follow_bridges(&mut self) -> Vec<PreviewedQueue> {
        let (all, mut remote) = (Arc::clone(&self.bridges), Vec::new());
        let changed = self.hosts.values().filter_map(|it| Some((Arc::clone(&it.before), it.after.clone()?)));
        for (before, after) in changed.collect::<Vec<_>>() {
            self.end_bridges(before.vhost(), Some(&after));
            for observed in bridges::cut_off(&self.state, &all, &before, &after) {
                let Some((place, name)) = bridges::source_queue(&self.state, observed) else { continue };
                let Place::Local(vhost) = place else {
                    let buffered = bridges::buffered(observed);
                    remote.push(PreviewedQueue {
                        vhost: Arc::clone(before.vhost()),
                        name: name.into(),
                        messages: buffered.unwrap_or(0),
                        would_lose: buffered.unwrap_or(0),
                        uncounted: buffered.is_none(),
                        notes: [COPIES_STRANDED.into()].into(),
                        ..PreviewedQueue::default()
                    });
                    continue;
                };
                if let Some(host) = self.source_host(vhost, before.vhost()) {
                    host.cut_buffers.insert(name);
                    host.after.get_or_insert_with(|| Arc::new(Topology::clone(host.before.topology())));
                }
            }
        }
        remote.retain(is_at_risk);
        remote
    }

    /// The preview of a single command. For a policy, it also lists the queues that keep their settings.
    pub(crate) fn finish_command(self, command: &Command) -> Preview {
        let policy = match command {
            Command::PutPolicy { policy, .. } => Some((PolicyKind::Regular, &*policy.name)),
            Command::DeletePolicy { name, .. } => Some((PolicyKind::Regular, &**name)),
            Command::PutOperatorPolicy { policy, .. } => Some((PolicyKind::Operator, &*policy.name)),
            Command::DeleteOperatorPolicy { name, .. } => Some((PolicyKind::Operator, &**name)),
            _ => None,
        };
        self.finish(&[format!("{command:?}").as_bytes()], policy)
    }

    /// `request` identifies the action, and `policy` is the one that it changes.
    pub(crate) fn finish(mut self, request: &[&[u8]], policy: Option<(PolicyKind, &str)>) -> Preview {
        let (mut queues, mut exchanges) = (self.follow_bridges(), Vec::new());
        let (mut precedence, mut is_partial) = (Precedence::default(), false);
        for mut host in self.hosts.into_values() {
            if let Some(after) = host.after.take() {
                is_partial |= host.is_partial;
                if !host.is_partial {
                    host.count_stranded(&after);
                    exchanges.extend(host.lost_alternates(&after).cloned());
                }
                host.compare(&after, policy, &mut precedence);
            }
            for Tally { mut shown, .. } in host.queues.into_values() {
                if let Some(vhost) = &host.reached_from {
                    shown = bridges::without_identity(&shown, vhost);
                }
                shown.notes.extend(shown.uncounted.then_some(UNCOUNTED.into()));
                let has_policy = shown.policy_before.is_some() || shown.policy_after.is_some();
                if has_policy || is_at_risk(&shown) || !shown.changes.is_empty() {
                    queues.push(shown);
                }
            }
        }
        let mut preview = summarise(request, queues, exchanges, self.ended_bridges);
        precedence.finish(&mut preview);
        preview.warnings.extend(is_partial.then(|| PARTIAL.to_owned()));
        preview
    }
}

/// Whether an exchange has an alternate exchange that exists. `None` if it does not exist itself.
fn has_alternate(topology: &Topology, exchange: &str) -> Option<bool> {
    Some(topology.exchange(exchange)?.alternate().is_some_and(|name| topology.exchange(name).is_some()))
}

fn without_queue(topology: &Topology, queue: &QueueRecord) -> Topology {
    topology.apply(&TopologyCommand::DeleteQueue { id: queue.id(), name: Arc::clone(queue.name()) })
}

impl Host {
    fn routing<'a>(&self, topology: &'a Topology) -> Routing<'a> {
        Routing::new(topology, *self.state.broker.readers())
    }

    fn tally(&mut self, queue: &QueueRecord) -> &mut Tally {
        self.queues.entry(Arc::clone(queue.name())).or_insert_with(|| {
            let (vhost, name) = (Arc::clone(self.before.vhost()), Arc::clone(queue.name()));
            let shown = PreviewedQueue { vhost, name, ..PreviewedQueue::default() };
            let Some(indexed) = self.before.queue(queue.name()) else {
                return Tally { shown, ..Tally::default() };
            };
            let report = self.state.source.indexed_queue(&indexed);
            let (unacknowledged, consumers) = (report.unacknowledged, report.consumers);
            Tally {
                ready: Volume { messages: report.ready, bytes: report.ready_bytes },
                unacknowledged: Volume {
                    messages: unacknowledged,
                    bytes: report.bytes.saturating_sub(report.ready_bytes),
                },
                delayed: report.delayed,
                upstream: None,
                leaving: report.leaving,
                oldest_age: report.stream.map(|it| {
                    it.oldest.map_or(0, |time| self.state.broker.clock().now().since(time).as_millis() as u64)
                }),
                is_stale: !report.runs_here
                    && report.node.is_none_or(|node| !self.current_nodes.contains(&node)),
                shown: PreviewedQueue {
                    messages: report.ready + unacknowledged,
                    unacknowledged,
                    consumers,
                    ..shown
                },
            }
        })
    }

    fn delete_queue(&mut self, queue: &QueueRecord, total: Option<u64>) {
        let (after, tally) = (self.remove(queue), self.tally(queue));
        let known = tally.take_all();
        tally.shown.would_drop = total.unwrap_or(known.messages);
        let all = Volume { messages: tally.shown.would_drop, ..known };
        self.send(queue, all, alternate_route(queue), &self.routing(&after));
    }

    /// Ends the bridge that consumes from this queue. Returns the messages that are lost with its buffer, or `None` if
    /// they cannot be counted. The queue has them even while the bridge is paused or disconnected.
    fn end_bridge(&mut self, source: &str, state: State, deletes_buffer: bool) -> Option<u64> {
        let Some(queue) = self.before.topology().queue(source).cloned() else { return Some(0) };
        let Tally { shown, is_stale, .. } = self.tally(&queue);
        if shown.would_delete {
            return Some(0);
        }
        if deletes_buffer {
            let buffered = (!*is_stale).then_some(shown.messages);
            self.remove(&queue);
            return buffered;
        }
        let may_consume = !matches!(state, State::Paused | State::Finished);
        if queue.settings().auto_delete && may_consume && (shown.consumers <= 1 || *is_stale) {
            shown.uncounted |= *is_stale;
            shown.notes.insert(LAST_CONSUMER.into());
            self.delete_queue(&queue, None);
        }
        Some(0)
    }

    /// Removes a queue from the topology without counting its messages, and returns the new topology.
    fn remove(&mut self, queue: &QueueRecord) -> Arc<Topology> {
        let next = Arc::new(without_queue(self.after.as_deref().unwrap_or(self.before.topology()), queue));
        // An auto-delete exchange is deleted with its last binding, and may have delayed messages.
        self.remove_routes(&next);
        next
    }

    fn delete_all(&mut self) {
        for queue in Arc::clone(&self.before).topology().queues() {
            self.lose_all(queue);
        }
    }

    fn lose_all(&mut self, queue: &QueueRecord) {
        let tally = self.tally(queue);
        tally.shown.would_lose += tally.take_all().messages;
        tally.shown.uncounted = tally.is_stale;
    }

    /// Continues with a topology in which the remaining queues have the same settings.
    fn remove_routes(&mut self, next: &Arc<Topology>) {
        let (before, last) = (Arc::clone(&self.before), self.after.replace(Arc::clone(next)));
        for queue in last.as_deref().unwrap_or(before.topology()).lost_holding_queues(next) {
            self.lose_all(queue);
        }
    }

    /// Applies the limits that these queues have in the next topology.
    fn advance<'t>(&mut self, next: &'t Arc<Topology>, queues: impl Iterator<Item = &'t Arc<QueueRecord>>) {
        let (before, last) = (Arc::clone(&self.before), self.after.replace(Arc::clone(next)));
        let last = last.as_deref().unwrap_or(before.topology());
        let (routing, mut departures, mut upstream) = (self.routing(next), Vec::new(), None);
        for queue in queues.filter(|queue| last.has_other_limits(queue)) {
            let Some(old) = last.queue(queue.name()) else { continue };
            let upstream = upstream.get_or_insert_with(|| self.count_upstream(next, &routing));
            self.tally(queue).upstream.get_or_insert(upstream.get(queue.name()).copied().unwrap_or_default());
            departures.push((queue, self.tally(queue).enforce(old.effective_limits(), queue)));
        }
        // The room in a target is known only when its own new limits are applied.
        for (queue, (leaving, route)) in departures {
            self.send(queue, leaving, route, &routing);
        }
    }

    /// Counts the messages of each delayed exchange for every queue that they may reach.
    fn count_upstream(&mut self, topology: &Topology, routing: &Routing<'_>) -> BTreeMap<Arc<str>, Upstream> {
        let mut counts = BTreeMap::<_, Upstream>::new();
        if self.is_partial {
            return counts;
        }
        for holder in topology.queues() {
            let Some(exchange) = holder.settings().delayed_exchange() else { continue };
            let tally = self.tally(holder);
            for target in &*routing.targets((exchange, None)) {
                let count = counts.entry(Arc::clone(target.name())).or_default();
                count.messages += tally.waiting();
                count.is_stale |= tally.is_stale;
            }
        }
        counts
    }

    /// Counts messages that leave a queue as dead-lettered or as lost.
    fn send(
        &mut self,
        source: &QueueRecord,
        leaving: Volume,
        route: Option<Route<'_>>,
        routing: &Routing<'_>,
    ) {
        if leaving.messages == 0 {
            return;
        }
        let reach = route.map_or(Reach::Nothing, |route| routing.follow_strictly(source.id(), route));
        let least_kept = route.map_or(0, |route| self.distribute(source, leaving, route, routing));
        let kept = if reach == Reach::All { least_kept } else { 0 };
        let shown = &mut self.tally(source).shown;
        shown.would_dead_letter += kept;
        shown.would_lose += leaving.messages - kept;
        if route.is_some() && kept < leaving.messages {
            shown.notes.insert(Cow::Borrowed(match reach {
                Reach::Nothing => NO_ROUTE,
                Reach::Unknown => UNKNOWN_ROUTE,
                Reach::All => NO_ROOM,
            }));
        }
    }

    /// Adds dead letters to every queue that they may reach. Returns how many of them each of these queues keeps.
    fn distribute(
        &mut self,
        source: &QueueRecord,
        leaving: Volume,
        route: Route<'_>,
        routing: &Routing<'_>,
    ) -> u64 {
        let mut outcomes = Vec::new();
        for &target in &*routing.targets(route) {
            let fitting = if target.id() == source.id() { 0 } else { self.receive(target, leaving) };
            outcomes.push((
                if routing.may_be_cycle(source.id(), target) { 0 } else { fitting },
                fitting,
                target,
            ));
        }
        outcomes.sort_by_key(|(kept, ..)| *kept);
        // The source's count covers what the worst target drops. The other ones can drop their own messages as well.
        for (_, fitting, target) in outcomes.iter().skip(1).filter(|(.., it)| it.id() != source.id()) {
            self.tally(target).displace(target.effective_limits(), leaving.messages - fitting);
        }
        outcomes.first().map_or(0, |(kept, ..)| *kept)
    }

    /// Adds dead letters to their target. Returns how many of them it keeps without dropping anything.
    fn receive(&mut self, target: &QueueRecord, mut arriving: Volume) -> u64 {
        let retention = Limits { max_bytes: target.effective_limits().kept_bytes(), ..Limits::default() };
        let (mut limits, tally) = (target.effective_limits(), self.tally(target));
        if target.settings().kind == QueueKind::Stream {
            limits = &retention;
            arriving.bytes += arriving.messages * ASSUMED_HEAD_BYTES;
        }
        let used = tally.counted(target);
        let is_limited = limits.max_messages.or(limits.max_bytes).is_some();
        let lacks_bytes = limits.max_bytes.is_some_and(|limit| used.bytes + arriving.bytes > limit);
        let kept =
            limits.max_messages.unwrap_or(u64::MAX).saturating_sub(used.messages).min(arriving.messages);
        match limits.overflow.unwrap_or_default() {
            Overflow::SelfDestruct if lacks_bytes || kept < arriving.messages => {
                tally.shown.would_lose += tally.take_all().messages;
            }
            // One large dead letter can push out all the messages of its target.
            Overflow::DropHead | Overflow::DropLowest if lacks_bytes => {
                tally.shown.would_lose += std::mem::take(&mut tally.ready.messages);
                tally.shown.notes.insert(SIZES.into());
            }
            _ => {}
        }
        if lacks_bytes || tally.shown.would_delete || is_selective(target) || (is_limited && tally.is_stale) {
            return 0;
        }
        tally.ready += Volume { messages: kept, ..arriving };
        kept
    }

    /// Counts the messages that wait in delayed exchanges, retry queues and buffers as lost, if they may find no queue in the last topology.
    fn count_stranded(&mut self, after: &Topology) {
        let before = Arc::clone(&self.before);
        let (old_routes, new_routes) = (self.routing(before.topology()), self.routing(after));
        let buffers = std::mem::take(&mut self.cut_buffers);
        let mut known: BTreeSet<_> = buffers.iter().map(String::as_str).collect();
        for queue in before.topology().queues() {
            if self.loses_capacity(queue, after, [&old_routes, &new_routes]) {
                known.insert(queue.name());
            }
        }
        let names = stranded::find((&before, &old_routes), (after, &new_routes), known);
        for queue in names.into_iter().filter_map(|name| before.topology().queue(name)) {
            let (tally, is_holding) = (self.tally(queue), queue.settings().delayed_exchange().is_some());
            let (in_flight, note) = if is_holding {
                (tally.leaving, STRANDED)
            } else if buffers.contains(&**queue.name()) {
                (tally.unacknowledged.messages, COPIES_STRANDED)
            } else {
                (0, ROUTE_LOST)
            };
            let waiting = std::mem::take(&mut tally.ready).messages + tally.delayed + in_flight;
            if waiting > 0 || tally.is_stale {
                tally.shown.would_lose += waiting;
                tally.shown.uncounted |= tally.is_stale;
                tally.shown.notes.insert(note.into());
            }
        }
    }

    /// Whether this is the holding queue of a delayed exchange that keeps a path only to queues that are too short.
    fn loses_capacity(&mut self, holder: &QueueRecord, after: &Topology, routes: [&Routing<'_>; 2]) -> bool {
        let Some(exchange) = holder.settings().delayed_exchange() else { return false };
        let [old_targets, targets] = routes.map(|it| it.targets((exchange, None)));
        if targets.len() >= old_targets.len() {
            return false;
        }
        let waiting = self.tally(holder).waiting();
        let (mut old, mut new) = (Topology::clone(self.before.topology()), after.clone());
        for target in &*targets {
            if self.tally(target).would_overflow(target.effective_limits(), waiting) {
                (old, new) = (without_queue(&old, target), without_queue(&new, target));
            }
        }
        self.routing(&old).loses_path(&self.routing(&new), holder.id(), exchange)
    }

    /// The exchanges that lose their alternate exchange, if the caller may know them.
    fn lost_alternates<'a>(&'a self, after: &'a Topology) -> impl Iterator<Item = &'a Arc<str>> {
        let before = self.before.topology();
        let names = before.exchanges().map(|it| it.name()).filter(|_| self.reached_from.is_none());
        names.filter(|name| {
            has_alternate(before, name) == Some(true) && has_alternate(after, name) == Some(false)
        })
    }

    /// Notes the lasting differences between the first and the last topology.
    fn compare(&mut self, after: &Topology, policy: Option<(PolicyKind, &str)>, precedence: &mut Precedence) {
        let before = Arc::clone(&self.before);
        let (old_routes, new_routes) = (self.routing(before.topology()), self.routing(after));
        let kind = policy.map_or(PolicyKind::Regular, |(kind, _)| kind);
        if let Some(policy) = policy.filter(|_| self.reached_from.is_none()) {
            precedence.set_written(after, policy);
        }
        if self.reached_from.is_none() && !self.is_partial {
            precedence.observe_policies(before.topology(), after);
        }
        let examined: Vec<_> = if self.is_partial {
            self.queues.keys().filter_map(|name| before.topology().queue(name)).collect()
        } else {
            before.topology().queues().collect()
        };
        for old in examined {
            let Some(new) = after.queue(old.name()) else { continue };
            let loses_route = new_routes.follow(new.id(), new.dead_letter_route())
                < old_routes.follow(old.id(), old.dead_letter_route());
            let policies = [policy_of(old, kind), policy_of(new, kind)];
            let has_policy = policy.is_some_and(|(_, name)| policies.contains(&Some(name)));
            let is_own = self.reached_from.is_none();
            let notes = if is_own { precedence.observe(after, [old, new], loses_route) } else { Vec::new() };
            let (old_limits, new_limits) = (old.effective_limits(), new.effective_limits());
            if !loses_route && !has_policy && notes.is_empty() && old_limits == new_limits {
                continue;
            }
            let tally = self.tally(old);
            tally.count_expiring(old_limits, new_limits);
            let shown = &mut tally.shown;
            [shown.policy_before, shown.policy_after] = policies.map(|name| name.map(str::to_owned));
            shown.notes.extend(notes.into_iter().map(Cow::Owned));
            shown.changes = changed_settings(old_limits, new_limits);
            shown.loses_dead_lettering = loses_route;
            shown.notes.extend(loses_route.then_some(ROUTE_LOST.into()));
        }
    }
}

fn changed_settings(old: &Limits, new: &Limits) -> Vec<SettingChange> {
    let [mut old, mut new] = [old, new].map(|limits| BTreeMap::<_, Value>::from_iter(keys(limits)));
    let names: BTreeSet<&'static str> = old.keys().chain(new.keys()).copied().collect();
    let change = |name: &'static str| SettingChange {
        name: name.into(),
        before: old.remove(name).unwrap_or_default(),
        after: new.remove(name).unwrap_or_default(),
    };
    names.into_iter().map(change).filter(|it| it.before != it.after).collect()
}

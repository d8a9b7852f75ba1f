//! Predicts what commands do to the messages that are in the queues now.
//!
//! The engine's [`Trial`] executes each command on a copy of the topology, and the forecast applies the resulting limits
//! to the statistics of the queues. It does so after every command, because a policy of an import drops messages even if
//! a later policy takes its place. Where the result depends on the individual messages, it assumes the worst case.

use super::report::{is_at_risk, summarise};
use super::routing::{Reach, Route, Routing, is_selective};
use super::{bridges, stranded};
use crate::AppState;
use crate::answers::Fault;
use crate::diagnostics::settings::keys;
use fairlead_api::preview::{Preview, PreviewedBridge, PreviewedQueue, SettingChange};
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

const UNUSED: &str = "It has no consumers, so `expires` deletes it with its messages, possibly at once.";
const SIZES: &str = "The number depends on the sizes of the messages, so all ready messages are counted.";
const AGES: &str = "The number depends on the ages of the messages, so all of them are counted.";
const WHEN_DUE: &str = "The count includes what may not fit when its delayed messages are due.";
const NO_ROUTE: &str = "Its dead letters reach no other queue.";
const UNKNOWN_ROUTE: &str =
    "Its dead letters are kept only if their own routing keys or headers match a binding.";
const NO_ROOM: &str = "A queue that receives its dead letters may not keep them all.";
const DISPLACED: &str = "The dead letters of another queue may push its messages out.";
const ROUTE_LOST: &str = "It loses its dead-letter route, so rejected and expired messages will be lost.";
const STRANDED: &str =
    "Its exchange loses a route, so its delayed messages may reach no queue when they are due.";
const UNCOUNTED: &str = "Its node has not supplied a count, so it may have more messages.";
/// A stream's limit also counts the properties of a message, whose size a queue does not report.
const ASSUMED_HEAD_BYTES: u64 = 4096;

/// The effects of the commands so far.
pub(crate) struct Forecast {
    state: AppState,
    /// The other nodes whose statistics are current.
    current_nodes: Arc<[Arc<str>]>,
    hosts: BTreeMap<String, Host>,
    bridges: Vec<Observed>,
    ended_bridges: Vec<PreviewedBridge>,
}

/// The forecast for one virtual host.
struct Host {
    state: AppState,
    current_nodes: Arc<[Arc<str>]>,
    before: Arc<QueueIndex>,
    /// The topology after the commands so far, if there were any.
    after: Option<Arc<Topology>>,
    queues: BTreeMap<Arc<str>, Tally>,
}

/// What is left in a queue, and what has become of its other messages.
#[derive(Default)]
struct Tally {
    ready: Volume,
    unacknowledged: Volume,
    delayed: u64,
    /// The dead letters that wait for a target.
    leaving: u64,
    /// The age of a stream's oldest message in milliseconds, and 0 for an empty stream.
    oldest_age: Option<u64>,
    is_stale: bool,
    shown: PreviewedQueue,
}

fn is_lower(new: Option<u64>, old: Option<u64>) -> bool {
    new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX)
}

fn max_age(limits: &Limits) -> Option<u64> {
    limits.retention.as_ref()?.max_age
}

impl Forecast {
    /// Fetches the statistics of all nodes.
    pub(crate) async fn new(state: &AppState) -> Forecast {
        let current_nodes = state.broker.figures_caught_up().await.into();
        let bridges = state.options.bridges.observe().await;
        Forecast {
            state: state.clone(),
            current_nodes,
            hosts: BTreeMap::new(),
            bridges,
            ended_bridges: Vec::new(),
        }
    }

    /// Makes a forecast on a thread that may block, because it examines every queue.
    pub(crate) async fn run<T: Send + 'static>(
        state: &AppState,
        work: impl FnOnce(Forecast) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let forecast = Forecast::new(state).await;
        tokio::task::spawn_blocking(move || work(forecast)).await.map_err(|_| Fault::Ending)?
    }

    /// `None` if the virtual host does not exist yet.
    fn host(&mut self, vhost: &str) -> Option<&mut Host> {
        if !self.hosts.contains_key(vhost) {
            let (state, current_nodes) = (self.state.clone(), Arc::clone(&self.current_nodes));
            let before = state.source.queue_index(vhost)?;
            self.hosts.insert(
                vhost.to_owned(),
                Host { state, current_nodes, before, after: None, queues: BTreeMap::new() },
            );
        }
        self.hosts.get_mut(vhost)
    }

    /// Tries a single command, and adds its effects.
    pub(crate) fn try_out(&mut self, command: &Command) -> Result<Trial, Fault> {
        let mut trial = self.state.administration.trial();
        trial.try_out(command)?;
        self.observe(command, &trial);
        Ok(trial)
    }

    /// Adds the effects of the command that `trial` has just executed.
    pub(crate) fn observe(&mut self, command: &Command, trial: &Trial) {
        match command {
            Command::DeleteVirtualHost { name } => {
                self.host(name).into_iter().for_each(Host::delete_all);
                self.ended_bridges.extend(bridges::ended(&self.state, &self.bridges, name, None));
            }
            Command::PutPolicy { vhost, .. }
            | Command::PutOperatorPolicy { vhost, .. }
            | Command::DeletePolicy { vhost, .. }
            | Command::DeleteOperatorPolicy { vhost, .. }
            | Command::UpdateQueue { vhost, .. }
            | Command::Unbind { vhost, .. }
            | Command::DeleteExchange { vhost, .. } => {
                if let Some((host, after)) = self.host(vhost).zip(trial.topology(vhost)) {
                    host.advance(after);
                }
            }
            // The other commands of an import remove nothing, and its declarations precede its policies.
            _ => {}
        }
    }

    /// Adds the deletion of a queue. `total` is the number of its messages, if its node has counted them.
    pub(super) fn delete_queue(&mut self, vhost: &str, queue: &QueueRecord, total: Option<u64>) {
        let Some(host) = self.host(vhost) else { return };
        let command = TopologyCommand::DeleteQueue { id: queue.id(), name: Arc::clone(queue.name()) };
        let (after, tally) = (Arc::new(host.before.topology().apply(&command)), host.tally(queue));
        let known = tally.take_all();
        tally.shown.would_drop = total.unwrap_or(known.messages);
        tally.shown.uncounted = total.is_none();
        let all = Volume { messages: tally.shown.would_drop, ..known };
        host.send(queue, all, alternate_route(queue), &host.routing(&after));
        // An auto-delete exchange goes with its last binding.
        Arc::clone(&host.before)
            .topology()
            .lost_holding_queues(&after)
            .for_each(|queue| host.lose_all(queue));
        host.after = Some(after);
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
    pub(crate) fn finish(self, request: &[&[u8]], policy: Option<(PolicyKind, &str)>) -> Preview {
        let (mut queues, mut exchanges, mut ended) = (Vec::new(), Vec::new(), self.ended_bridges);
        for mut host in self.hosts.into_values() {
            if let Some(after) = host.after.take() {
                host.count_stranded(&after);
                host.compare(&after, policy);
                ended.extend(bridges::ended(&self.state, &self.bridges, host.before.vhost(), Some(&after)));
                let had = host
                    .before
                    .topology()
                    .exchanges()
                    .map(|it| it.name())
                    .filter(|name| has_alternate(host.before.topology(), name) == Some(true));
                exchanges.extend(had.filter(|name| has_alternate(&after, name) == Some(false)).cloned());
            }
            for Tally { mut shown, .. } in host.queues.into_values() {
                shown.notes.extend(shown.uncounted.then_some(UNCOUNTED.into()));
                let has_policy = shown.policy_before.is_some() || shown.policy_after.is_some();
                if has_policy || is_at_risk(&shown) || !shown.changes.is_empty() {
                    queues.push(shown);
                }
            }
        }
        summarise(request, queues, exchanges, ended)
    }
}

/// Whether an exchange has an alternate exchange that exists. `None` if it does not exist itself.
fn has_alternate(topology: &Topology, exchange: &str) -> Option<bool> {
    Some(topology.exchange(exchange)?.alternate().is_some_and(|name| topology.exchange(name).is_some()))
}

/// The route that the messages of a deleted queue take.
fn alternate_route(queue: &QueueRecord) -> Option<Route<'_>> {
    Some((queue.settings().alternate.as_deref()?, None))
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

    /// Applies the limits of the next topology.
    fn advance(&mut self, next: Arc<Topology>) {
        let (before, last) = (Arc::clone(&self.before), self.after.replace(Arc::clone(&next)));
        let last = last.as_deref().unwrap_or(before.topology());
        for queue in last.lost_holding_queues(&next) {
            self.lose_all(queue);
        }
        let mut departures = Vec::new();
        for queue in last.changed_limits(&next) {
            let Some(old) = last.queue(queue.name()) else { continue };
            departures.push((queue, self.tally(queue).enforce(old.effective_limits(), queue)));
        }
        // The room in a target is known only when its own new limits are applied.
        let routing = self.routing(&next);
        for (queue, (leaving, route)) in departures {
            self.send(queue, leaving, route, &routing);
        }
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

    /// Counts the messages that wait in delayed exchanges and retry queues as lost, if they may find no queue in the last topology.
    fn count_stranded(&mut self, after: &Topology) {
        let before = Arc::clone(&self.before);
        let (old_routes, new_routes) = (self.routing(before.topology()), self.routing(after));
        let names = stranded::find((&before, &old_routes), (after, &new_routes));
        for queue in names.into_iter().filter_map(|name| before.topology().queue(name)) {
            let (tally, is_holding) = (self.tally(queue), queue.settings().delayed_exchange().is_some());
            let due = if is_holding { tally.leaving } else { 0 };
            let waiting = std::mem::take(&mut tally.ready).messages + tally.delayed + due;
            if waiting > 0 || tally.is_stale {
                tally.shown.would_lose += waiting;
                tally.shown.uncounted |= tally.is_stale;
                tally.shown.notes.insert(if is_holding { STRANDED } else { ROUTE_LOST }.into());
            }
        }
    }

    /// Notes the lasting differences between the first and the last topology.
    fn compare(&mut self, after: &Topology, policy: Option<(PolicyKind, &str)>) {
        let before = Arc::clone(&self.before);
        let (old_routes, new_routes) = (self.routing(before.topology()), self.routing(after));
        let policy_of = match policy {
            Some((PolicyKind::Operator, _)) => QueueRecord::operator_policy,
            _ => QueueRecord::policy,
        };
        for old in before.topology().queues() {
            let Some(new) = after.queue(old.name()) else { continue };
            let loses_route = new_routes.follow(new.id(), new.dead_letter_route())
                < old_routes.follow(old.id(), old.dead_letter_route());
            let has_policy =
                policy.is_some_and(|(_, name)| [policy_of(old), policy_of(new)].contains(&Some(name)));
            let (old_limits, new_limits) = (old.effective_limits(), new.effective_limits());
            if !loses_route && !has_policy && old_limits == new_limits {
                continue;
            }
            let Tally { ready, delayed, shown, .. } = self.tally(old);
            shown.policy_before = policy_of(old).map(str::to_owned);
            shown.policy_after = policy_of(new).map(str::to_owned);
            shown.changes = changed_settings(old_limits, new_limits);
            shown.loses_dead_lettering = loses_route;
            shown.notes.extend(loses_route.then_some(ROUTE_LOST.into()));
            if is_lower(new_limits.message_ttl, old_limits.message_ttl)
                || is_lower(max_age(new_limits), max_age(old_limits))
            {
                shown.would_expire = ready.messages + *delayed;
            }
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

/// Queues do not report the size of delayed messages and waiting dead letters, so these count as a terabyte.
fn of_unknown_size(messages: u64) -> Volume {
    Volume { messages, bytes: if messages == 0 { 0 } else { 1 << 40 } }
}

impl Tally {
    /// What counts against the limits of a queue that refuses messages or deletes itself.
    fn counted(&self, queue: &QueueRecord) -> Volume {
        let counts_held = queue.settings().extensions.as_ref().is_some_and(|it| it.limits_count_held);
        let held = if counts_held { self.unacknowledged } else { Volume::default() };
        self.ready + held + Volume { messages: self.leaving, bytes: 0 }
    }

    /// Counts the queue's own messages that this many surplus dead letters push out, but none of them twice.
    fn displace(&mut self, limits: &Limits, surplus: u64) {
        let drops = matches!(limits.overflow.unwrap_or_default(), Overflow::DropHead | Overflow::DropLowest);
        let shown = &mut self.shown;
        let displaced =
            shown.messages.saturating_sub(shown.would_lose + shown.would_dead_letter).min(surplus);
        if drops && limits.max_messages.is_some() && displaced > 0 {
            shown.would_lose += displaced;
            shown.notes.insert(DISPLACED.into());
        }
    }

    /// Deletes the queue, and returns its messages.
    fn take_all(&mut self) -> Volume {
        let mut all = std::mem::take(&mut self.ready) + std::mem::take(&mut self.unacknowledged);
        all += of_unknown_size(std::mem::take(&mut self.delayed) + std::mem::take(&mut self.leaving));
        self.shown.would_delete = true;
        self.shown.would_drop += all.messages;
        all
    }

    /// Applies the new limits of a queue. Returns the most that leaves it, and the route that this takes.
    fn enforce<'q>(&mut self, old: &Limits, queue: &'q QueueRecord) -> (Volume, Option<Route<'q>>) {
        if queue.settings().kind == QueueKind::Stream {
            return (self.retain(old, queue.effective_limits()), None);
        }
        let (new, counted) = (queue.effective_limits(), self.counted(queue));
        let overflow = new.overflow.unwrap_or_default();
        let bounds = |it: &Limits| {
            let drops = !matches!(it.overflow, Some(Overflow::Reject | Overflow::RejectDeadLetter));
            [it.max_messages.filter(|_| drops), it.max_bytes.filter(|_| drops), it.message_ttl, it.expires]
        };
        self.shown.uncounted |=
            self.is_stale && bounds(new).into_iter().zip(bounds(old)).any(|(new, old)| is_lower(new, old));
        let is_unused = is_lower(new.expires, old.expires) && self.shown.consumers == 0;
        let is_over = is_lower(new.max_messages, Some(counted.messages))
            || is_lower(new.max_bytes, Some(counted.bytes));
        if is_unused || (is_over && overflow == Overflow::SelfDestruct) {
            self.shown.notes.extend(is_unused.then_some(UNUSED.into()));
            return (self.take_all(), alternate_route(queue));
        }
        // Dead letters that have found no target so far are dropped when the queue stops keeping them.
        let keeps =
            |it: &Limits| it.dead_letters_at_least_once == Some(true) && it.dead_letter_exchange.is_some();
        if keeps(old) && !keeps(new) {
            self.shown.uncounted |= self.is_stale;
            self.shown.would_drop += self.leaving;
            self.shown.would_lose += std::mem::take(&mut self.leaving);
        }
        if new.message_ttl == Some(0) {
            if old.message_ttl != Some(0) {
                self.ready += of_unknown_size(std::mem::take(&mut self.delayed));
            }
            self.shown.would_drop += self.ready.messages;
            // Expired messages do not go to the alternate exchange.
            return (
                std::mem::take(&mut self.ready),
                queue.dead_letter_route().filter(|_| new.dead_letter_exchange.is_some()),
            );
        }
        let drops = matches!(overflow, Overflow::DropHead | Overflow::DropLowest);
        let mut excess = if drops { self.take_excess(new) } else { Volume::default() };
        let [old_messages, old_bytes, ..] = bounds(old);
        if drops && is_lower(new.max_bytes, old_bytes) {
            excess += self.take_excess_when_due(0);
        } else if drops && is_lower(new.max_messages, old_messages) {
            excess += self.take_excess_when_due(new.max_messages.unwrap_or(u64::MAX));
        }
        (excess, queue.dead_letter_route())
    }

    /// Applies the new retention of a stream. Returns the most that it removes at once.
    fn retain(&mut self, old: &Limits, new: &Limits) -> Volume {
        let (is_smaller, is_shorter) =
            (is_lower(new.kept_bytes(), old.kept_bytes()), is_lower(max_age(new), max_age(old)));
        self.shown.uncounted |= self.is_stale && (is_smaller || is_shorter);
        if is_shorter && is_lower(max_age(new), self.oldest_age) {
            self.shown.notes.insert(AGES.into());
            self.shown.would_drop += self.ready.messages;
            return std::mem::take(&mut self.ready);
        }
        self.take_excess(&Limits { max_bytes: new.kept_bytes().filter(|_| is_smaller), ..Limits::default() })
    }

    /// Takes the messages that leave when the delayed ones are due, if only `room` messages are certain to fit.
    fn take_excess_when_due(&mut self, room: u64) -> Volume {
        let excess = (self.ready.messages + self.delayed).saturating_sub(room);
        if self.delayed == 0 || excess == 0 {
            return Volume::default();
        }
        self.shown.notes.insert(WHEN_DUE.into());
        self.ready.messages -= excess.saturating_sub(self.delayed);
        self.delayed = self.delayed.saturating_sub(excess);
        of_unknown_size(excess)
    }

    fn take_excess(&mut self, limits: &Limits) -> Volume {
        let Volume { messages, bytes } = self.ready;
        let fitting = |limit: u64| (u128::from(limit) * u128::from(messages) / u128::from(bytes)) as u64;
        let by_bytes = limits.max_bytes.filter(|limit| *limit < bytes).map(fitting);
        let staying = limits.max_messages.into_iter().chain(by_bytes).fold(messages, u64::min);
        self.shown.would_drop += messages - staying;
        self.shown.notes.extend(by_bytes.map(|_| SIZES.into()));
        // The bytes may be in any of the messages, so they count as both staying and leaving.
        self.ready.messages = if by_bytes.is_some() { 0 } else { staying };
        Volume { messages: messages - self.ready.messages, bytes }
    }
}

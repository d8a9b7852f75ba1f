//! Applies commands to a topology. This always succeeds and is deterministic, whatever the state.
//!
//! After a change, [`Topology::renew_version`] gives a new version to each exchange whose routing results may
//! have changed: the changed exchange, and all exchanges that lead to it by bindings or as their alternate.

use super::policy::{self, PolicyKind};
use super::record::PolicyNames;
use super::{
    BindingRecord, Bindings, ExchangeRecord, Policy, QueueRecord, Topology, TopologyCommand, canonical,
};
use crate::ids::QueueId;
use crate::router::{BINDINGS_PER_WEIGHT, Router, Target, nodes, weight};
use crate::settings::{Binding, Destination, ExchangeKind, ExchangeSettings, Limits, QueueSettings};
use std::sync::Arc;

impl Topology {
    /// The snapshot after one command. This snapshot does not change.
    #[must_use]
    pub fn apply(&self, command: &TopologyCommand) -> Topology {
        self.apply_all(std::slice::from_ref(command))
    }

    /// The snapshot after several commands.
    #[must_use]
    pub fn apply_all(&self, commands: &[TopologyCommand]) -> Topology {
        let mut next = self.clone();
        commands.iter().for_each(|command| next.apply_one(command));
        next
    }

    /// The snapshot in which a queue has another id, and keeps its settings and bindings.
    #[must_use]
    pub fn with_queue_id(&self, name: &str, id: QueueId) -> Topology {
        let mut next = self.clone();
        let Some(queue) = self.queues.get(name) else { return next };
        next.version += 1;
        next.queues.insert_mut(Arc::clone(&queue.name), Arc::new(QueueRecord { id, ..(**queue).clone() }));
        for binding in self.bindings_to(&Target::Queue(queue.id)) {
            // An auto-delete exchange stays, because it gets its binding back.
            next.remove_binding(binding, &mut Vec::new());
            next.bind(&binding.to_binding());
        }
        next
    }

    /// Applies a command to this snapshot. It copies only what another snapshot shares.
    pub fn apply_one(&mut self, command: &TopologyCommand) {
        self.version += 1;
        match command {
            TopologyCommand::DeclareExchange { name, settings } => self.declare_exchange(name, settings),
            TopologyCommand::DeleteExchange { name } => {
                let mut emptied = Vec::new();
                self.delete_exchange(name, &mut emptied);
                self.delete_emptied(emptied);
            }
            TopologyCommand::DeclareQueue { id, name, settings } => self.declare_queue(*id, name, settings),
            TopologyCommand::DeleteQueue { id, name } => self.delete_queue(*id, name),
            TopologyCommand::PauseQueue { id, name, is_paused } => self.change_queue(*id, name, |settings| {
                QueueSettings { is_paused: *is_paused, ..settings.clone() }
            }),
            TopologyCommand::UpdateQueue { id, name, update } => {
                self.change_queue(*id, name, |it| update.applied_to(it))
            }
            TopologyCommand::Bind(binding) => self.bind(binding),
            TopologyCommand::Unbind(binding) => self.unbind(binding),
            TopologyCommand::SetPolicies(policies) => self.set_policies(policies.iter().cloned()),
            TopologyCommand::PutPolicy(policy) => {
                let before = Arc::clone(&self.policies);
                self.set_policies(before.iter().chain([policy]).cloned());
            }
            TopologyCommand::DeletePolicy { name } => {
                let before = Arc::clone(&self.policies);
                self.set_policies(
                    before.iter().filter(|policy| !policy.is(PolicyKind::Regular, name)).cloned(),
                );
            }
        }
    }

    fn declare_exchange(&mut self, name: &Arc<str>, settings: &Arc<ExchangeSettings>) {
        if self.exchanges.contains_key(name) {
            return;
        }
        let (policy, alternate) = self.exchange_policy(name, settings);
        if let Some(alternate) = &alternate {
            self.alternates.insert_mut((Arc::clone(alternate), Arc::clone(name)));
        }
        let record = ExchangeRecord {
            name: Arc::clone(name),
            router: Router::new(settings),
            settings: Arc::clone(settings),
            system: false,
            policy,
            alternate,
            version: 0,
            bindings: Bindings::new_sync(),
            observers: None,
        };
        self.exchanges.insert_mut(Arc::clone(name), Arc::new(record));
        self.renew_version(name);
    }

    /// Delete an exchange. Auto-delete exchanges that lose their last binding by this are added to `emptied`.
    fn delete_exchange(&mut self, name: &Arc<str>, emptied: &mut Vec<Arc<str>>) {
        if self.exchanges.get(name).is_none_or(|exchange| exchange.system) {
            return;
        }
        self.renew_version(name);
        let target = Target::Exchange(Arc::clone(name));
        for binding in self.bindings_to(&target).into_iter().cloned().collect::<Vec<_>>() {
            self.remove_binding(&binding, emptied);
        }
        let Some(exchange) = self.exchanges.get(name).cloned() else { return };
        for binding in exchange.bindings() {
            self.uncount(&exchange, binding);
        }
        if let Some(alternate) = &exchange.alternate {
            self.alternates.remove_mut(&(Arc::clone(alternate), Arc::clone(name)));
        }
        self.exchanges.remove_mut(name);
        if exchange.settings.extensions.is_delayed {
            self.delete_holding_queue(name);
        }
    }

    /// Delete these exchanges if they still exist, and also those that become empty by this.
    fn delete_emptied(&mut self, mut emptied: Vec<Arc<str>>) {
        while let Some(name) = emptied.pop() {
            self.delete_exchange(&name, &mut emptied);
        }
    }

    fn declare_queue(&mut self, id: QueueId, name: &Arc<str>, settings: &Arc<QueueSettings>) {
        if self.queues.contains_key(name) {
            return;
        }
        let (policies, merged) = self.queue_policy(name, settings);
        let record = QueueRecord {
            id,
            name: Arc::clone(name),
            settings: Arc::clone(self.equal_settings_near(name, settings).unwrap_or(settings)),
            policies,
            merged,
        };
        self.queues.insert_mut(Arc::clone(name), Arc::new(record));
    }

    /// The settings of the previous or the next queue by name, if they are equal to `settings`. Large numbers of queues
    /// usually have a common prefix and the same settings, so sharing them saves memory without needing an index.
    fn equal_settings_near(&self, name: &Arc<str>, settings: &QueueSettings) -> Option<&Arc<QueueSettings>> {
        let previous = self.queues.range(..Arc::clone(name)).next_back();
        let next = self.queues.range(Arc::clone(name)..).next();
        previous.into_iter().chain(next).map(|(_, queue)| &queue.settings).find(|it| ***it == *settings)
    }

    fn change_queue(
        &mut self,
        id: QueueId,
        name: &Arc<str>,
        change: impl FnOnce(&QueueSettings) -> QueueSettings,
    ) {
        let Some(queue) = self.queues.get(name).filter(|queue| queue.id == id) else { return };
        let settings = Arc::new(change(&queue.settings));
        let (policies, merged) = self.queue_policy(name, &settings);
        let record = QueueRecord { settings, policies, merged, ..(**queue).clone() };
        self.queues.insert_mut(Arc::clone(name), Arc::new(record));
    }

    fn delete_queue(&mut self, id: QueueId, name: &Arc<str>) {
        if self.queues.get(name).is_none_or(|queue| queue.id != id) {
            return;
        }
        let mut emptied = Vec::new();
        for binding in self.bindings_to(&Target::Queue(id)).into_iter().cloned().collect::<Vec<_>>() {
            self.remove_binding(&binding, &mut emptied);
        }
        self.queues.remove_mut(name);
        self.delete_emptied(emptied);
    }

    fn bind(&mut self, binding: &Binding) {
        let Some((exchange, mut record)) = self.resolve(binding) else { return };
        if exchange.bindings.contains(&record) {
            return;
        }
        let Some(units) = units(exchange, &record.key) else { return };
        let edge = (record.target.clone(), Arc::clone(&record.source));
        exchange.share_arguments(&mut record);
        let record = Arc::new(record);
        self.edit_exchange(&record.source, |exchange| exchange.insert(Arc::clone(&record)));
        let count = self.incoming.get(&edge).copied().unwrap_or(0);
        self.incoming.insert_mut(edge, count + 1);
        self.binding_count += 1;
        self.binding_units += units;
        self.renew_version(&record.source);
    }

    fn unbind(&mut self, binding: &Binding) {
        let Some(record) = self.existing(binding).cloned() else { return };
        let mut emptied = Vec::new();
        self.remove_binding(&record, &mut emptied);
        self.delete_emptied(emptied);
    }

    /// The source of a binding, and the record that the binding has or would have. `None` if the source or
    /// the destination does not exist.
    pub(super) fn resolve(&self, binding: &Binding) -> Option<(&Arc<ExchangeRecord>, BindingRecord)> {
        let source = self.exchanges.get(binding.source.as_str())?;
        let (destination, target) = match &binding.destination {
            Destination::Queue(name) => {
                let queue = self.queues.get(name.as_str())?;
                (&queue.name, Target::Queue(queue.id))
            }
            Destination::Exchange(name) => {
                let exchange = self.exchanges.get(name.as_str())?;
                (&exchange.name, Target::Exchange(Arc::clone(&exchange.name)))
            }
        };
        let record = BindingRecord {
            source: Arc::clone(&source.name),
            destination: Arc::clone(destination),
            target,
            key: binding.key.as_str().into(),
            match_mode: binding.match_mode,
            observes: binding.observes(),
            identity: shared(&canonical::binding_identity(binding.match_mode, &binding.arguments)),
            arguments: shared(&binding.arguments),
        };
        Some((source, record))
    }

    /// The stored record of this binding.
    pub(super) fn existing(&self, binding: &Binding) -> Option<&Arc<BindingRecord>> {
        let (source, record) = self.resolve(binding)?;
        source.bindings.get(&record)
    }

    fn remove_binding(&mut self, binding: &BindingRecord, emptied: &mut Vec<Arc<str>>) {
        let Some(before) = self.exchanges.get(&binding.source).cloned() else { return };
        self.edit_exchange(&binding.source, |exchange| exchange.remove(binding));
        self.uncount(&before, binding);
        self.renew_version(&binding.source);
        if before.settings.auto_delete && !binding.observes && before.route_count() == 1 {
            emptied.push(Arc::clone(&binding.source));
        }
    }

    /// Update the counts and `incoming` after a binding was removed.
    fn uncount(&mut self, exchange: &ExchangeRecord, binding: &BindingRecord) {
        let edge = (binding.target.clone(), Arc::clone(&binding.source));
        match self.incoming.get(&edge).copied() {
            Some(count) if count > 1 => self.incoming.insert_mut(edge, count - 1),
            _ => {
                self.incoming.remove_mut(&edge);
            }
        }
        self.binding_count -= 1;
        self.binding_units -= units(exchange, &binding.key).unwrap_or(0);
    }

    fn edit_exchange(&mut self, name: &Arc<str>, edit: impl FnOnce(&mut ExchangeRecord)) {
        if let Some(exchange) = self.exchanges.get_mut(name) {
            edit(Arc::make_mut(exchange));
        }
    }

    /// Give the current version to an exchange and to all that lead to it.
    fn renew_version(&mut self, name: &Arc<str>) {
        let version = self.version;
        let mut pending = vec![Arc::clone(name)];
        while let Some(name) = pending.pop() {
            if self.exchanges.get(&name).is_some_and(|exchange| exchange.version != version) {
                self.edit_exchange(&name, |exchange| exchange.version = version);
                pending.extend(self.exchanges_with_alternate(&name));
                pending.extend(self.sources_of(&Target::Exchange(name)));
            }
        }
    }

    fn set_policies(&mut self, policies: impl IntoIterator<Item = Policy>) {
        self.policies = policy::in_order(policies);
        for queue in self.queues.values().cloned().collect::<Vec<_>>() {
            let (policies, merged) = self.queue_policy(&queue.name, &queue.settings);
            if (&policies, &merged) != (&queue.policies, &queue.merged) {
                let record = QueueRecord { policies, merged, ..(*queue).clone() };
                self.queues.insert_mut(Arc::clone(&queue.name), Arc::new(record));
            }
        }
        for exchange in self.exchanges.values().cloned().collect::<Vec<_>>() {
            self.set_exchange_policy(&exchange);
        }
    }

    fn set_exchange_policy(&mut self, before: &ExchangeRecord) {
        let name = &before.name;
        let (policy, alternate) = self.exchange_policy(name, &before.settings);
        let rerouted = alternate != before.alternate;
        if rerouted {
            if let Some(old) = &before.alternate {
                self.alternates.remove_mut(&(Arc::clone(old), Arc::clone(name)));
            }
            if let Some(new) = &alternate {
                self.alternates.insert_mut((Arc::clone(new), Arc::clone(name)));
            }
        }
        if rerouted || policy != before.policy {
            self.edit_exchange(name, |exchange| {
                exchange.policy = policy;
                exchange.alternate = alternate;
            });
        }
        if rerouted {
            self.renew_version(name);
        }
    }

    /// Continue at that version. Every exchange gets it, so that no answer from before stays valid.
    pub(super) fn set_version(&mut self, version: u64) {
        self.version = version;
        for exchange in self.exchanges.keys().cloned().collect::<Vec<_>>() {
            self.edit_exchange(&exchange, |exchange| exchange.version = version);
        }
    }

    /// The limits that a queue with this name and these settings has under the present policies.
    #[must_use]
    pub fn limits_for(&self, name: &str, settings: &QueueSettings) -> Arc<Limits> {
        self.queue_policy(name, settings).1.unwrap_or_else(|| Arc::new(settings.limits.clone()))
    }

    /// The policy and the operator policy in force for a queue, and the limits if they are not the declared ones.
    fn queue_policy(
        &self,
        name: &str,
        settings: &QueueSettings,
    ) -> (Option<Box<PolicyNames>>, Option<Arc<Limits>>) {
        let found = [PolicyKind::Regular, PolicyKind::Operator].map(|kind| {
            self.policies
                .iter()
                .find(|policy| policy.kind() == kind && policy.applies_to_queue(name, settings))
        });
        let merged = policy::effective_limits(name, settings, found.map(|it| it.map(|policy| &**policy)));
        let merged = (merged != settings.limits).then(|| Arc::new(merged));
        let [regular, operator] = found.map(|policy| policy.map(|it| it.name.as_str().into()));
        let has_policy = regular.is_some() || operator.is_some();
        (has_policy.then(|| Box::new(PolicyNames { regular, operator })), merged)
    }

    /// The policy and the alternate in force for an exchange. The default exchange has neither.
    fn exchange_policy(
        &self,
        name: &str,
        settings: &ExchangeSettings,
    ) -> (Option<Arc<str>>, Option<Arc<str>>) {
        let declared = settings.alternate.as_deref();
        let applies = |policy: &&Policy| !name.is_empty() && policy.applies_to_exchange(name);
        match self.policies.iter().find(applies) {
            Some(policy) => {
                (Some(policy.name.as_str().into()), declared.or(policy.alternate.as_deref()).map(Arc::from))
            }
            None => (None, declared.map(Arc::from)),
        }
    }
}

/// Copies a slice. An empty one, which most bindings have, needs no allocation.
fn shared<T: Clone>(items: &[T]) -> Arc<[T]> {
    if items.is_empty() { Arc::default() } else { items.into() }
}

/// How much a binding counts for [`super::TopologyBounds::bindings`]. `None` if its key must be a weight and
/// is not.
pub(super) fn units(exchange: &ExchangeRecord, key: &str) -> Option<u64> {
    match exchange.settings.kind {
        ExchangeKind::ConsistentHash => weight(key).map(|weight| u64::from(weight) * BINDINGS_PER_WEIGHT),
        ExchangeKind::Topic => Some(nodes(key).max(1)),
        ExchangeKind::Direct
        | ExchangeKind::Fanout
        | ExchangeKind::Headers
        | ExchangeKind::Random
        | ExchangeKind::ModulusHash
        | ExchangeKind::JmsTopic => Some(1),
    }
}

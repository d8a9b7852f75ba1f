//! Creation and deletion of virtual hosts.
//!
//! Deletion first hides the virtual host, which prevents further declarations in it. A single record marks
//! the virtual host and its contents as deleted. Then its connections are closed, and its branches and queues
//! are removed one by one. If the process exits before that is complete, recovery finds the record and
//! removes the rest.

use super::check::{HOSTS_MOST, Subject};
use super::{Outcome, VirtualHostReport};
use crate::administration::fault::{Fault, Thing};
use crate::administration::reload::DEFAULT_HOST;
use crate::broker::Broker;
use crate::model::administered::{AdministeredChange, HostMetadata};
use crate::runtime::blocking::run_blocking;
use crate::runtime::events::Actor;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::Time;
use fairlead_kernel::session::{CloseReason, Event};
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::topology::Topology;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};

impl Broker {
    pub(super) fn put_virtual_host(
        &self,
        name: &str,
        (description, tags): (Option<String>, Option<Vec<String>>),
        default_queue_type: Option<QueueKind>,
        protected: Option<bool>,
    ) -> Result<Outcome, Fault> {
        let subject = Subject(Thing::VirtualHost, name);
        subject.check_name()?;
        subject.check_description(description.as_deref().unwrap_or_default())?;
        subject.check_tags(tags.as_deref().unwrap_or_default())?;
        let _reloading = self.hosts().lock_changes();
        let mut hosts = (**self.hosts().load()).clone();
        let existing = hosts.get_key_value(name).map(|(name, _)| Arc::clone(name));
        if existing.is_none() && hosts.len() >= HOSTS_MOST {
            return Err(subject.too_many(HOSTS_MOST));
        }
        let is_new = existing.is_none();
        let name = existing.unwrap_or_else(|| name.into());
        let outcome = self.metadata().change_administered(|administered, records| {
            let found = administered.hosts.get(&name);
            let before = found.cloned().unwrap_or_default();
            let note = HostMetadata {
                description: description.unwrap_or_else(|| before.description.clone()),
                tags: tags.unwrap_or_else(|| before.tags.clone()),
                quorum_by_default: default_queue_type
                    .map_or(before.quorum_by_default, |kind| kind == QueueKind::Quorum),
                protected: protected.unwrap_or(before.protected),
            };
            let same = note == before;
            // A virtual host that was only in the configuration file so far is recorded as well.
            if !same || found.is_none() {
                records.push(AdministeredChange::VirtualHost(Arc::clone(&name), note));
            }
            match (is_new, same) {
                (true, _) => Outcome::Made,
                (false, true) => Outcome::Unchanged,
                (false, false) => Outcome::Changed,
            }
        });
        if is_new {
            hosts.insert(Arc::clone(&name), self.hosts().new_host(name));
            self.hosts().publish(Arc::new(hosts));
        }
        Ok(outcome)
    }

    pub(super) fn delete_virtual_host(&self, name: &str, by: Option<&Actor>) -> Result<Outcome, Fault> {
        let _reloading = self.hosts().lock_changes();
        let mut hosts = (**self.hosts().load()).clone();
        let subject = Subject(Thing::VirtualHost, name);
        let host = hosts.remove(name).ok_or_else(|| subject.not_found())?;
        // The default virtual host always exists, whatever the configuration files say.
        if name == DEFAULT_HOST {
            return Err(Fault::Permanent { what: Thing::VirtualHost, name: name.to_owned() });
        }
        if self.settings().virtual_hosts.iter().any(|declared| declared.name == name) {
            return Err(subject.belongs_to_configuration());
        }
        if self.metadata().load().hosts.get(name).is_some_and(|host| host.protected) {
            return Err(Fault::Protected(name.to_owned()));
        }
        {
            // Another change of the topology comes before this, or finds the virtual host deleted.
            let _change = host.change();
            host.mark_gone();
            let next_queue = self.queues().registry().next_id();
            self.metadata().change_administered(|_, records| {
                records.push(AdministeredChange::NoVirtualHost(Arc::clone(host.name()), next_queue))
            });
        }
        self.hosts().publish(Arc::new(hosts));
        let messages = self.end_all_in(&host, by);
        tracing::info!(vhost = name, messages, "virtual host deleted");
        Ok(Outcome::Deleted { messages })
    }

    /// End the connections, branches and queues of a deleted virtual host. Returns how many ready messages go.
    pub(crate) fn end_all_in(&self, host: &Arc<VirtualHost>, by: Option<&Actor>) -> u64 {
        let now = self.clock().now();
        self.close_connections_in(host);
        self.coordinator().end_branches_in(host, now);
        run_blocking(|| self.delete_all_in(host, by, now))
    }

    fn close_connections_in(&self, host: &Arc<VirtualHost>) {
        // A connection that opens the virtual host has said so before this, or finds it deleted; see
        // `Connection::open_host`.
        fence(Ordering::SeqCst);
        let of_host = |entry: &Arc<crate::Entry>| entry.vhost.get().is_some_and(|it| Arc::ptr_eq(it, host));
        for entry in self.connections().all().into_iter().filter(of_host) {
            let reason = CloseReason::Operator(format!("virtual host '{}' was deleted", host.name()));
            entry.outbox.send_urgently(Event::Close { reason });
        }
    }

    /// Delete the queues of a deleted virtual host, whoever uses them, with their messages, and then its
    /// exchanges. Returns how many ready messages go.
    fn delete_all_in(&self, host: &Arc<VirtualHost>, by: Option<&Actor>, now: Time) -> u64 {
        let before = arc_swap::Guard::into_inner(host.topology());
        let mut messages = 0;
        let emptying_queues = self
            .queues()
            .emptying_queues()
            .in_host(host.name())
            .into_iter()
            .map(|emptying_queue| emptying_queue.cell);
        let named = before.queues().filter_map(|record| self.queues().get(record.id()));
        for cell in emptying_queues.chain(named) {
            messages += self.queues().delete_outright(&cell, by.cloned(), now);
        }
        let mut change = host.change();
        change.current = Arc::new(Topology::new(self.settings().topology));
        change.publish();
        let after = Arc::clone(&change.current);
        drop(change);
        self.hosts().emit_exchanges_gone(host, &before, &after);
        messages
    }

    pub(super) fn host_reports(&self) -> Vec<VirtualHostReport> {
        let administered = self.metadata().load();
        let report = |name: &Arc<str>| {
            let HostMetadata { description, tags, quorum_by_default, protected } =
                administered.hosts.get(name).cloned().unwrap_or_default();
            let default_queue_type = if quorum_by_default { QueueKind::Quorum } else { QueueKind::Classic };
            VirtualHostReport { name: Arc::clone(name), description, tags, default_queue_type, protected }
        };
        self.hosts().load().keys().map(report).collect()
    }
}

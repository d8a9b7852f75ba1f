//! Dry-runs commands on a copy of the broker that has no messages and no journal.
//!
//! Commands cannot be undone: for example, a policy may already have dropped messages. A list of commands
//! that must be applied atomically is therefore run on the copy first, by the same code.

use super::Outcome;
use super::check::Subject;
use crate::administration::command::Command;
use crate::administration::fault::{Fault, Thing};
use crate::broker::Broker;
use crate::model::administered::AdministeredChange;
use crate::runtime::clock::Clock;
use crate::topology::virtual_host::VirtualHost;
use fairlead_auth::Secret;
use fairlead_kernel::topology::Topology;
use std::sync::Arc;

impl Broker {
    fn empty_copy(&self) -> Arc<Broker> {
        let administered = (**self.metadata().load()).clone();
        let copy =
            Broker::empty(&self.settings(), *self.readers(), Clock::from_machine(), None, administered, None);
        copy.setting_warnings().mute();
        copy
    }

    /// The changes that a command about virtual hosts, users or policies would make, for a cluster to agree on.
    pub(crate) fn decide_on_copy(
        &self,
        command: Command,
    ) -> Result<(Outcome, Vec<AdministeredChange>), Fault> {
        let (copy, empty) = (self.empty_copy(), Topology::new(self.settings().topology));
        let host = |name: &Arc<str>| {
            (Arc::clone(name), Arc::new(VirtualHost::new(Arc::clone(name), empty.clone(), None)))
        };
        copy.hosts().publish(Arc::new(self.hosts().load().keys().map(host).collect()));
        let (outcome, changes) = copy.metadata().collect_changes(|| copy.carry_out(command, None));
        Ok((outcome?, changes))
    }
}

/// A copy of the broker on which commands are tried in order. It has no queue cells: a declaration only changes the
/// copy's topology, so that trying many queues takes little memory.
#[derive(Debug)]
pub struct Trial(Arc<Broker>);

impl Trial {
    pub(super) fn of(broker: &Broker) -> Trial {
        let copy = broker.empty_copy();
        let hosts = broker.hosts().load();
        let hosts = hosts.iter().map(|(name, host)| {
            (
                Arc::clone(name),
                Arc::new(VirtualHost::new(Arc::clone(name), (**host.topology()).clone(), None)),
            )
        });
        copy.hosts().publish(Arc::new(hosts.collect()));
        copy.queues().registry().continue_at(broker.queues().registry().next_id().0);
        Trial(copy)
    }

    /// The same copy without any queues, exchanges, bindings and policies.
    #[must_use]
    pub fn without_topologies(self) -> Trial {
        let empty = |name: &Arc<str>| {
            Arc::new(VirtualHost::new(Arc::clone(name), Topology::new(self.0.settings().topology), None))
        };
        let hosts = self.0.hosts().load().keys().map(|name| (Arc::clone(name), empty(name))).collect();
        self.0.hosts().publish(Arc::new(hosts));
        self
    }

    /// Carries a command out on the copy. Deletions of queues cannot be tried.
    ///
    /// # Errors
    /// The command would fail after those that were tried before it.
    pub fn try_out(&self, command: Command) -> Result<Outcome, Fault> {
        match command {
            Command::DeclareQueue { vhost, name, settings } => {
                self.0.in_host(&vhost, None)?.try_queue(&name, &settings)
            }
            Command::Bind { vhost, binding } => self.0.in_host(&vhost, None)?.try_binding(&binding),
            // Deriving the keys of a password takes milliseconds, and tells nothing here.
            Command::PutUser { name, secret, tags } => {
                if let Some(Secret::Password(password)) = &secret {
                    Subject(Thing::User, &name).check_password(password)?;
                }
                self.0.user_administration().put_user(&name, None, tags)
            }
            other => self.0.carry_out(other, None),
        }
    }

    /// A virtual host's topology after the commands so far.
    #[must_use]
    pub fn topology(&self, vhost: &str) -> Option<Arc<Topology>> {
        Some(arc_swap::Guard::into_inner(self.0.hosts().host(vhost)?.topology()))
    }
}

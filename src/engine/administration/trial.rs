//! Tries commands on a copy of the broker that has no messages and no journal.
//!
//! Commands cannot be taken back: a policy may have dropped messages by then. So a list that is to be carried out
//! whole or not at all is tried first, by the same code.

use super::{AdministeredChange, Command, Fault, Outcome};
use crate::topology::virtual_host::VirtualHost;
use crate::{Broker, Clock};
use fairlead_kernel::topology::Topology;
use std::sync::Arc;

impl Broker {
    fn empty_copy(&self) -> Arc<Broker> {
        let administered = (**self.administered.load()).clone();
        Broker::empty(&self.settings(), self.readers, Clock::from_machine(), None, administered, None)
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
        copy.hosts.store(Arc::new(self.hosts.load().keys().map(host).collect()));
        *copy.changing_administered.lock() = Some(Vec::new());
        let outcome = copy.carry_out(command, None)?;
        Ok((outcome, copy.changing_administered.lock().take().unwrap_or_default()))
    }

    pub(super) fn try_on_copy(&self, commands: &[Command]) -> Result<(), (usize, Fault)> {
        let copy = self.empty_copy();
        let hosts = self.hosts.load();
        let hosts = hosts.iter().map(|(name, host)| {
            let topology = host.topology();
            let host = Arc::new(VirtualHost::new(Arc::clone(name), (**topology).clone(), None));
            for queue in topology.queues() {
                copy.create_cell(&host, &topology, queue.name(), copy.clock.now());
                copy.queues.continue_at(queue.id().0 + 1);
            }
            (Arc::clone(name), host)
        });
        copy.hosts.store(Arc::new(hosts.collect()));
        commands.iter().enumerate().try_for_each(|(index, command)| {
            copy.carry_out(command.clone(), None).map(drop).map_err(|fault| (index, fault))
        })
    }
}

//! Tries commands on a copy of the broker that has no messages and no journal.
//!
//! Commands cannot be taken back: a policy may have dropped messages by then. So a list that is to be carried out
//! whole or not at all is tried first, by the same code.

use super::{Command, Fault};
use crate::topology::virtual_host::VirtualHost;
use crate::{Broker, Clock};
use std::sync::Arc;

impl Broker {
    pub(super) fn try_on_copy(&self, commands: &[Command]) -> Result<(), (usize, Fault)> {
        let administered = (**self.administered.load()).clone();
        let copy = Broker::empty(&self.settings(), self.readers, Clock::from_machine(), None, administered);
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

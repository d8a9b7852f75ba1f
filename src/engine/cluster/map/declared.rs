//! Proposals that come from the configuration and from administrators.

use super::{Change, Proposal};
use crate::administration::Outcome;
use crate::administration::command::Command;
use crate::administration::fault::Fault;
use crate::broker::Broker;
use crate::cluster::client::mailbox;
use crate::cluster::client::mailbox::Mailbox;
use crate::cluster::{Cluster, PATIENCE};
use crate::runtime::blocking::block_on;
use fairlead_kernel::refusal::Unavailable;
use std::sync::Arc;

/// Most commands of a virtual host in one proposal.
const COMMANDS: usize = 1000;

impl Cluster {
    /// Have the janitor propose what the configuration declares.
    pub(crate) fn declare_soon(&self, broker: &Broker) {
        let last = self.proposals.last();
        *self.declaring.lock() = Some(last);
        broker.runtime().janitor().wake();
    }

    /// Propose what the configuration declares and the map lacks. When that is nothing, the node has joined.
    pub(crate) fn propose_declarations(&self, broker: &Broker) {
        let Some(after) = *self.declaring.lock() else { return };
        if !self.is_following() || self.proposals.is_pending(after) {
            return;
        }
        let map = self.map.lock();
        if self.nodes.load().run.is_none() {
            return;
        }
        *self.declaring.lock() = None;
        let mut changes = Vec::new();
        if map.administered.basis.is_none() {
            changes.push(Change::Administered(broker.metadata().load().records().collect()));
        }
        for (host, mut commands) in broker.missing_declarations() {
            self.fit_declarations(&mut commands);
            commands.truncate(COMMANDS);
            if !commands.is_empty() || !map.hosts.contains_key(&host) {
                changes.push(Change::Topology(host, commands));
            }
        }
        if changes.is_empty() {
            self.joined.send_replace(true);
        }
        for change in changes {
            self.proposals.propose(&Proposal::new(map.head.version, change), None);
            self.declare_soon(broker);
        }
    }

    /// Carry out an administrator's command, and block until every node knows the result. `None` means that it is
    /// carried out like a client's request.
    pub(crate) fn carry_out(&self, broker: &Broker, command: &Command) -> Option<Result<Outcome, Fault>> {
        match command {
            _ if !broker.has_joined() => Some(Err(Fault::Unavailable(Unavailable::NotJoined))),
            Command::DeclareExchange { .. }
            | Command::DeleteExchange { .. }
            | Command::DeclareQueue { .. }
            | Command::DeleteQueue { .. }
            | Command::Bind { .. }
            | Command::Unbind { .. } => None,
            _ => Some(self.administer(broker, command)),
        }
    }

    fn administer(&self, broker: &Broker, command: &Command) -> Result<Outcome, Fault> {
        let until = broker.clock().now().after(PATIENCE);
        let mailbox = Arc::new(Mailbox::default());
        while broker.clock().now() < until && self.proposals.check_room().is_ok() {
            let (basis, waiter) = (self.proposals.basis(), (Arc::clone(&mailbox), until));
            let (outcome, records) = broker.decide_on_copy(self.fit_command(command.clone()))?;
            self.check_changes(&records).map_err(Fault::Unavailable)?;
            if !records.is_empty() {
                self.proposals.propose(&Proposal::new(basis, Change::Administered(records)), Some(waiter));
            } else if !self.proposals.wait_until_known(false, waiter) {
                return Ok(outcome);
            }
            match block_on(mailbox.next()) {
                mailbox::Outcome::Agreed(_) => return Ok(outcome),
                mailbox::Outcome::Again => {}
                mailbox::Outcome::NoMajority | mailbox::Outcome::Answered(_) | mailbox::Outcome::Lost => {
                    break;
                }
            }
        }
        Err(Fault::Unavailable(Unavailable::Majority))
    }
}

impl Broker {
    /// Wait briefly until every node knows what this one has deleted, for example the exclusive queues of a
    /// connection that has just ended. Without a majority there is nothing to wait for.
    pub async fn deletions_known(&self) {
        let Some(cluster) = self.cluster().filter(|it| it.nodes.load().has_majority()) else { return };
        let mailbox = Arc::new(Mailbox::default());
        if cluster
            .proposals
            .wait_until_known(true, (Arc::clone(&mailbox), self.clock().now().after_milliseconds(500)))
        {
            mailbox.next().await;
        }
    }
}

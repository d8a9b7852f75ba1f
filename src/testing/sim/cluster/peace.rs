//! The final phase of each seed: all faults end, the cluster heals, and everything that was confirmed is
//! consumed.

use super::Bug;
use super::client::branches::xid;
use super::client::{Ask, Client, Context};
use super::model::{queue_name, queue_named};
use super::replacement::is_settled;
use super::watch::replicas::expect_repairs;
use super::world::{World, pick};
use crate::oracle::cluster::{kept, placed, tokens};
use crate::oracle::{Checked, violated};
use fairlead_kernel::session::{Outcome, Request};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// How long a cluster without faults may take for anything, in milliseconds.
const TIMEOUT: u64 = 30_000;
/// How long a cluster has to be whole before it counts as healed. Slow packets have arrived by then.
const STEADY: u64 = 1_500;

impl World {
    /// Let time pass until something holds.
    pub fn wait_for(&mut self, mut holds: impl FnMut(&mut World) -> Checked) -> Checked {
        let began = self.witness.time.now();
        while let Err(violation) = holds(self) {
            let waited = self.witness.time.now() - began;
            if waited > TIMEOUT {
                return Err(violation);
            }
            self.pass((waited / 8).clamp(4, 100))?;
        }
        Ok(())
    }

    /// Whether all nodes serve, have links to each other, and have applied everything, and whether all groups
    /// have their replicas and a leader.
    pub fn is_whole(&mut self) -> Checked {
        let entries = self.witness.log.lock().len();
        let has_groups = self.plan.replicates() && self.members > 2;
        for (node, machine) in self.machines.iter().enumerate().take(self.members) {
            let process = machine
                .process
                .as_ref()
                .ok_or_else(|| violated("service", format!("node {node} is down")))?;
            let status = process.node.status();
            let linked = status.nodes.iter().all(|peer| peer.linked || peer.name == status.name);
            let current =
                process.engine.applied.load(Ordering::Relaxed) == entries && status.pending_changes == 0;
            let serves = process.serves() && process.broker.blocked().is_none();
            if !(linked && current && serves && status.leader.is_some()) {
                return Err(violated("service", format!("node {node} does not heal: {status:?}")));
            }
            let groups = process.handle.groups();
            let unsound = groups.iter().find(|group| group.leader.is_none() || !is_settled(group));
            if unsound.is_some() || (has_groups && groups.is_empty()) {
                return Err(violated(
                    "service",
                    format!("a group does not heal on node {node}: {unsound:?}"),
                ));
            }
        }
        Ok(())
    }

    fn all_is_answered(&mut self) -> Checked {
        let waits =
            self.clients.values().find(|client| client.pending.is_some() || !client.unconfirmed.is_empty());
        let Some(Client { number, pending, unconfirmed, .. }) = waits else { return Ok(()) };
        Err(violated(
            "service",
            format!("client {number} waits for ever: {pending:?}, confirms {unconfirmed:?}"),
        ))
    }

    pub fn heal(&mut self) -> Checked {
        self.witness.failing_proposal_one_in.store(0, Ordering::Relaxed);
        self.end_faults(u64::MAX)?;
        let mut whole_since = self.witness.time.now();
        self.wait_for(|world| {
            let now = world.witness.time.now();
            // A process that was stopping ends only now.
            world.faults.iter_mut().for_each(|(end, _)| *end = now);
            world.is_whole().inspect_err(|_| whole_since = now)?;
            if now < whole_since + STEADY {
                return Err(violated("service", "the cluster does not stay whole".to_owned()));
            }
            world.all_is_answered()
        })
    }

    /// Replace all clients by a new one on each node.
    pub fn replace_clients(&mut self) -> Checked<Vec<u64>> {
        (0..self.plan.nodes).for_each(|node| self.disconnect_all(node));
        (0..self.plan.nodes).filter_map(|node| self.connect(node).transpose()).collect()
    }

    pub fn queues_by_node(&self) -> Vec<BTreeSet<usize>> {
        let reports = self.processes().map(|(_, process)| process.broker.reports().queues());
        reports.map(|queues| queues.iter().filter_map(|queue| queue_named(&queue.name)).collect()).collect()
    }

    pub fn with_answers(
        &mut self,
        clients: &[u64],
        work: impl Fn(&mut Client, &mut Context<'_>) -> Checked,
    ) -> Checked {
        clients.iter().try_for_each(|number| self.with_client(*number, &work))?;
        self.wait_for(World::all_is_answered)
    }

    fn accept_all(&mut self, number: u64) -> Checked {
        self.with_client(number, |client, context| {
            if !client.held.is_empty() {
                client.settle(usize::MAX, Outcome::Accepted, context);
            }
            Ok(())
        })
    }

    /// Ends every branch, as a transaction manager does after an outage.
    fn recover_branches(&mut self) -> Checked {
        let node = self.random.below(self.plan.nodes as u64) as usize;
        let Some(manager) = self.connect(node)? else { return Ok(()) };
        self.with_answers(&[manager], |client, context| {
            client.ask(Ask::Recover, Request::RecoverBranches, context)
        })?;
        for branch in 0..self.model.branches.len() {
            self.with_answers(&[manager], |client, context| {
                let is_open =
                    tokens::recovered(context.model, branch, client.recovered.contains(&xid(branch)))?;
                if is_open { client.end_branch(branch, context) } else { Ok(()) }
            })?;
        }
        Ok(())
    }

    pub fn end_in_peace(&mut self) -> Checked {
        self.witness.note("peace", format_args!("all faults end"));
        self.heal()?;
        expect_repairs(&self.witness);
        self.recover_branches()?;
        // Exclusive queues go with their clients, so these come first.
        for queue in 0..self.model.queues.len() {
            let Some(owner) = self.model.queues[queue].owner else { continue };
            self.with_answers(&[owner], |client, context| client.subscribe(queue, context))?;
        }
        self.wait_for(|world| {
            for number in world.clients.keys().copied().collect::<Vec<_>>() {
                world.accept_all(number)?;
            }
            kept::consumed(&world.model, |queue| queue.owner.is_some())
        })?;
        let clients = self.replace_clients()?;
        self.model.at_peace = true;
        self.wait_for(|world| {
            world.is_whole().and_then(|()| placed::listed(&world.model, &world.queues_by_node()))
        })?;
        if self.witness.bug == Bug::LateCommitAccepted {
            self.with_answers(&clients[..1], |client, context| {
                client.commit_late(context);
                Ok(())
            })?;
        }
        let queues = self.queues_by_node().swap_remove(0);
        for &queue in &queues {
            self.with_answers(&clients, |client, context| client.publish(&[queue_name(queue)], context))?;
            let consumer = pick(&mut self.random, clients.iter().copied());
            self.with_answers(consumer.as_slice(), |client, context| client.subscribe(queue, context))?;
        }
        self.wait_for(|world| {
            clients.iter().try_for_each(|number| world.accept_all(*number))?;
            kept::consumed(&world.model, |_| true)?;
            world
                .processes()
                .try_for_each(|(node, process)| placed::emptied(node, &process.broker.reports().queues()))
        })?;
        for &queue in &queues {
            self.with_answers(&clients, |client, context| client.count(queue, context))?;
            self.clients
                .values()
                .try_for_each(|client| placed::counted(client.node, queue, client.counted))?;
        }
        tokens::drained(&mut self.model);
        kept::consumed(&self.model, |_| true)
    }
}

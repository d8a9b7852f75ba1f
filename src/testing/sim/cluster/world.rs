//! One seed's cluster: its machines, network and clients, and the loop that advances time.

use super::client::{Client, Context};
use super::faults::Fault;
use super::machine::{Exit, Machine, Process};
use super::model::Model;
use super::network::Network;
use super::plan::Plan;
use super::replacement::Replacement;
use super::watch::replicas::check_states;
use super::watch::{Loss, Witness};
use super::{Bug, Counts};
use crate::oracle::cluster::{elected, visible};
use crate::oracle::{Checked, violated};
use crate::trace::Trace;
use fairlead_journal::backend::simulated::Random;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// After so many steps within one millisecond, something spins.
const STEPS_MOST: u64 = 100_000;

/// One of the items, if there are any.
pub(crate) fn pick<T>(random: &mut Random, items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    (!items.is_empty()).then(|| items.swap_remove(random.below(items.len() as u64) as usize))
}

pub(crate) struct World {
    pub plan: Plan,
    pub random: Random,
    pub witness: Arc<Witness>,
    pub network: Arc<Mutex<Network>>,
    pub machines: Vec<Machine>,
    pub clients: BTreeMap<u64, Client>,
    pub last_client: u64,
    pub model: Model,
    /// Faults in force, with the times at which they end.
    pub faults: Vec<(u64, Fault)>,
    pub replacement: Option<Replacement>,
    /// The number of machines that are, or are about to be, nodes of the cluster.
    pub members: usize,
    elections: elected::Elections,
}

impl World {
    pub fn new(plan: Plan, mut random: Random, bug: Bug, trace: Trace) -> World {
        trace.note(format_args!("{plan:?}"));
        let witness = Arc::new(Witness::new(&plan, bug, trace.clone(), Random::new(random.below(u64::MAX))));
        let network = Network::new(witness.time.clone(), Random::new(random.below(u64::MAX)), trace);
        World {
            machines: (0..plan.nodes).map(|node| Machine::new(node, &plan, &witness, &mut random)).collect(),
            faults: (0..plan.founders).map(|node| (random.below(300), Fault::Down(node))).collect(),
            network: Arc::new(Mutex::new(network)),
            clients: BTreeMap::new(),
            last_client: 0,
            replacement: None,
            members: plan.founders,
            model: Model::default(),
            elections: elected::Elections::default(),
            plan,
            random,
            witness,
        }
    }

    pub fn run(&mut self) -> Checked<Counts> {
        // In the other seeds, faults begin while the cluster is founded.
        if !self.plan.is_harsh() || !self.random.one_in(4) {
            self.wait_for(World::is_whole)?;
        }
        self.run_actions(World::act)?;
        self.end_in_peace()?;
        if self.plan.has_drills {
            super::drills::run(self)?;
        }
        Ok(self.witness.counts.lock().clone())
    }

    /// Alternates the clients' actions with faults and pauses. `act` returns false if its client has to wait.
    pub fn run_actions(&mut self, act: impl Fn(&mut World) -> Checked<bool>) -> Checked {
        let now = self.witness.time.now();
        for node in std::mem::replace(&mut self.members, self.plan.nodes)..self.plan.nodes {
            self.witness.note("added node", format_args!("node {node}"));
            self.faults.push((now + self.random.below(5_000), Fault::Down(node)));
        }
        self.witness.failing_proposal_one_in.store(self.plan.failing_proposal_one_in, Ordering::Relaxed);
        for _ in 0..self.plan.actions {
            if self.random.one_in(self.plan.fault_one_in) {
                self.begin_fault();
            }
            let acted = act(self)?;
            let most = match self.random.below(40) {
                0 => 1_000,
                _ if !acted => 100,
                1..20 => 8,
                _ => continue,
            };
            let time = self.random.below(most);
            self.pass(time)?;
        }
        Ok(())
    }

    pub fn processes(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.machines.iter().enumerate().filter_map(|(node, machine)| Some((node, machine.process.as_ref()?)))
    }

    /// Let that many milliseconds pass. What is due in the last one may be left for later.
    pub fn pass(&mut self, milliseconds: u64) -> Checked {
        let time = self.witness.time.clone();
        let (end, mut steps) = (time.now() + milliseconds, 0);
        loop {
            self.step()?;
            let tasks = self.processes().filter_map(|(_, process)| process.next_due());
            let faults = self.faults.iter().map(|(end, _)| *end);
            let next = tasks.chain(faults).chain(self.network.lock().next_due()).fold(end, u64::min);
            steps = if next > time.now() { 0 } else { steps + 1 };
            time.advance_to(next);
            if time.now() == end {
                return (0..self.plan.nodes).try_for_each(|node| self.check_election(node));
            }
            if steps == STEPS_MOST {
                return Err(violated("service", "a task keeps running while no time passes".to_owned()));
            }
        }
    }

    fn step(&mut self) -> Checked {
        let time = self.witness.time.now();
        self.end_faults(time)?;
        self.continue_replacement();
        self.network.lock().deliver();
        for node in 0..self.plan.nodes {
            let is_due = |process: &&mut Process| process.next_due().is_some_and(|due| due <= time);
            let Some(process) = self.machines[node].process.as_mut().filter(is_due) else { continue };
            process.step(time, &mut self.random);
            if self.witness.changed_replicas.lock().remove(&node) {
                check_states(&self.witness, node, &process.broker);
            }
            self.check_exit(node)?;
            self.check_witness()?;
            let reads = |client: &&Client| client.node == node && client.reads_at(time);
            for number in self.clients.values().filter(reads).map(|client| client.number).collect::<Vec<_>>()
            {
                self.with_client(number, Client::receive)?;
            }
            self.publish_to_new_bindings()?;
        }
        Ok(())
    }

    fn check_exit(&mut self, node: usize) -> Checked {
        let Some(process) = &mut self.machines[node].process else { return Ok(()) };
        let exit = process.exit.lock().take();
        match exit {
            None => {}
            Some(_) if process.power_fails => self.end_process(node, true),
            Some(Exit::Stopped) => {
                process.close_storage();
                self.end_process(node, false);
            }
            Some(Exit::Failed(reason)) => {
                return Err(violated("service", format!("node {node} fails: {reason}")));
            }
        }
        Ok(())
    }

    fn check_witness(&mut self) -> Checked {
        self.witness.violation.lock().take().map_or(Ok(()), Err)?;
        for (node, loss) in self.witness.losses.lock().drain(..) {
            // A planned handover detaches the nodes that have no clients in the group. That excuses nothing.
            if self.plan.is_mild() && loss == Loss::Claims {
                continue;
            }
            if self.plan.is_mild() && loss != Loss::Leader {
                return Err(violated("service", format!("a short fault has cost node {node} a {loss:?}")));
            }
            self.model.lose(node, loss);
        }
        let known = self.witness.log.lock().known();
        self.processes().try_for_each(|(node, process)| {
            let routes =
                || process.broker.has_joined() && !process.stopping && process.broker.blocked().is_none();
            visible::routing(node, process.engine.applied.load(Ordering::Relaxed), known, routes)
        })
    }

    pub fn check_election(&mut self, node: usize) -> Checked {
        let Some(process) = &self.machines[node].process else { return Ok(()) };
        self.elections.check(&process.node.status())
    }

    /// Let a client work. If that ends its connection, it leaves.
    pub fn with_client(
        &mut self,
        number: u64,
        work: impl FnOnce(&mut Client, &mut Context<'_>) -> Checked,
    ) -> Checked {
        let Some(client) = self.clients.get_mut(&number) else { return Ok(()) };
        let Some(process) = &mut self.machines[client.node].process else { return Ok(()) };
        process.wake_writers(self.witness.time.now(), &mut self.random);
        let (model, random) = (&mut self.model, &mut self.random);
        let (broker, now) = (&*process.broker, process.now());
        work(client, &mut Context { model, random, witness: &self.witness, plan: &self.plan, broker, now })?;
        if client.closed {
            self.disconnect(number);
        }
        Ok(())
    }

    /// Connect a client to a node. Returns its number, if the node lets it in.
    pub fn connect(&mut self, node: usize) -> Checked<Option<u64>> {
        let Some(process) = self.machines[node].process.as_ref().filter(|process| process.serves()) else {
            return Ok(None);
        };
        self.last_client += 1;
        let number = self.last_client;
        self.witness.note("connected", format_args!("client {number} on node {node}"));
        let connection = crate::client::open_session(&process.broker, process.now())?;
        let transacted = self.random.one_in(4);
        self.clients.insert(number, Client::new(number, node, connection, transacted));
        Ok(Some(number))
    }

    pub fn disconnect(&mut self, number: u64) {
        let Some(client) = self.clients.remove(&number) else { return };
        self.witness.note("left", format_args!("client {number}"));
        self.model.leave(number, client.queues_in_use(), self.witness.time.now());
        if let Some(process) = &self.machines[client.node].process {
            client.end(self.random.one_in(2), process.now());
        }
    }

    pub fn disconnect_all(&mut self, node: usize) {
        let there = self.clients.values().filter(|client| client.node == node);
        for number in there.map(|client| client.number).collect::<Vec<_>>() {
            self.disconnect(number);
        }
    }
}

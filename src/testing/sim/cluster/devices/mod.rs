//! MQTT devices and STOMP clients on a simulated cluster, with the real adapters and the real driver.
//!
//! - `mqtt`, `sensor`, `stomp`: the clients, as state machines over bytes.
//! - `socket`: the bytes between a client and its node.
//! - `task`: the broker's side of a connection.
//! - `owners`: each node's task for wills and retained messages.
//! - `messages`: what was acknowledged and received, with the invariants `kept` and `once`.

mod messages;
mod mqtt;
mod owners;
mod sensor;
mod socket;
mod stomp;
mod task;
#[cfg(test)]
mod tests;

use super::Counts;
use super::plan::{DataLoss, Plan};
use super::watch::Witness;
use super::world::{World, pick};
use crate::Ran;
use crate::oracle::Checked;
use crate::oracle::cluster::demand;
use fairlead_engine::cluster::Replicate;
use fairlead_journal::backend::simulated::Random;
use messages::Messages;
use owners::Owners;
use socket::Socket;
use task::{Accepted, Task};

/// The clients are numbered in this order: the MQTT devices, two STOMP clients, and the sensors.
const DEVICES: usize = 4;
const FIRST_SENSOR: usize = DEVICES + 2;
const CLIENTS: usize = FIRST_SENSOR + 4;
/// The sensors from this number on are switched off before the faults end.
const FIRST_RETIRED: usize = FIRST_SENSOR + 2;

/// A mistake of the devices, which shows that an invariant can fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bug {
    /// The devices are correct.
    #[default]
    None,
    /// A device forgets the packet ids that it has received when it reconnects.
    ReceivedIdsForgotten,
    /// A device forgets its unfinished publishes when it reconnects, and uses their packet ids again.
    SentIdsForgotten,
    /// A device always asks for a clean session.
    SessionDiscarded,
    /// A sensor counts from 1 again when it reconnects.
    CounterReset,
    /// A sensor's will does not replace its retained status.
    WillNotRetained,
}

impl Bug {
    /// Each bug, with the invariant that detects it.
    pub const ALL: [(Bug, &str); 5] = [
        (Bug::ReceivedIdsForgotten, "once"),
        (Bug::SentIdsForgotten, "kept"),
        (Bug::SessionDiscarded, "session"),
        (Bug::CounterReset, "order"),
        (Bug::WillNotRetained, "state"),
    ];
}

/// What a client works with.
struct Context<'a> {
    messages: &'a mut Messages,
    random: &'a mut Random,
    witness: &'a Witness,
    /// The bytes that the client has written to its socket.
    output: &'a mut Vec<u8>,
}

/// A client's state, which outlives its connections.
trait Client {
    /// Creates the broker's side of a connection.
    fn accept(&self, accepted: Accepted) -> Box<dyn Task>;
    /// Begins a new connection.
    fn connect(&mut self, context: &mut Context<'_>);
    /// Handles the packet at the start of `input`. Returns its length, or `None` if it is incomplete.
    fn receive(&mut self, input: &[u8], context: &mut Context<'_>) -> Checked<Option<usize>>;
    /// Publishes a new message. Returns false if the client cannot do that now.
    fn publish(&mut self, context: &mut Context<'_>) -> bool;
    /// Asks for the retained status of all sensors, if the client is one.
    fn read_statuses(&mut self, _context: &mut Context<'_>) {}
    /// Fails unless the client is connected and subscribed, and has no unfinished exchange.
    fn check_idle(&self) -> Checked;
}

/// All clients and their sockets.
pub(super) struct Fleet {
    clients: Vec<Box<dyn Client>>,
    /// For each client without a socket, the time of its next attempt to connect.
    connects_at: [Option<u64>; CLIENTS],
    sockets: Vec<Socket>,
    messages: Messages,
    owners: Owners,
}

impl Fleet {
    fn new(plan: &Plan, bug: Bug, random: &mut Random) -> Fleet {
        let client = |number| -> Box<dyn Client> {
            if number < DEVICES {
                Box::new(mqtt::Device::new(number, bug, random))
            } else if number >= FIRST_SENSOR {
                Box::new(sensor::Sensor::new(number, bug, random))
            } else {
                Box::new(stomp::Worker::new(number))
            }
        };
        Fleet {
            clients: (0..CLIENTS).map(client).collect(),
            connects_at: [Some(0); CLIENTS],
            sockets: Vec::new(),
            owners: Owners::default(),
            // Without groups, there are no transactions across nodes. In a cluster that grows, a local session can get a
            // replicated ledger. The manual names both exceptions.
            messages: Messages::new(
                replicates_sessions(plan)
                    || (plan.place.is_some() && (plan.nodes <= 2 || plan.replicate != Replicate::Durable)),
            ),
        }
    }

    /// The true time at which there is something to do.
    pub(super) fn next_due(&self) -> Option<u64> {
        self.sockets
            .iter()
            .filter_map(Socket::next_due)
            .chain(self.connects_at.into_iter().flatten())
            .chain(self.owners.next_due())
            .min()
    }

    /// Does the work that is due on both sides of all sockets.
    pub(super) fn step(&mut self, world: &mut World) -> Checked {
        let time = world.witness.time.now();
        self.owners.step(world);
        for client in 0..CLIENTS {
            if self.connects_at[client].is_some_and(|due| due <= time) {
                self.connect(client, world);
            }
        }
        for socket in &mut self.sockets {
            socket.serve(world)?;
            if socket.is_used {
                socket.read(&mut *self.clients[socket.client], &mut self.messages, world)?;
                if !socket.is_used {
                    self.connects_at[socket.client] = Some(time + world.random.below(300));
                }
            }
        }
        self.sockets.retain(|socket| !socket.is_finished());
        Ok(())
    }

    /// Connects to any node. The client stops using its previous socket, but does not close it.
    fn connect(&mut self, client: usize, world: &mut World) {
        self.sockets.iter_mut().filter(|it| it.client == client).for_each(|socket| socket.is_used = false);
        let serving: Vec<_> = world.processes().filter(|(_, it)| it.serves()).map(|(node, _)| node).collect();
        let node = pick(&mut world.random, serving);
        let socket =
            node.and_then(|node| Socket::open(client, &*self.clients[client], node, &self.owners, world));
        self.connects_at[client] = socket.is_none().then(|| world.witness.time.now() + 100);
        if let Some(mut socket) = socket {
            self.clients[client].connect(&mut socket.context(&mut self.messages, world));
            self.sockets.push(socket);
        }
    }

    /// Lets one client do something. Returns false if it has to wait.
    fn act(&mut self, world: &mut World) -> bool {
        let client = world.random.below(CLIENTS as u64) as usize;
        let Some(socket) = self.sockets.iter_mut().find(|it| it.client == client && it.is_used) else {
            return false;
        };
        match world.random.below(40) {
            0..3 => {
                socket.close(world);
                self.connects_at[client] = Some(world.witness.time.now() + world.random.below(100));
            }
            // Only a takeover can end the previous connection. With two attempts, these also contend with each other.
            attempts @ (3 | 4) if !(DEVICES..FIRST_SENSOR).contains(&client) => {
                world.witness.note("second connection", format_args!("client {client}"));
                (2..attempts).for_each(|_| self.connect(client, world));
            }
            // The silent node learns of the takeover only after the sensor has published on another one.
            5..8 if client >= FIRST_SENSOR && world.plan.is_harsh() && world.faults.is_empty() => {
                world.witness.note("moved", format_args!("client {client}"));
                self.clients[client].publish(&mut socket.context(&mut self.messages, world));
                world.silence(socket.node);
                self.connect(client, world);
            }
            _ => return self.clients[client].publish(&mut socket.context(&mut self.messages, world)),
        }
        true
    }

    /// Switches some sensors off for good.
    fn retire(&mut self, world: &mut World) {
        self.sockets
            .iter_mut()
            .filter(|it| it.client >= FIRST_RETIRED)
            .for_each(|socket| socket.close(world));
        self.connects_at[FIRST_RETIRED..].fill(None);
        self.clients.truncate(FIRST_RETIRED);
    }

    /// Checks the retained statuses as they were last read, and has them read again.
    fn check_statuses(&mut self, world: &mut World) -> Checked {
        if let Some(socket) = self.sockets.iter_mut().find(|it| it.client == FIRST_SENSOR && it.is_used) {
            self.clients[FIRST_SENSOR].read_statuses(&mut socket.context(&mut self.messages, world));
        }
        (FIRST_SENSOR..CLIENTS).try_for_each(|client| {
            let is_online = self.messages.statuses.get(&format!("status/{client}")) == Some(&true);
            demand(
                "state",
                is_online == (client < FIRST_RETIRED),
                format_args!("the retained status of client {client} is wrong (online: {is_online})"),
            )
        })
    }

    /// Checks the state that a healed cluster must reach.
    fn check_settled(&self) -> Checked {
        for (number, client) in self.clients.iter().enumerate() {
            demand(
                "service",
                self.connects_at[number].is_none(),
                format_args!("client {number} cannot connect"),
            )?;
            client.check_idle()?;
            let holders = self.sockets.iter().filter(|it| it.client == number && it.is_served()).count();
            demand("holder", holders == 1, format_args!("client {number} has {holders} connections"))?;
        }
        self.messages.check_kept()
    }
}

fn replicates_sessions(plan: &Plan) -> bool {
    plan.founders > 2 && plan.replicate == Replicate::Durable
}

/// The plan of the cluster simulation, without what a session cannot survive.
fn plan_of(seed: u64, random: &mut Random) -> Plan {
    let mut plan = Plan::of(seed, random);
    // A message with QoS 2 needs five transactions, so a seed has fewer actions for the same number of faults.
    (plan.actions, plan.fault_one_in) = (150 + random.below(250), plan.fault_one_in / 2);
    if !replicates_sessions(&plan) {
        plan.data_loss = DataLoss::None;
        plan.place = random.one_in(2).then_some(0);
    }
    plan
}

fn with_fleet<R>(world: &mut World, work: impl FnOnce(&mut Fleet, &mut World) -> R) -> Option<R> {
    let mut fleet = world.fleet.take()?;
    let result = work(&mut fleet, world);
    world.fleet = Some(fleet);
    Some(result)
}

/// Does the work of the world's fleet, if it has one.
pub(super) fn step(world: &mut World) -> Checked {
    with_fleet(world, Fleet::step).unwrap_or(Ok(()))
}

fn simulate(world: &mut World, bug: Bug) -> Checked<Counts> {
    let is_settled = |world: &mut World| world.fleet.as_ref().map_or(Ok(()), Fleet::check_settled);
    world.machines.iter_mut().for_each(|machine| machine.readers = task::READERS);
    world.wait_for(World::is_whole)?;
    world.fleet = Some(Fleet::new(&world.plan, bug, &mut world.random));
    world.run_actions(|world| Ok(with_fleet(world, Fleet::act) == Some(true)))?;
    with_fleet(world, Fleet::retire);
    world.witness.note("peace", format_args!("all faults end"));
    world.heal()?;
    world.wait_for(is_settled)?;
    // A message that the broker has wrongly kept arrives again now.
    with_fleet(world, |fleet, world| (0..DEVICES).for_each(|client| fleet.connect(client, world)));
    world.wait_for(is_settled)?;
    world.pass(1_000)?;
    world.wait_for(is_settled)?;
    // The last check sees a whole read that follows the wills of lost nodes.
    for pause in [0, 8_000, 1_000] {
        world.pass(pause)?;
        world.wait_for_deadline(|world| with_fleet(world, Fleet::check_statuses).unwrap_or(Ok(())))?;
    }
    Ok(world.witness.counts.lock().clone())
}

/// Runs the devices of a seed. `keep` keeps the lines of the trace, and not only its hash.
#[must_use]
pub fn run(seed: u64, bug: Bug, keep: bool) -> Ran<Counts> {
    let mut random = Random::new(seed);
    let plan = plan_of(seed, &mut random);
    super::run_world((plan, random), super::Bug::None, keep, |world| simulate(world, bug))
}

//! A TCP connection between a client and a node. Bytes arrive late and in pieces, and a close may lose the last ones.

use super::messages::Messages;
use super::owners::Owners;
use super::task::{Accepted, Task};
use super::{Client, Context};
use crate::cluster::world::World;
use crate::oracle::Checked;
use fairlead_engine::Broker;
use fairlead_journal::backend::simulated::Random;
use std::sync::Arc;

/// One direction of a socket.
#[derive(Default)]
pub(super) struct Pipe {
    pub in_flight: Vec<u8>,
    pub arrived: Vec<u8>,
    pub is_closed: bool,
    /// When the next bytes arrive.
    due: Option<u64>,
}

impl Pipe {
    /// Whether the reader has reached the end of the stream.
    pub fn has_ended(&self) -> bool {
        self.is_closed && self.in_flight.is_empty() && self.arrived.is_empty()
    }

    fn next_due(&self) -> Option<u64> {
        (!self.in_flight.is_empty()).then(|| self.due.unwrap_or(0))
    }

    fn carry(&mut self, time: u64, random: &mut Random) {
        if self.in_flight.is_empty() {
            return;
        }
        let due = self.due.get_or_insert_with(|| {
            let longest = if random.one_in(30) { 400 } else { 6 };
            time + random.below(longest)
        });
        if *due <= time {
            let all = self.in_flight.len();
            let count = if random.one_in(6) { random.below(all as u64) as usize } else { all };
            self.arrived.extend(self.in_flight.drain(..count));
            self.due = None;
        }
    }

    fn cut(&mut self, random: &mut Random) {
        self.in_flight.truncate(random.below(self.in_flight.len() as u64 + 1) as usize);
        self.is_closed = true;
    }
}

pub(super) struct Socket {
    pub client: usize,
    /// Whether the client still reads and writes this socket.
    pub is_used: bool,
    pub node: usize,
    /// Identifies the process that has accepted the socket.
    broker: Arc<Broker>,
    /// `None` once the connection has ended in the broker.
    task: Option<Box<dyn Task>>,
    /// The true time of the task's next timeout.
    timeout: Option<u64>,
    to_broker: Pipe,
    to_client: Pipe,
    /// The start of a packet that the client has not received completely.
    unparsed: Vec<u8>,
}

impl Socket {
    /// Returns `None` if the node refuses the connection.
    pub fn open(
        number: usize,
        client: &dyn Client,
        node: usize,
        owners: &Owners,
        world: &World,
    ) -> Option<Socket> {
        let process = world.machines[node].process.as_ref()?;
        let accepted = Accepted::new(&process.broker, owners.link(node)?, process.now())?;
        world.witness.note("connected", format_args!("client {number} on node {node}"));
        Some(Socket {
            client: number,
            is_used: true,
            node,
            broker: Arc::clone(&process.broker),
            task: Some(client.accept(accepted)),
            timeout: None,
            to_broker: Pipe::default(),
            to_client: Pipe::default(),
            unparsed: Vec::new(),
        })
    }

    pub fn is_served(&self) -> bool {
        self.task.is_some()
    }

    pub fn is_finished(&self) -> bool {
        !self.is_used && !self.is_served()
    }

    pub fn next_due(&self) -> Option<u64> {
        let to_client = self.to_client.next_due().filter(|_| self.is_used);
        [self.timeout, self.to_broker.next_due(), to_client].into_iter().flatten().min()
    }

    pub fn context<'a>(&'a mut self, messages: &'a mut Messages, world: &'a mut World) -> Context<'a> {
        Context {
            messages,
            random: &mut world.random,
            witness: &world.witness,
            output: &mut self.to_broker.in_flight,
        }
    }

    /// Closes the client's side without a DISCONNECT.
    pub fn close(&mut self, world: &mut World) {
        world.witness.note("left", format_args!("client {} on node {}", self.client, self.node));
        self.to_broker.cut(&mut world.random);
        self.is_used = false;
    }

    /// Does the work of the broker's side.
    pub fn serve(&mut self, world: &mut World) -> Checked {
        let World { machines, random, witness, .. } = world;
        let time = witness.time.now();
        self.to_broker.carry(time, random);
        self.timeout = None;
        let Some(task) = &mut self.task else { return Ok(()) };
        match machines[self.node].process.as_mut().filter(|it| Arc::ptr_eq(&it.broker, &self.broker)) {
            Some(process) if process.paused => return Ok(()),
            Some(process) => {
                let now = process.now();
                if task.run(&mut self.to_broker, &mut self.to_client, now)? {
                    process.wake_writers(time, random);
                }
                for error in task.take_errors() {
                    witness
                        .note("error", format_args!("client {} on node {}, {error}", self.client, self.node));
                }
                if !self.to_client.is_closed {
                    self.timeout =
                        task.next_timeout().map(|due| time + 1 + due.since(now).as_millis() as u64);
                    return Ok(());
                }
            }
            None => self.to_client.cut(random),
        }
        witness.note("closed", format_args!("client {} on node {}", self.client, self.node));
        self.task = None;
        Ok(())
    }

    /// Passes the packets that have arrived to the client.
    pub fn read(&mut self, client: &mut dyn Client, messages: &mut Messages, world: &mut World) -> Checked {
        self.to_client.carry(world.witness.time.now(), &mut world.random);
        let mut input = std::mem::take(&mut self.unparsed);
        input.append(&mut self.to_client.arrived);
        while let Some(length) = client.receive(&input, &mut self.context(messages, world))? {
            input.drain(..length);
        }
        self.unparsed = input;
        self.is_used = !self.to_client.has_ended();
        Ok(())
    }
}

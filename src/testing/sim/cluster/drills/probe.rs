//! A client whose node keeps running, and which expects every request to succeed.

use crate::client::{SESSION, open_session, send_batch};
use crate::cluster::world::World;
use crate::message::{Message, id_of};
use crate::oracle::{Checked, violated};
use fairlead_engine::Connection;
use fairlead_kernel::session::{Event, Outcome, Request, SessionEnd, Unsettled};
use fairlead_kernel::settings::{Argument, QueueSettings};
use fairlead_kernel::{Time, Value};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// The numbers of these messages begin above those of the model.
const FIRST_MESSAGE: u64 = 1 << 20;

pub(super) struct Probe {
    node: usize,
    connection: Connection,
    awaits_reply: bool,
    published: u64,
    /// The queue of each message that is not confirmed yet.
    pub unconfirmed: BTreeMap<u64, String>,
    /// The messages that have arrived, for the caller to take.
    pub received: Vec<(u64, Unsettled)>,
}

pub(super) fn priority_of(message: u64) -> u8 {
    (message % 3) as u8
}

impl Probe {
    pub fn connect(world: &World, node: usize) -> Checked<Probe> {
        let process = world.machines[node].process.as_ref();
        let process = process.ok_or_else(|| violated("service", format!("node {node} is down")))?;
        let (connection, (unconfirmed, received)) =
            (open_session(&process.broker, process.now())?, Default::default());
        Ok(Probe { node, connection, awaits_reply: false, published: 0, unconfirmed, received })
    }

    /// The time of the node, whose journals may be about to get work.
    fn now(&self, world: &mut World) -> Time {
        world.machines[self.node].process.as_mut().map_or(Time(0), |process| {
            process.wake_writers(world.witness.time.now(), &mut world.random);
            process.now()
        })
    }

    /// Sends a request, and waits for its reply.
    pub fn ask(&mut self, world: &mut World, request: Request) -> Checked {
        self.awaits_reply = true;
        let event = self.connection.execute(SESSION, request, self.now(world));
        event.map_or(Ok(()), |event| self.on_event(event))?;
        let mut result = Ok(());
        world.wait_for(|world| {
            result = self.receive(world);
            let is_over = result.is_err() || !self.awaits_reply;
            if is_over { Ok(()) } else { Err(violated("service", "a request gets no reply".to_owned())) }
        })?;
        result
    }

    /// Declares a replicated queue that `leader` usually leads.
    pub fn declare(
        &mut self,
        world: &mut World,
        name: String,
        leader: usize,
        settings: QueueSettings,
    ) -> Checked {
        let node =
            Argument { name: "x-queue-node".into(), value: Value::Text(leader.to_string()), compared: false };
        let arguments = settings.arguments.iter().cloned().chain([node]).collect();
        let settings = Some(Box::new(QueueSettings { durable: true, arguments, ..settings }));
        self.ask(world, Request::DeclareQueue { name, settings })
    }

    /// Returns the number of the message.
    pub fn publish(&mut self, world: &mut World, queue: &str) -> Checked<u64> {
        self.publish_delayed(world, queue, 0)
    }

    /// Publishes a message that is due in this many milliseconds.
    pub fn publish_delayed(&mut self, world: &mut World, queue: &str, delay: u64) -> Checked<u64> {
        self.published += 1;
        let id = FIRST_MESSAGE + self.published;
        self.unconfirmed.insert(id, queue.to_owned());
        self.send(world, queue, id, (Some(self.published), delay)).map(|()| id)
    }

    /// Sends the message with this number, which may have been published before.
    pub fn send(
        &mut self,
        world: &mut World,
        queue: &str,
        id: u64,
        (confirm, delay): (Option<u64>, u64),
    ) -> Checked {
        let now = self.now(world);
        let message = Message {
            id,
            producer: 0,
            exchange: String::new(),
            key: queue.to_owned(),
            persistent: true,
            time_to_live: None,
            priority: priority_of(id),
            length: 10,
        };
        let mut events = send_batch(&mut self.connection, &[message], &[confirm], now, |publishes| {
            publishes[0].due = (delay > 0).then(|| now.after_milliseconds(delay))
        });
        self.connection.tell_confirms(&mut events);
        events.into_iter().try_for_each(|event| self.on_event(event))
    }

    pub fn accept(&mut self, world: &mut World, delivery: Unsettled) {
        let request = Request::Settle { outcome: Outcome::Accepted, deliveries: vec![delivery] };
        self.connection.execute(SESSION, request, self.now(world));
    }

    /// Takes all events and deliveries that wait.
    pub fn receive(&mut self, world: &mut World) -> Checked {
        let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
        while self.connection.poll_filled(context).is_ready() {
            if let Some(event) = self.connection.next_urgent().or_else(|| self.connection.next_event()) {
                self.on_event(event)?;
                continue;
            }
            let before = self.received.len();
            self.connection.walk_deliveries(|it| {
                let delivery = Unsettled { queue: it.queue, sequence: it.sequence, consumer: it.consumer };
                self.received.push((id_of(it.message.head).unwrap_or_default(), delivery));
                ControlFlow::Continue(())
            });
            self.connection.delivered(self.now(world));
            if self.received.len() == before {
                break;
            }
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event) -> Checked {
        match event {
            Event::Reply { result: Ok(_), .. } => self.awaits_reply = false,
            Event::Confirmed { from, to, accepted: true, .. } => {
                self.unconfirmed.retain(|id, _| !(from..=to).contains(&(id - FIRST_MESSAGE)));
            }
            // The caller finds a nacked message among the unconfirmed ones.
            Event::Confirmed { .. } | Event::Blocked { .. } | Event::Unblocked => {}
            other => {
                return Err(violated("service", format!("a client of node {} gets {other:?}", self.node)));
            }
        }
        Ok(())
    }

    pub fn close(mut self, world: &mut World) {
        self.connection.end(&[], SessionEnd::InOrder, self.now(world));
    }
}

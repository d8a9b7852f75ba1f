//! Declares the queues, exchanges and bindings of a case, and deletes them afterwards so that their names are free.

use super::{BASIC, Connection, EXCHANGE, QUEUE};
use crate::clients::wire::{Input, Socket, sized};
use crate::model::{Route, TOPICS};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// A method's flags, all unset, and its empty table of arguments.
const NO_OPTIONS: &[u8] = &[0; 5];

pub struct Topology {
    connection: Connection,
    /// The queue for requests, and then the one for replies.
    queues: Vec<String>,
    exchange: Option<String>,
}

impl Topology {
    /// Declares a queue, and binds it to the topics that begin with its name.
    pub fn new(port: u16, requests: &str) -> Topology {
        let connection = Connection::open(Socket::connect(port), 131_072);
        let mut topology = Topology { connection, queues: Vec::new(), exchange: None };
        topology.declare_queue(requests);
        topology.call((QUEUE, 20), &[requests, TOPICS, &format!("{requests}.#")], NO_OPTIONS);
        topology
    }

    pub fn declare_reply_route(&mut self, route: &Route) {
        if route.exchange.is_empty() {
            return self.declare_queue(&route.key);
        }
        if route.exchange != TOPICS {
            self.call((EXCHANGE, 10), &[&route.exchange, "direct"], NO_OPTIONS);
            self.exchange = Some(route.exchange.clone());
        }
        self.declare_queue("replies");
        self.call((QUEUE, 20), &["replies", &route.exchange, &route.key], NO_OPTIONS);
    }

    /// The route by which a reply has reached its queue, or `None` if that queue is empty.
    pub fn take_reply(&mut self) -> Option<Route> {
        self.connection.method(1, (BASIC, 70), &[&[0, 0], &sized(1, &self.queues[1]), &[1]]);
        let get_ok = self.connection.expect((BASIC, 71)).ok()?;
        self.connection.content();
        let mut input = Input(&get_ok[9..]);
        Some(Route { exchange: input.string(1), key: input.string(1) })
    }

    fn declare_queue(&mut self, name: &str) {
        // While a failure is shrunk, a misrouted reply may have created this queue.
        self.call((QUEUE, 40), &[name], &[0]);
        self.call((QUEUE, 10), &[name], NO_OPTIONS);
        self.queues.push(name.to_owned());
    }

    fn call(&mut self, (class, id): (u8, u8), names: &[&str], options: &[u8]) {
        let names = Vec::from_iter(names.iter().flat_map(|name| sized(1, name)));
        self.connection.method(1, (class, id), &[&[0, 0], &names, options]);
        self.connection.expect((class, id + 1)).unwrap();
    }

    /// Runs `case`, and then deletes everything even if it has failed. A destructor could not report its own failure.
    pub fn with<T>(mut self, case: impl FnOnce(&mut Topology) -> T) -> T {
        let result = catch_unwind(AssertUnwindSafe(|| case(&mut self)));
        for queue in std::mem::take(&mut self.queues) {
            self.call((QUEUE, 40), &[&queue], &[0]);
        }
        if let Some(exchange) = self.exchange.take() {
            self.call((EXCHANGE, 20), &[&exchange], &[0]);
        }
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

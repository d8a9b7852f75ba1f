//! A link from a node: a subscription whose credit is topped up as messages are fetched.

use super::NodeAddress;
use super::node::{self, Resolved};
use super::options::{Direction, Node, Options, Reliability};
use crate::amqp_0_10::connection::random_uuid;
use crate::amqp_0_10::{
    Binding, Connection, Credit, Delivery, Error, Queue, Session, Subscription, UNLIMITED,
};
use fairlead_kernel::Value;
use std::time::Duration;
use tokio::time::timeout;

/// Its session has one receiver.
const DESTINATION: &str = "0";

/// Receives messages from where an address leads. A session has one receiver at most.
#[derive(Debug)]
pub struct Receiver {
    session: Session,
    name: String,
    node: Node,
    options: Options,
    /// The queue of its own for an exchange's messages, if it was made for it alone.
    own_queue: Option<String>,
    capacity: u32,
    /// Messages that the broker may send yet.
    credit: u32,
    /// Messages that are still to be fetched; `None` is without end.
    wanted: Option<u64>,
}

impl Receiver {
    /// Looks up, or creates, what the address names, and subscribes. Up to `capacity` messages, 1 at least, are on their
    /// way before they are fetched, and never more than are `wanted`.
    pub async fn open(
        connection: &mut Connection,
        session: Session,
        address: &NodeAddress,
        capacity: u32,
        wanted: Option<u64>,
    ) -> Result<Receiver, Error> {
        let options = address.options(Direction::Receiver)?;
        let found = node::resolve(connection, session, address, &options, Direction::Receiver).await?;
        let (node, queue, own_queue) = match &found {
            Resolved::Queue => {
                for binding in &options.link_bindings {
                    connection.bind(session, &binding.with("", &address.name, "")).await?;
                }
                (Node::Queue, address.name.clone(), None)
            }
            Resolved::Topic(kind) => {
                let (queue, own) = queue_of(connection, session, (address, kind), &options).await?;
                (Node::Topic, queue.clone(), own.then_some(queue))
            }
        };
        let usual = if node == Node::Topic { Reliability::AtMostOnce } else { Reliability::AtLeastOnce };
        let subscription = Subscription {
            queue,
            destination: DESTINATION.to_owned(),
            explicit: options.reliability.unwrap_or(usual) == Reliability::AtLeastOnce,
            browse: options.browse && node == Node::Queue,
            exclusive: options.subscribe_exclusive,
            window: false,
            arguments: options.subscribe_arguments.clone(),
        };
        connection.subscribe(session, &subscription).await?;
        let bytes = Credit { messages: 0, bytes: UNLIMITED };
        connection.grant(session, DESTINATION, bytes).await?;
        let (name, capacity) = (address.name.clone(), capacity.max(1));
        let mut receiver = Receiver { session, name, node, options, own_queue, capacity, credit: 0, wanted };
        receiver.top_up(connection).await?;
        Ok(receiver)
    }

    /// The next message; `None` if there is none within this time, `None` of which is for ever. Before it says so it has
    /// the broker look once more: with no time at all, all that was in the queue comes.
    pub async fn fetch(
        &mut self,
        connection: &mut Connection,
        patience: Option<Duration>,
    ) -> Result<Option<Delivery>, Error> {
        self.top_up(connection).await?;
        let found = match patience {
            None => Some(connection.receive(self.session).await?),
            Some(patience) => match connection.next_delivery(self.session)? {
                Some(delivery) => Some(delivery),
                None if patience.is_zero() => self.look_once_more(connection).await?,
                None => match timeout(patience, connection.receive(self.session)).await {
                    Ok(delivery) => Some(delivery?),
                    Err(_) => self.look_once_more(connection).await?,
                },
            },
        };
        if found.is_some() {
            self.credit = self.credit.saturating_sub(1);
            self.wanted = self.wanted.map(|wanted| wanted.saturating_sub(1));
        }
        Ok(found)
    }

    /// Gives back what came and was not fetched, and ends the subscription; deletes the node if the address says so.
    pub async fn close(self, connection: &mut Connection) -> Result<(), Error> {
        connection.cancel(self.session, DESTINATION).await?;
        let mut left = Vec::new();
        while let Some(delivery) = connection.next_delivery(self.session)? {
            if delivery.explicit {
                left.push(delivery.number);
            }
        }
        if !left.is_empty() {
            connection.release(self.session, &left, false).await?;
        }
        if let Some(queue) = &self.own_queue {
            // One that is auto-delete has gone with its subscription.
            if connection.query_queue(self.session, queue).await?.is_some() {
                connection.delete_queue(self.session, queue, false, false).await?;
            }
        }
        connection.sync(self.session).await?;
        let options = (&self.options, Direction::Receiver);
        node::delete(connection, self.session, (&self.name, self.node), options).await
    }

    async fn look_once_more(&mut self, connection: &mut Connection) -> Result<Option<Delivery>, Error> {
        connection.drain(self.session, DESTINATION).await?;
        let found = connection.next_delivery(self.session)?;
        // What has come is taken off the credit when it is fetched; the rest is gone.
        let waiting = connection.waiting(self.session) + usize::from(found.is_some());
        self.credit = u32::try_from(waiting).unwrap_or(u32::MAX);
        if found.is_none() {
            self.grant(connection).await?;
        }
        Ok(found)
    }

    /// Grants credit when half of it is used.
    async fn top_up(&mut self, connection: &mut Connection) -> Result<(), Error> {
        if self.credit <= self.capacity / 2 { self.grant(connection).await } else { Ok(()) }
    }

    async fn grant(&mut self, connection: &mut Connection) -> Result<(), Error> {
        let most = self
            .wanted
            .map_or(self.capacity, |wanted| self.capacity.min(u32::try_from(wanted).unwrap_or(u32::MAX)));
        let messages = most.saturating_sub(self.credit);
        if messages > 0 {
            self.credit += messages;
            let credit = Credit { messages, bytes: UNLIMITED };
            connection.grant(self.session, DESTINATION, credit).await?;
        }
        Ok(())
    }
}

/// The queue for an exchange's messages, bound; whether it is this receiver's alone.
async fn queue_of(
    connection: &mut Connection,
    session: Session,
    (address, kind): (&NodeAddress, &str),
    options: &Options,
) -> Result<(String, bool), Error> {
    let name = match &options.link_name {
        Some(name) => name.clone(),
        None => format!("{}:0.{DESTINATION}", random_uuid()?),
    };
    let mut queue = Queue {
        name: name.clone(),
        durable: options.link_durable,
        exclusive: true,
        auto_delete: options.reliability.unwrap_or(Reliability::AtMostOnce) == Reliability::AtMostOnce,
        ..Queue::default()
    };
    options.link_declare.change_queue(&mut queue);
    connection.declare_queue(session, &queue).await?;
    let usual = if kind == "topic" { "#" } else { "" };
    let key = address.subject.as_deref().unwrap_or(usual);
    for binding in &options.link_bindings {
        connection.bind(session, &binding.with(&address.name, &name, key)).await?;
    }
    if options.link_bindings.is_empty() {
        let all = ("x-match".to_owned(), Value::Text("all".to_owned()));
        let binding = Binding {
            exchange: address.name.clone(),
            queue: name.clone(),
            key: key.to_owned(),
            arguments: if kind == "headers" { vec![all] } else { Vec::new() },
        };
        connection.bind(session, &binding).await?;
    }
    Ok((name, queue.exclusive))
}

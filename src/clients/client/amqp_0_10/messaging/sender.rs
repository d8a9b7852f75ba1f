//! A link to a node.

use super::node::{self, Resolved};
use super::options::{Direction, Node, Options};
use super::{NodeAddress, SUBJECT};
use crate::amqp_0_10::{CommandNumber, Connection, Error, Message, Session};
use fairlead_kernel::Value;

/// Sends messages to where an address leads.
#[derive(Debug)]
pub struct Sender {
    session: Session,
    name: String,
    node: Node,
    subject: Option<String>,
    options: Options,
}

impl Sender {
    /// Looks up, or creates, what the address names.
    pub async fn open(
        connection: &mut Connection,
        session: Session,
        address: &NodeAddress,
    ) -> Result<Sender, Error> {
        let options = address.options(Direction::Sender)?;
        let found = node::resolve(connection, session, address, &options, Direction::Sender).await?;
        let subject = address.subject.clone();
        let (node, exchange, queue) = match found {
            Resolved::Queue => (Node::Queue, "", &*address.name),
            Resolved::Topic(_) => (Node::Topic, &*address.name, ""),
        };
        for binding in &options.link_bindings {
            let binding = binding.with(exchange, queue, subject.as_deref().unwrap_or_default());
            connection.bind(session, &binding).await?;
        }
        Ok(Sender { session, name: address.name.clone(), node, subject, options })
    }

    /// Sends a message; a subject that it has comes before the address's. With `sync` its completion is told at once.
    pub async fn send(
        &self,
        connection: &mut Connection,
        message: &mut Message,
        sync: bool,
    ) -> Result<CommandNumber, Error> {
        let own = message.header(SUBJECT).and_then(Value::as_text).map(str::to_owned);
        if own.is_none()
            && let Some(subject) = &self.subject
        {
            let headers = message.headers.get_or_insert_default();
            headers.push((SUBJECT.to_owned(), Value::Text(subject.clone())));
        }
        let exchange = match self.node {
            Node::Queue => {
                message.routing_key = Some(self.name.clone());
                ""
            }
            Node::Topic => {
                message.routing_key = own.or_else(|| self.subject.clone());
                &*self.name
            }
        };
        connection.transfer(self.session, exchange, message, sync).await
    }

    /// Waits until the broker has all that was sent, and deletes the node if the address says so.
    pub async fn close(self, connection: &mut Connection) -> Result<(), Error> {
        connection.sync(self.session).await?;
        let options = (&self.options, Direction::Sender);
        node::delete(connection, self.session, (&self.name, self.node), options).await
    }
}

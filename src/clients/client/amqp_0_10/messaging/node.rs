//! Resolves a name to a queue or an exchange on the broker, and creates it if requested.

use super::NodeAddress;
use super::options::{Direction, Node, Options};
use crate::amqp_0_10::{Connection, Error, Exchange, Queue, Session};

/// A node that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolved {
    Queue,
    /// With the exchange's type.
    Topic(String),
}

impl Resolved {
    fn node(&self) -> Node {
        match self {
            Resolved::Queue => Node::Queue,
            Resolved::Topic(_) => Node::Topic,
        }
    }
}

/// Looks the name up and creates the node if it may; makes its bindings.
pub async fn resolve(
    connection: &mut Connection,
    session: Session,
    address: &NodeAddress,
    options: &Options,
    direction: Direction,
) -> Result<Resolved, Error> {
    let found = match look(connection, session, &address.name, options.node).await? {
        Some(found) => found,
        None if options.create.is_for(direction) => create(connection, session, address, options).await?,
        None => {
            let kind = options.node.unwrap_or(Node::Queue).name();
            return Err(Error::NoNode { kind, name: address.name.clone() });
        }
    };
    if let Some(expected) = options.node
        && options.assert.is_for(direction)
        && expected != found.node()
    {
        let (expected, found) = (expected.name(), found.node().name());
        return Err(Error::OtherNode { name: address.name.clone(), expected, found });
    }
    let (exchange, queue) = match found {
        Resolved::Queue => ("", &*address.name),
        Resolved::Topic(_) => (&*address.name, ""),
    };
    let key = address.subject.as_deref().unwrap_or_default();
    for binding in &options.node_bindings {
        connection.bind(session, &binding.with(exchange, queue, key)).await?;
    }
    Ok(found)
}

/// Deletes the node of an address, if its options say so.
pub async fn delete(
    connection: &mut Connection,
    session: Session,
    (name, node): (&str, Node),
    (options, direction): (&Options, Direction),
) -> Result<(), Error> {
    if !options.delete.is_for(direction) {
        return Ok(());
    }
    match node {
        Node::Queue => connection.delete_queue(session, name, false, false).await,
        Node::Topic => connection.delete_exchange(session, name, false).await,
    }
}

/// A queue comes before an exchange of the same name, unless the other is wanted.
async fn look(
    connection: &mut Connection,
    session: Session,
    name: &str,
    wanted: Option<Node>,
) -> Result<Option<Resolved>, Error> {
    let exchange = connection.query_exchange(session, name).await?;
    let queue = connection.query_queue(session, name).await?;
    let topic = exchange.map(|exchange| Resolved::Topic(exchange.kind));
    let queue = queue.map(|_| Resolved::Queue);
    Ok(if wanted == Some(Node::Topic) { topic.or(queue) } else { queue.or(topic) })
}

async fn create(
    connection: &mut Connection,
    session: Session,
    address: &NodeAddress,
    options: &Options,
) -> Result<Resolved, Error> {
    let (name, durable) = (address.name.clone(), options.node_durable);
    match options.node.unwrap_or(Node::Queue) {
        Node::Queue => {
            let mut queue = Queue { name, durable, ..Queue::default() };
            options.node_declare.change_queue(&mut queue);
            connection.declare_queue(session, &queue).await?;
            Ok(Resolved::Queue)
        }
        Node::Topic => {
            let mut exchange = Exchange { name, durable, kind: "topic".to_owned(), ..Exchange::default() };
            options.node_declare.change_exchange(&mut exchange);
            connection.declare_exchange(session, &exchange).await?;
            Ok(Resolved::Topic(exchange.kind))
        }
    }
}

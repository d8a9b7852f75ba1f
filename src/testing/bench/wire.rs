//! A connection in the protocol that is measured, and publishes encoded for that protocol.

use crate::amqp_0_10::{Session, TransferTemplate};
use crate::amqp_1_0::{self, Link};
use clap::ValueEnum;
use fairlead_amqp_0_9_1::codec::Payload;
use fairlead_amqp_0_9_1::codec::frame::ENVELOPE_SIZE;
use fairlead_amqp_0_9_1::spec::{BasicProperties, basic};
use fairlead_bench::typical::Message;
use fairlead_client::{Connection, Consumer, ContentProgress, Error, PublishTemplate};

/// A protocol that can be measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Protocol {
    /// AMQP 0-9-1.
    #[default]
    #[value(name = "0-9-1")]
    Amqp091,
    /// AMQP 0-10.
    #[value(name = "0-10")]
    Amqp010,
    /// AMQP 1.0.
    #[value(name = "1.0")]
    Amqp100,
}

/// How a consumer is given messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credit {
    /// As many as there are; they are not acknowledged.
    Unbounded,
    /// At most so many that it has not acknowledged.
    Prefetch(u16),
}

/// An open connection, with channel 1 or a session.
#[derive(Debug)]
pub enum Wire {
    /// By AMQP 0-9-1.
    Amqp091(Connection),
    /// By AMQP 0-10.
    Amqp010(Box<Session>),
    /// By AMQP 1.0.
    Amqp100(Link),
}

impl Wire {
    /// Prepares for publishing. `to` is the exchange and the routing key, if all messages have the same.
    pub async fn start_publishing(&mut self, to: Option<(&str, &str)>, confirms: bool) -> Result<(), Error> {
        match self {
            Self::Amqp091(connection) if confirms => connection.confirm_select(1).await,
            Self::Amqp091(_) | Self::Amqp010(_) => Ok(()),
            Self::Amqp100(link) => link.attach_sender(to, confirms).await,
        }
    }

    /// Writes encoded publishes. AMQP 1.0 numbers them in place.
    pub async fn write(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        match self {
            Self::Amqp091(connection) => connection.write(bytes).await,
            Self::Amqp010(session) => session.write(bytes).await,
            Self::Amqp100(link) => link.write(bytes).await,
        }
    }

    /// Waits until the broker has sent something and reads it.
    pub async fn read(&mut self) -> Result<(), Error> {
        match self {
            Self::Amqp091(connection) => connection.read().await.map(drop),
            Self::Amqp010(session) => session.read().await,
            Self::Amqp100(link) => link.read().await,
        }
    }

    /// Reads what has come to a publisher, without waiting: a broker that objects says so here.
    pub fn listen(&mut self) -> Result<(), Error> {
        match self {
            Self::Amqp091(connection) => {
                if connection.try_read()?.is_some() {
                    while connection.next_frame()?.is_some() {}
                }
            }
            Self::Amqp010(session) => {
                session.socket.try_read()?;
                session.take_frames(|_| Ok(()))?;
            }
            Self::Amqp100(link) => link.listen()?,
        }
        Ok(())
    }

    /// A publish to an exchange by a key, all but its body. Bodies will have `body_size` bytes.
    pub fn template(&self, to: (&str, &str), persistent: bool, body_size: usize) -> Template {
        match self {
            Self::Amqp091(connection) => {
                Template::Amqp091(publish_template(connection, to, persistent, body_size))
            }
            Self::Amqp010(session) => {
                Template::Amqp010(TransferTemplate::new(to, persistent, body_size, session.frame_max))
            }
            Self::Amqp100(link) => Template::Amqp100(link.template(to, persistent, body_size)),
        }
    }

    /// A typical message, for a publisher with confirms whose messages name their own routes.
    pub fn typical_template(&self, exchange: &str, message: &Message, persistent: bool) -> Template {
        match self {
            Self::Amqp091(connection) => {
                Template::Amqp091(message.publish(exchange, persistent, connection.frame_max()))
            }
            Self::Amqp010(session) => {
                Template::Amqp010(TransferTemplate::typical(exchange, message, persistent, session.frame_max))
            }
            Self::Amqp100(_) => {
                Template::Amqp100(amqp_1_0::TransferTemplate::typical(exchange, message, persistent))
            }
        }
    }

    /// Consumes from a queue.
    pub async fn subscribe(&mut self, queue: &str, credit: Credit) -> Result<(), Error> {
        match self {
            Self::Amqp091(connection) => {
                let no_ack = credit == Credit::Unbounded;
                if let Credit::Prefetch(count) = credit {
                    connection.qos(1, count).await?;
                }
                connection.consume(1, &Consumer { queue, tag: "bench", no_ack, exclusive: false }).await
            }
            Self::Amqp010(session) => session.subscribe(queue, credit).await,
            Self::Amqp100(link) => link.subscribe(queue, credit).await,
        }
    }

    /// Takes the bodies of all whole messages that were read; bodies that came in several frames without their beginning.
    pub fn take_bodies(
        &mut self,
        progress: &mut ContentProgress,
        mut each: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match self {
            Self::Amqp091(connection) => {
                while let Some(frame) = connection.next_frame()? {
                    if progress.take(&frame.payload)?
                        && let Payload::Body(body) = frame.payload
                    {
                        each(body)?;
                    }
                }
            }
            Self::Amqp010(session) => _ = session.take_frames(each)?,
            Self::Amqp100(link) => link.take_bodies(each)?,
        }
        Ok(())
    }
}

/// A publish by AMQP 0-9-1 to an exchange by a key, all but its body.
pub fn publish_template(
    connection: &Connection,
    to: (&str, &str),
    persistent: bool,
    body_size: usize,
) -> PublishTemplate {
    let publish = basic::Publish { exchange: to.0, routing_key: to.1, ..basic::Publish::default() };
    let delivery_mode = persistent.then_some(2);
    let properties = BasicProperties { delivery_mode, ..BasicProperties::default() };
    PublishTemplate::new(1, &publish, &properties, body_size, connection.frame_max())
}

/// A publish with all but its body encoded once.
#[derive(Clone, Debug)]
pub enum Template {
    /// By AMQP 0-9-1.
    Amqp091(PublishTemplate),
    /// By AMQP 0-10.
    Amqp010(TransferTemplate),
    /// By AMQP 1.0.
    Amqp100(amqp_1_0::TransferTemplate),
}

impl Template {
    /// The size of one encoded publish, in bytes.
    pub fn encoded_size(&self) -> usize {
        match self {
            Self::Amqp091(template) => template.encoded_size(),
            Self::Amqp010(template) => template.encoded_size(),
            Self::Amqp100(template) => template.encoded_size(),
        }
    }

    /// Where the body begins in an encoded publish.
    pub fn body_at(&self) -> usize {
        match self {
            Self::Amqp091(template) => {
                let mut head = Vec::new();
                template.encode_head(&mut head);
                // A frame's envelope is in front of it but for one byte behind.
                head.len() + ENVELOPE_SIZE - 1
            }
            Self::Amqp010(template) => template.body_at(),
            Self::Amqp100(template) => template.body_at(),
        }
    }

    /// Appends one publish. `body` has the size that the template was made for.
    #[inline]
    pub fn encode(&self, body: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Amqp091(template) => template.encode(body, out),
            Self::Amqp010(template) => template.encode(body, out),
            Self::Amqp100(template) => template.encode(body, out),
        }
    }
}

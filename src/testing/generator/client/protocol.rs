//! What a client can say and hear, in any protocol.

use crate::model::{Message, Outcome};
use crate::plan::{Harm, Queue, Start};
use crate::report::Checked;

pub const HEARTBEAT_SECONDS: u16 = 10;
/// The beginnings of the names of a listener's queues in AMQP 0-10. The second one is no subscription, so it must keep
/// what its selector refuses.
pub const LISTENER: &str = "listener.";
pub const KEEPER: &str = "keeper.";
/// It selects the messages whose keys end in 0.
pub const SELECTOR: &str = "key LIKE '%0'";

/// The commands from `Declare` on are answered with [`Event::Done`], unless the client stops decoding.
pub enum Command<'a> {
    Heartbeat,
    Publish {
        number: usize,
        message: &'a Message,
        /// The exchange and the routing key.
        route: (&'a str, &'a str),
        body: &'a [u8],
    },
    Settle {
        tag: &'a str,
        outcome: Outcome,
    },
    /// Acknowledges all deliveries up to this one.
    AcknowledgeAll(&'a str),
    Declare(&'a Queue),
    /// Asks for the number of ready messages.
    Count(&'a str),
    Purge(&'a str),
    Consume {
        consumer: usize,
        queue: &'a Queue,
        prefetch: u16,
        acknowledges: bool,
        /// Whether the connection consumes on the channel that publishes.
        is_worker: bool,
        is_selective: bool,
    },
    /// Its message follows the answer.
    Get {
        consumer: usize,
        queue: &'a str,
        acknowledges: bool,
    },
    Cancel(usize),
    /// Consumes from a stream.
    Read {
        consumer: usize,
        queue: &'a str,
        start: Start,
    },
    Commit,
    Prepare,
    Rollback,
    /// Does nothing, on the channel that publishes.
    RoundTrip,
    OpenChannels(u16),
    /// Subscribes so often to all topics. The client decodes nothing afterwards.
    Listen {
        subscriptions: u64,
        is_selective: bool,
    },
    /// The client decodes nothing afterwards.
    Tamper(&'a Queue, Harm),
    /// Subscribes to all topics for their retained messages.
    ReadRetained,
    /// In MQTT, the end of the stream is the answer.
    Close,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Properties {
    /// The value of the header with the key.
    pub key: Option<String>,
    /// The length of the padding.
    pub padding: u64,
    pub priority: u8,
}

/// What only some clients report of a delivery.
#[derive(Debug, Default)]
pub struct Details {
    pub properties: Option<Properties>,
    /// The routing key.
    pub key: Option<String>,
    /// The position in a stream.
    pub offset: Option<u64>,
}

#[derive(Debug)]
pub enum Event {
    Opened,
    /// With the count, if one was asked for.
    Done(u32),
    Confirmed {
        numbers: Vec<usize>,
        is_accepted: bool,
    },
    /// The body of a message that has reached no queue.
    Returned(Vec<u8>),
    Delivered {
        consumer: usize,
        tag: String,
        is_flagged: bool,
        details: Details,
        body: Vec<u8>,
    },
    /// The body of a retained message.
    Retained(Vec<u8>),
    Cancelled {
        consumer: usize,
    },
    Blocked(bool),
    /// The broker has closed the connection or a channel. `code` is that of AMQP 0-9-1, if the protocol has one.
    Closed {
        code: Option<u16>,
        text: String,
    },
}

/// The client's side of one connection.
pub trait Codec {
    /// Writes the first bytes of the connection.
    fn open(&mut self, output: &mut Vec<u8>);
    /// Whether it has the credit for a message to this exchange and key. If necessary, it asks for that.
    fn can_publish(&mut self, _route: (&str, &str), _output: &mut Vec<u8>) -> bool {
        true
    }
    /// Whether it can end a transaction now.
    fn is_ready(&self) -> bool {
        true
    }
    /// Returns false if the protocol has no such command.
    fn send(&mut self, command: Command<'_>, output: &mut Vec<u8>) -> bool;
    /// Decodes the first frame strictly, and returns its length. 0 says that it is incomplete.
    fn receive(&mut self, input: &[u8], output: &mut Vec<u8>, events: &mut Vec<Event>) -> Checked<usize>;
}

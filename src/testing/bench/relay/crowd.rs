//! The minimum work of a broker for many connections: each message is read, and written to the next consumer
//! in turn.
//!
//! A confirm is written at once, without a disk. Acknowledgements are read and discarded.

use super::{Fault, write};
use fairlead_amqp_0_9_1::codec::{Frame, Payload, frame};
use fairlead_amqp_0_9_1::spec::basic;
use std::cell::Cell;
use std::rc::Rc;
use tokio::net::TcpStream;

thread_local! {
    /// The messages of all publishers so far.
    static TURN: Cell<usize> = const { Cell::new(0) };
}

/// A publisher whose queue has several consumers.
pub struct Publisher {
    consumers: Vec<Rc<TcpStream>>,
    confirms: bool,
    published: u64,
    output: Vec<u8>,
}

impl Publisher {
    pub fn new(consumers: Vec<Rc<TcpStream>>, confirms: bool) -> Publisher {
        Publisher { consumers, confirms, published: 0, output: Vec::new() }
    }

    /// Takes a frame that came over `stream` as `bytes`. The body of a message is one frame.
    pub async fn take(&mut self, stream: &TcpStream, frame: &Frame<'_>, bytes: &[u8]) -> Result<(), Fault> {
        match frame.payload {
            Payload::Method(_) | Payload::Heartbeat => {}
            Payload::Header { .. } => {
                self.output.clear();
                frame::encode_method(&mut self.output, frame.channel, &basic::Deliver::default());
                self.output.extend_from_slice(bytes);
            }
            Payload::Body(_) => {
                self.output.extend_from_slice(bytes);
                let turn = TURN.replace(TURN.get() + 1);
                write(&self.consumers[turn % self.consumers.len()], &self.output).await?;
                self.published += 1;
                if self.confirms {
                    self.output.clear();
                    let confirm = basic::Ack { delivery_tag: self.published, multiple: false };
                    frame::encode_method(&mut self.output, frame.channel, &confirm);
                    write(stream, &self.output).await?;
                }
            }
        }
        Ok(())
    }
}

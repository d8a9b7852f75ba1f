//! Encodes many transfers into one buffer.

use super::CHANNEL;
use fairlead_amqp_1_0::codec::{Encoded, Writer, code, frame};
use fairlead_amqp_1_0::message::address_of;
use fairlead_amqp_1_0::spec::{Header, Properties, Transfer, descriptor};
use fairlead_bench::typical::{CONTENT_TYPE, Message};

/// The offset of the delivery id in a frame: after the descriptor, the list's header, the handle and a format code.
const ID_AT: usize = frame::HEADER_SIZE + 8;
/// The offset of the delivery tag: after the id, a format code and a length.
const TAG_AT: usize = ID_AT + 6;

/// A message in one frame, encoded up to its body.
#[derive(Clone, Debug)]
pub struct TransferTemplate {
    head: Vec<u8>,
    body_size: usize,
}

impl TransferTemplate {
    /// `to` is the address for a link without a target.
    pub fn new(to: Option<&str>, settled: bool, persistent: bool, body_size: usize) -> Self {
        Self::with_sections(settled, persistent, body_size, |writer| {
            if to.is_some() {
                writer.composite(&Properties { to, ..Properties::default() });
            }
        })
    }

    /// An unsettled typical message, for a link without a target.
    pub fn typical(exchange: &str, message: &Message, persistent: bool) -> Self {
        let id = Writer::collect(|writer| writer.string(&String::from_utf8_lossy(&message.id)));
        Self::with_sections(false, persistent, message.body_size, |writer| {
            writer.composite(&Properties {
                message_id: Some(Encoded(&id)),
                to: Some(&address_of(exchange, &message.key)),
                content_type: Some(CONTENT_TYPE),
                creation_time: Some(message.timestamp.cast_signed() * 1000),
                ..Properties::default()
            });
            writer.descriptor(descriptor::APPLICATION_PROPERTIES);
            writer.map(|writer| {
                for (name, value) in &message.headers {
                    writer.string(name);
                    writer.string(value);
                }
            });
        })
    }

    fn with_sections(
        settled: bool,
        persistent: bool,
        body_size: usize,
        write_sections: impl FnOnce(&mut Writer<'_>),
    ) -> Self {
        let transfer = Transfer {
            // This value reserves four bytes.
            delivery_id: Some(u32::MAX),
            delivery_tag: Some(&[0; 4]),
            message_format: Some(0),
            settled: Some(settled),
            ..Transfer::default()
        };
        let mut head = Vec::new();
        frame::write(&mut head, frame::AMQP, CHANNEL, &transfer);
        let mut writer = Writer::new(&mut head);
        // RabbitMQ before 4.2 treats a message without a header as durable.
        writer.composite(&Header { durable: Some(persistent), ..Header::default() });
        write_sections(&mut writer);
        writer.descriptor(descriptor::DATA);
        writer.length_prefix(code::BINARY_8, body_size);
        frame::set_size(&mut head, body_size);
        Self { head, body_size }
    }

    /// The size of one encoded transfer, in bytes.
    pub fn encoded_size(&self) -> usize {
        self.head.len() + self.body_size
    }

    /// Where the body begins in an encoded transfer.
    pub fn body_at(&self) -> usize {
        self.head.len()
    }

    /// Appends one transfer. `body` has the size that the template was made for.
    #[inline]
    pub fn encode(&self, body: &[u8], out: &mut Vec<u8>) {
        debug_assert_eq!(body.len(), self.body_size);
        out.extend_from_slice(&self.head);
        out.extend_from_slice(body);
    }
}

/// Sets the delivery id and tag of an encoded transfer.
#[inline]
pub(super) fn set_number(transfer: &mut [u8], number: u32) {
    transfer[ID_AT..ID_AT + 4].copy_from_slice(&number.to_be_bytes());
    transfer[TAG_AT..TAG_AT + 4].copy_from_slice(&number.to_be_bytes());
}

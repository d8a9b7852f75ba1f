//! The client side of AMQP 1.0 for a bridge. Messages use one session. Declarations use another one, because RabbitMQ
//! ends the session in which it refuses access.
//!
//! - `receiver`, `sender`: the link of a source, and that of a target.
//! - `management`, `calls`: declarations, by the management node that Fairlead and RabbitMQ have.

mod calls;
mod management;
mod receiver;
mod sender;

use super::socket::{Decoded, Session, malformed};
use crate::pump::Job;
use crate::pump::end::{Cause, Event, Failure, Peer, Request, Role, Room};
use crate::route::{Source, Target};
use fairlead_amqp_1_0::codec::frame;
use fairlead_amqp_1_0::message::address_of;
use fairlead_amqp_1_0::spec::{self, Close, amqp_error, link_error};
use fairlead_client::amqp_1_0 as client;
use fairlead_kernel::Message;
use management::Management;
use receiver::Receiver;
use sender::Sender;
use std::ops::Range;
use std::sync::Arc;

/// The largest frame in either direction, in bytes.
pub(super) const FRAME_MAX: u32 = 128 << 10;
const MESSAGES: u16 = 0;
const DECLARATIONS: u16 = 1;

pub(super) struct Amqp100 {
    session: client::Session,
    receiver: Receiver,
    sender: Sender,
    management: Management,
    /// Whether requests name an address in place of a queue.
    is_address: bool,
    is_closing: bool,
}

/// Classifies the error with which the broker has ended a link or a session, or has rejected a message.
fn failure(error: Option<spec::Error<'_>>) -> Failure {
    let Some(spec::Error { condition, description, .. }) = error else {
        return Failure::other("the broker ended the link without a reason");
    };
    let text = description.unwrap_or_default();
    let cause = match condition {
        amqp_error::NOT_FOUND | amqp_error::RESOURCE_DELETED => Cause::NotFound,
        link_error::MESSAGE_SIZE_EXCEEDED | amqp_error::DECODE_ERROR | amqp_error::INVALID_FIELD => {
            Cause::Message
        }
        amqp_error::UNAUTHORIZED_ACCESS => Failure::of_peer(403, text).cause,
        amqp_error::PRECONDITION_FAILED => Failure::of_peer(406, text).cause,
        _ => Cause::Other,
    };
    Failure { cause, text: format!("the broker replied {condition:.100} {text:.400}") }
}

fn connection_failure(error: client::Error) -> Failure {
    match error {
        client::Error::Frame(_) | client::Error::Decode(_) => malformed(error),
        _ => Failure::other(error.to_string()),
    }
}

/// Whether this end of the bridge is given by an address.
pub(super) fn is_address(job: &Job, role: Role) -> bool {
    matches!(
        (role, &job.route.source, &job.route.target),
        (Role::Source, Source::Address(_), _) | (Role::Target, _, Target::Address(_))
    )
}

impl Amqp100 {
    /// Returns the session with its first frames.
    pub(super) fn begin(
        job: &Job,
        role: Role,
        peer: &Peer,
        frame_max: u32,
        max_size: u64,
    ) -> (Amqp100, Vec<u8>) {
        let mut out = Vec::new();
        let end = Amqp100 {
            session: client::Session::begin(MESSAGES, frame_max, max_size, &mut out).truncating(),
            receiver: Receiver::new(&job.key, peer, max_size),
            sender: Sender::new(job, peer),
            management: Management::new(frame_max),
            is_address: is_address(job, role),
            is_closing: false,
        };
        (end, out)
    }

    fn handle(
        &mut self,
        event: client::Event<'_>,
        room: &mut Room,
        out: &mut Vec<u8>,
    ) -> Result<Option<Event>, Failure> {
        Ok(match event {
            client::Event::Ended(_) if self.is_closing => {
                frame::write(out, frame::AMQP, 0, &Close::default());
                None
            }
            _ if self.is_closing => None,
            client::Event::Attached(_, attach) if attach.role == spec::role::SENDER => {
                Some(self.receiver.attached())
            }
            client::Event::Attached(_, attach) => {
                self.sender.attached(&attach);
                None
            }
            client::Event::Delivery(_, delivery) => Some(self.receiver.take(delivery, room)),
            client::Event::Outcome(disposition) => self.sender.outcome(&disposition),
            client::Event::Detached(_, error) | client::Event::Ended(error) => {
                let failure = failure(error);
                // A refused link must not be taken for the rejection of the message that waits for it.
                return Err(if self.sender.has_sent() { failure } else { Failure::other(failure.text) });
            }
        })
    }
}

impl Session for Amqp100 {
    fn request(&mut self, request: Request, out: &mut Vec<u8>) {
        match request {
            Request::Consume { queue, tag, window, arguments, origin_ids } => {
                let address = if self.is_address { queue } else { address_of("", &queue) };
                let link =
                    receiver::Subscription { address: &address, name: &tag, window, arguments, origin_ids };
                self.receiver.attach(&mut self.session, &link, out);
            }
            Request::Resize(window) => self.receiver.drain(&mut self.session, Some(window), out),
            Request::Cancel => self.receiver.drain(&mut self.session, None, out),
            Request::InspectQueue(address) if self.is_address => self.management.probe(&address, out),
            Request::InspectExchange(name) => self.management.probe(&address_of(&name, ""), out),
            Request::InspectQueue(name) | Request::InspectKind(name) => {
                self.management.call(calls::on_queue("GET", &name), out)
            }
            Request::DeleteQueue(name) => self.management.call(calls::on_queue("DELETE", &name), out),
            Request::DeclareQueue(name, arguments) => {
                self.management.call(calls::declare_queue(&name, &arguments), out)
            }
            Request::DeclareExchange(name, kind) => {
                self.management.call(calls::declare_exchange(&name, kind), out)
            }
            Request::Bind(queue, binding) => self.management.call(calls::bind(&queue, &binding), out),
            Request::Unbind(queue, binding) => self.management.call(calls::unbind(&queue, binding), out),
        }
    }

    fn publish(&mut self, message: &Arc<Message>, out: &mut Vec<u8>) -> Result<(), String> {
        self.sender.push(&mut self.session, message, out)
    }

    fn end_batch(&mut self, out: &mut Vec<u8>) {
        if !self.is_closing {
            self.sender.flush(&mut self.session, out);
        }
    }

    fn accept(&mut self, positions: Range<usize>, out: &mut Vec<u8>) {
        self.receiver.accept(&self.session, positions, out);
    }

    fn heartbeat(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(&frame::HEARTBEAT);
    }

    /// The session ends first, because only its end shows that the broker has processed the settlements.
    fn close(&mut self, out: &mut Vec<u8>) {
        self.is_closing = true;
        self.session.end(out);
    }

    fn decode(
        &mut self,
        input: &[u8],
        room: &mut Room,
        events: &mut Vec<Event>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Failure> {
        let mut decoded = Decoded { consumed: 0, is_stalled: false };
        while let Some(frame) =
            frame::read(&input[decoded.consumed..], FRAME_MAX as usize).map_err(malformed)?
        {
            if room.is_full() && self.receiver.is_attached() && self.session.is_transfer(&frame) {
                decoded.is_stalled = true;
                break;
            }
            match self.session.receive(&frame, out).map_err(connection_failure)? {
                Some(event) => events.extend(self.handle(event, room, out)?),
                None if self.is_closing => {}
                None => events.extend(self.management.receive(&frame, out)?.map(Event::Reply)),
            }
            decoded.consumed += frame.size;
        }
        if !self.is_closing {
            events.extend(self.receiver.advance(&mut self.session, out));
        }
        Ok(decoded)
    }
}

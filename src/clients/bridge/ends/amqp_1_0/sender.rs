//! The link on which a bridge sends messages.

use super::failure;
use crate::pump::Job;
use crate::pump::end::{Cause, Event, Peer, Product, size_of_message};
use crate::route;
use fairlead_amqp_1_0::bridging::tag_of;
use fairlead_amqp_1_0::codec::{Composite, Encoded, Symbols};
use fairlead_amqp_1_0::message::{address_of, encode_stored, with_to};
use fairlead_amqp_1_0::spec::{
    Attach, Disposition, Rejected, Source, Target, descriptor, role, sender_settle_mode,
};
use fairlead_client::amqp_1_0::{Handle, Session};
use fairlead_kernel::{Message, MessageView};
use std::collections::VecDeque;
use std::sync::Arc;

const OUTCOMES: [&str; 4] =
    ["amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list"];

pub(super) struct Sender {
    name: String,
    /// `None` if each message has its own exchange or routing key.
    address: Option<String>,
    has_origin_ids: bool,
    /// Whether `released` means that no queue is bound. In the standard, it only asks for another attempt.
    releases_unroutable: bool,
    /// The link is attached for the first message, because its queue may have to be declared before.
    handle: Option<Handle>,
    max_message_size: u64,
    /// The messages that wait for credit. The bridge's window limits them.
    waiting: VecDeque<Arc<Message>>,
    sent: u64,
}

/// Attaches a link that sends to this address, or to the address of each message.
pub(super) fn attach(session: &mut Session, name: &str, address: Option<&str>, out: &mut Vec<u8>) -> Handle {
    let source = Source { outcomes: Symbols::Listed(&OUTCOMES), ..Source::default() }.to_bytes();
    let target = Target { address, ..Target::default() }.to_bytes();
    let attach = Attach {
        name,
        role: role::SENDER,
        snd_settle_mode: sender_settle_mode::UNSETTLED,
        source: Some(Encoded(&source)),
        target: Some(Encoded(&target)),
        ..Attach::default()
    };
    session.attach(&attach, out)
}

impl Sender {
    pub(super) fn new(job: &Job, peer: &Peer) -> Sender {
        let address = match &job.route.target {
            route::Target::Address(address) => Some(address.clone()),
            route::Target::Queue(queue) => Some(address_of("", &queue.name)),
            route::Target::Exchange { name: Some(name), key: Some(key) } => Some(address_of(name, key)),
            route::Target::Exchange { .. } => None,
        };
        Sender {
            name: format!("bridge.{}", job.key.1),
            address,
            has_origin_ids: peer.has_origin_ids,
            releases_unroutable: matches!(peer.product, Product::Fairlead | Product::RabbitMq),
            handle: None,
            max_message_size: u64::MAX,
            waiting: VecDeque::new(),
            sent: 0,
        }
    }

    pub(super) fn attached(&mut self, attach: &Attach<'_>) {
        self.max_message_size = attach.max_message_size.filter(|size| *size > 0).unwrap_or(u64::MAX);
    }

    pub(super) fn has_sent(&self) -> bool {
        self.sent > 0
    }

    pub(super) fn push(
        &mut self,
        session: &mut Session,
        message: &Arc<Message>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (size, limit) = (size_of_message(message) as u64, self.max_message_size);
        if size > limit {
            return Err(format!("the message size is {size} bytes, but the target takes at most {limit}"));
        }
        self.handle.get_or_insert_with(|| attach(session, &self.name, self.address.as_deref(), out));
        self.waiting.push_back(Arc::clone(message));
        Ok(())
    }

    /// Sends the messages for which there is credit.
    pub(super) fn flush(&mut self, session: &mut Session, out: &mut Vec<u8>) {
        let (Some(handle), mut prefix) = (self.handle, Vec::new()) else { return };
        while session.can_send(handle)
            && let Some(message) = self.waiting.pop_front()
        {
            let view = Message::view(&message);
            let addressed = self
                .address
                .is_none()
                .then(|| with_to(view.head, &address_of(view.exchange, view.routing_key)));
            prefix.clear();
            let (_, footer) = encode_stored(
                &MessageView { head: addressed.as_deref().unwrap_or(view.head), ..view },
                &mut prefix,
            );
            let body = message.body.iter().map(|segment| &segment[..]);
            let parts: Vec<&[u8]> = [&prefix[..]].into_iter().chain(body).chain([footer]).collect();
            match view.origin_id().filter(|_| self.has_origin_ids) {
                Some(id) => session.send_tagged(handle, &tag_of(id), false, &parts, out),
                None => session.send(handle, false, &parts, out),
            }
            self.sent += 1;
        }
    }

    /// The number of the latest publish with this delivery id, or 0 if there is none.
    fn number_of(&self, id: u32) -> u64 {
        self.sent.saturating_sub((self.sent as u32).wrapping_sub(1).wrapping_sub(id).into())
    }

    pub(super) fn outcome(&self, disposition: &Disposition<'_>) -> Option<Event> {
        let [from, to] =
            [disposition.first, disposition.last.unwrap_or(disposition.first)].map(|id| self.number_of(id));
        let state = disposition.state.unwrap_or(Encoded::NULL);
        let rejection = || {
            Some(failure(state.decode::<Rejected<'_>>().ok()?.error)).filter(|it| it.cause != Cause::Other)
        };
        Some(match state.descriptor() {
            _ if from == 0 => return None,
            Some(descriptor::ACCEPTED) => Event::Confirmed { from, to, accepted: true },
            Some(descriptor::RELEASED) if self.releases_unroutable => {
                Event::Declined { from, to, failure: None }
            }
            Some(descriptor::REJECTED) if rejection().is_some() => {
                Event::Declined { from, to, failure: rejection() }
            }
            None | Some(descriptor::RECEIVED) if !disposition.settled => return None,
            _ => Event::Confirmed { from, to, accepted: false },
        })
    }
}

//! The link from which a bridge takes messages. Its credit and its unsettled deliveries together fill the window.

use crate::pump::Key;
use crate::pump::end::{Depth, Event, Peer, Room};
use crate::route::Arguments;
use bytes::Bytes;
use fairlead_amqp_1_0::bridging::{CAPABILITY, TagReader};
use fairlead_amqp_1_0::codec::{Composite, Encoded, Symbols, Writer};
use fairlead_amqp_1_0::message::received_message;
use fairlead_amqp_1_0::spec::{Attach, Released, Source, Target, role, sender_settle_mode};
use fairlead_client::amqp_1_0::{Delivery, Handle, Session};
use fairlead_kernel::{Body, MessageView, Overlay};
use std::collections::VecDeque;
use std::sync::Arc;

/// The AMQP 0-9-1 properties of a persistent message: the flag of `delivery-mode`, and its value.
const PERSISTENT: [u8; 3] = [0x10, 0, 2];

/// The fields of [`Request::Consume`](crate::pump::end::Request::Consume).
pub(super) struct Subscription<'a> {
    pub(super) address: &'a str,
    pub(super) name: &'a str,
    pub(super) window: u32,
    pub(super) arguments: Arguments,
    pub(super) origin_ids: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Attaching,
    Consuming,
    /// The consumer is cancelled, and the broker is using up the credit.
    Draining,
    /// The link stays until its deliveries are settled, because a detach would return them to their queue.
    Settling,
}

pub(super) struct Receiver {
    link: Option<(Handle, Phase)>,
    window: u32,
    unsettled: VecDeque<u32>,
    /// Only if the broker offers origin ids.
    tags: Option<TagReader>,
    wants_origin_ids: bool,
}

impl Receiver {
    pub(super) fn new((vhost, name): &Key, peer: &Peer) -> Receiver {
        let tags = peer.has_origin_ids.then(|| TagReader::of_bridge(vhost, name));
        Receiver { link: None, window: 0, unsettled: VecDeque::new(), tags, wants_origin_ids: false }
    }

    pub(super) fn attach(
        &mut self,
        session: &mut Session,
        subscription: &Subscription<'_>,
        out: &mut Vec<u8>,
    ) {
        self.advance(session, out);
        self.wants_origin_ids = subscription.origin_ids && self.tags.is_some();
        let (released, target) = (Released {}.to_bytes(), Target::default().to_bytes());
        let (address, default_outcome) = (Some(subscription.address), Some(Encoded(&released)));
        let source = Source { address, default_outcome, ..Source::default() }.to_bytes();
        // The priority is the only argument that a route allows.
        let priority =
            subscription.arguments.first().and_then(|(_, it)| i32::try_from(it.as_integer()?).ok());
        let properties = priority.map(|priority| {
            Writer::collect(|writer| {
                writer.map(|map| {
                    map.symbol("rabbitmq:priority");
                    map.int(priority);
                });
            })
        });
        let attach = Attach {
            name: subscription.name,
            role: role::RECEIVER,
            snd_settle_mode: sender_settle_mode::UNSETTLED,
            source: Some(Encoded(&source)),
            target: Some(Encoded(&target)),
            desired_capabilities: Symbols::Listed(if self.wants_origin_ids { &[CAPABILITY] } else { &[] }),
            properties: properties.as_deref().map(Encoded),
            ..Attach::default()
        };
        (self.link, self.window) =
            (Some((session.attach(&attach, out), Phase::Attaching)), subscription.window);
    }

    pub(super) fn attached(&mut self) -> Event {
        self.link = self.link.map(|(handle, _)| (handle, Phase::Consuming));
        Event::Reply(Ok(Depth::default()))
    }

    pub(super) fn is_attached(&self) -> bool {
        self.link.is_some_and(|(_, phase)| phase != Phase::Attaching)
    }

    pub(super) fn drain(&mut self, session: &mut Session, out: &mut Vec<u8>) {
        let Some((handle, phase)) = &mut self.link else { return };
        *phase = Phase::Draining;
        if session.credit(*handle) > 0 {
            session.grant(*handle, 0, true, out);
        }
    }

    pub(super) fn take(&mut self, delivery: Delivery<'_>, room: &mut Room) -> Event {
        self.unsettled.push_back(delivery.id);
        let bytes = Bytes::from(delivery.message.into_owned());
        let Ok(mut message) = received_message(&bytes) else {
            let body = Body::Segments(std::slice::from_ref(&bytes));
            let wrapped =
                MessageView { persistent: true, head: &PERSISTENT, body, ..MessageView::EMPTY }.to_shared();
            room.take(&wrapped);
            return Event::Malformed(wrapped);
        };
        let tags = self.tags.as_mut().filter(|_| self.wants_origin_ids);
        message.overlay = tags.and_then(|tags| tags.read(&delivery.tag)).map(Overlay::of_origin);
        room.take(&message);
        Event::Delivery(Arc::new(message))
    }

    /// The session has no other receiving link, so a range contains no other deliveries.
    pub(super) fn accept(&mut self, session: &Session, count: usize, out: &mut Vec<u8>) {
        let mut ids = self.unsettled.drain(..count);
        if let Some(first) = ids.next() {
            session.accept(first, ids.next_back().unwrap_or(first), out);
        }
    }

    /// Renews the credit, or continues a cancellation. Returns the reply to the cancellation when it is due.
    pub(super) fn advance(&mut self, session: &mut Session, out: &mut Vec<u8>) -> Option<Event> {
        let (handle, phase) = self.link?;
        let credit = session.credit(handle);
        let free = self.window.saturating_sub(credit + self.unsettled.len() as u32);
        match phase {
            Phase::Consuming if free > 0 => session.grant(handle, free, false, out),
            Phase::Draining if credit == 0 => {
                self.link = Some((handle, Phase::Settling));
                return Some(Event::Reply(Ok(Depth::default())));
            }
            Phase::Settling if self.unsettled.is_empty() => {
                session.detach(handle, out);
                self.link = None;
            }
            _ => {}
        }
        None
    }
}

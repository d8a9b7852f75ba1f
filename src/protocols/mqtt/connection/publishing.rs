//! Translates the client's PUBLISH packets for the engine.

use super::{RECEIVE_MAXIMUM, Settings, TOPIC_ALIASES};
use crate::codec::primitives::{self, Reader, property};
use crate::codec::publish::{Incoming, Properties};
use crate::codec::{Version, control};
use crate::fault::reason;
use crate::message::{self, Marks};
use crate::session::inbound::{Staged, Unanswered};
use crate::session::{MAIN, OWN, State, Will};
use crate::{Fault, topic};
use bytes::Bytes;
use fairlead_adapter::{Composed, ComposedBatch, Fate};
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_kernel::session::{OwnedPublish, Publish};
use fairlead_kernel::{Body, ConnectionId, MessageView, Origin, Time};

/// The size of the pieces of a large payload.
const SEGMENT: usize = 256 * 1024;

/// The publishes of one read buffer.
#[derive(Debug, Default)]
pub struct Batch<'a> {
    pub(super) composed: ComposedBatch<'a>,
    /// The last packet in `composed` and its publish, if an equal packet would give an equal publish.
    last: Option<(Incoming<'a>, Publish<'a>)>,
    head: Vec<u8>,
}

impl<'a> Batch<'a> {
    /// Adds a packet that differs from the previous one only in its id and payload. Returns false for any other.
    #[inline]
    pub(super) fn push_if_alike(&mut self, packet: &Incoming<'a>, state: &mut State) -> bool {
        let Some((last, publish)) = &self.last else { return false };
        if (packet.qos, packet.retain, packet.topic, packet.properties)
            != (last.qos, false, last.topic, last.properties)
        {
            return false;
        }
        let confirm = (packet.qos > 0).then(|| expect_answer(state, packet, false, None));
        self.composed.push_alike(Publish {
            message: MessageView { body: Body::Slice(packet.payload), ..publish.message },
            confirm,
            ..*publish
        });
        true
    }

    pub(super) fn drain(&mut self, publish: impl FnOnce(&mut [Publish<'_>])) {
        self.last = None;
        self.composed.drain(publish);
    }
}

/// Where the payload of a packet is.
#[derive(Clone, Copy)]
pub(super) enum Payload<'a, 'c> {
    InBuffer(Incoming<'a>),
    /// It is the end of these bytes.
    Collected(&'c Bytes),
}

/// What the translation needs from the connection.
pub(super) struct Context<'c> {
    pub(super) settings: &'c Settings,
    pub(super) connection: ConnectionId,
    pub(super) state: &'c mut State,
}

#[derive(Debug, Default)]
pub(super) struct Publisher {
    /// The topic of each alias that the client has set.
    aliases: Vec<(u16, Box<str>)>,
}

#[inline]
fn expect_answer(
    state: &mut State,
    packet: &Incoming<'_>,
    is_repeated: bool,
    fault: Option<Box<Fault>>,
) -> u64 {
    let is_decided = is_repeated || fault.is_some();
    let number =
        state.inbound.unanswered.push(Unanswered { id: packet.id, qos: packet.qos, is_repeated, fault });
    if is_decided {
        state.inbound.unanswered.decide(number, Fate::Accepted);
    }
    number
}

fn checked<'m>(
    exchange: &'m str,
    key: &'m str,
    head: &'m [u8],
    publisher: ConnectionId,
    now: Time,
) -> Result<Publish<'m>, Fault> {
    let message = MessageView {
        origin: Origin::Amqp091,
        publisher,
        exchange,
        routing_key: key,
        head,
        ..MessageView::EMPTY
    };
    checked_publish(MAIN, message, now).map_err(|text| Fault::new(reason::IMPLEMENTATION_SPECIFIC, text))
}

impl Publisher {
    /// The topic of a packet, which may set an alias or use one.
    fn resolve<'t>(&'t mut self, topic: &'t str, alias: Option<u16>) -> Result<&'t str, Fault> {
        let Some(alias) = alias else { return topic::check_syntax(topic).map(|()| topic) };
        if !(1..=TOPIC_ALIASES).contains(&alias) {
            return Err(Fault::new(
                reason::INVALID_TOPIC_ALIAS,
                format!("invalid topic alias, expected 1 to {TOPIC_ALIASES}"),
            ));
        }
        if topic.is_empty() {
            let found = self.aliases.iter().find(|(known, _)| *known == alias);
            return found
                .map(|(_, topic)| &**topic)
                .ok_or_else(|| Fault::protocol("the topic alias is not set"));
        }
        topic::check_syntax(topic)?;
        self.aliases.retain(|(known, _)| *known != alias);
        self.aliases.push((alias, topic.into()));
        Ok(topic)
    }

    /// Passes a packet on, or prepares its refusal. Without a payload, it only sets its topic alias. An error closes the
    /// connection.
    pub(super) fn publish<'a>(
        &mut self,
        packet: &Incoming<'_>,
        payload: Option<Payload<'a, '_>>,
        context: Context<'_>,
        batch: &mut Batch<'a>,
    ) -> Result<(), Fault> {
        let (Context { settings, connection, state }, mut properties) = (context, Properties::default());
        let (mut expiry, mut alias) = (None, None);
        Reader(packet.properties).each_property(|id, value| match id {
            property::MESSAGE_EXPIRY => value.long().map(|seconds| expiry = Some(seconds)).map(|()| true),
            property::TOPIC_ALIAS => value.short().map(|number| alias = Some(number)).map(|()| true),
            _ => properties.read(id, value),
        })?;
        let topic = self.resolve(primitives::text(packet.topic)?, alias)?;
        batch.last = None;
        let Some(payload) = payload else { return Ok(()) };
        if packet.qos == 2 && !state.inbound.unreleased.insert(packet.id) {
            expect_answer(state, packet, true, None);
            return Ok(());
        }
        if state.replies.version == Version::V5 && state.inbound.unreleased.len() > RECEIVE_MAXIMUM.into() {
            return Err(Fault::new(
                reason::RECEIVE_MAXIMUM_EXCEEDED,
                format!("more than {RECEIVE_MAXIMUM} publishes with QoS 2 are not released"),
            ));
        }
        let (key, publisher) =
            (topic::swapped(topic), state.filters.has_no_local.then_some(&*state.client_id));
        batch.head.clear();
        let marks = Marks { qos: packet.qos, retain: packet.retain, publisher };
        let translated = topic::check_supported(topic)
            .and_then(|()| message::encode(marks, &properties, expiry, &mut batch.head));
        let publish = match translated
            .and_then(|()| checked(&settings.exchange, &key, &batch.head, connection, state.now))
        {
            Ok(publish) => publish,
            Err(fault) if packet.qos == 0 => return Err(fault),
            Err(fault) => {
                expect_answer(state, packet, false, Some(Box::new(fault)));
                return Ok(());
            }
        };
        let publish = Publish {
            confirm: (packet.qos > 0).then(|| expect_answer(state, packet, false, None)),
            independent: packet.qos > 0,
            ..publish
        };
        let recorded_id = (packet.qos == 2 && state.ledger.is_some()).then_some(packet.id);
        let is_staged = packet.retain || recorded_id.is_some() || !state.inbound.staged.is_empty();
        let segments: Vec<Bytes>;
        let body = match payload {
            Payload::InBuffer(packet) if !is_staged => {
                let MessageView { origin, persistent, publisher, exchange, head, .. } = publish.message;
                let bare = publish.with_message(MessageView {
                    origin,
                    persistent,
                    publisher,
                    body: Body::Slice(packet.payload),
                    ..MessageView::EMPTY
                });
                batch.composed.push(bare, Composed { exchange, key: &key, head, user_id: None });
                state.owner.has_bypassed = true;
                batch.last = (packet.qos < 2).then_some((packet, bare));
                return Ok(());
            }
            Payload::InBuffer(packet) => Body::Slice(packet.payload),
            Payload::Collected(bytes) => {
                segments = packet.payload.chunks(SEGMENT).map(|chunk| bytes.slice_ref(chunk)).collect();
                Body::Segments(&segments)
            }
        };
        let publish =
            OwnedPublish::of(&Publish { message: MessageView { body, ..publish.message }, ..publish });
        state.inbound.staged.push(Staged { publish, retain: packet.retain, recorded_id });
        Ok(())
    }
}

/// Translates the will of a CONNECT packet.
pub(super) fn will_of(will: &control::Will<'_>, context: &Context<'_>) -> Result<Will, Fault> {
    topic::check_syntax(will.topic).and_then(|()| topic::check_supported(will.topic))?;
    let (key, mut head) = (topic::swapped(will.topic), Vec::new());
    message::encode(
        Marks { qos: will.qos, retain: will.retain, publisher: None },
        &will.properties,
        will.expiry,
        &mut head,
    )?;
    let publish = checked(&context.settings.exchange, &key, &head, context.connection, context.state.now)?;
    // The engine ignores the session with the user's permissions after a refused publish. It checks publishes in both.
    let publish = Publish {
        session: OWN,
        message: MessageView { body: Body::Slice(will.payload), ..publish.message },
        ..publish
    };
    Ok(Will { publish: OwnedPublish::of(&publish), retain: will.retain, delay: will.delay })
}

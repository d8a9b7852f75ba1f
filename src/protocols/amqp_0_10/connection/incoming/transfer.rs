//! Turns a message.transfer of the peer into a publish.

use super::batch::Batch;
use crate::codec::frame::split_command;
use crate::connection::Connection;
use crate::connection::closing::code_of;
use crate::error::{Fault, ProtocolError};
use crate::handshake::Opened;
use crate::session::{AssembledCommand, State};
use crate::spec::message::{AcceptMode, Transfer};
use crate::translate::HEAD_READER;
use crate::translate::{HeadFacts, inspect, stamped, without_body};
use bytes::Bytes;
use fairlead_kernel::delay::due_time;
use fairlead_kernel::ids::{ConnectionId, Origin, SessionId};
use fairlead_kernel::message::{Body, Message, MessageView};
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::{OwnedPublish, Publish};
use fairlead_kernel::{HeadReader, Time};
use std::sync::Arc;

/// A decoded transfer that its session has accepted.
struct ReceivedTransfer<'a> {
    exchange: &'a str,
    facts: HeadFacts<'a>,
    due: Option<Time>,
    user_id: Option<&'a str>,
    confirm: Option<u64>,
    transacted: bool,
    publisher: ConnectionId,
}

impl Connection {
    /// Publishes a transfer that lies completely in the read buffer: command, header, body.
    #[inline]
    pub(crate) fn publish<'a>(
        &mut self,
        channel: u16,
        (command, head, body): (&'a [u8], &'a [u8], Body<'a>),
        batch: &mut Batch<'a>,
    ) -> Result<(), ProtocolError> {
        let Some(received) = self.take_transfer(channel, command, head)? else { return Ok(()) };
        if let Some(time) = self.stamp {
            // The header changes, so the message is copied like one whose frames were joined.
            let body = match body {
                Body::Slice(slice) => vec![Bytes::copy_from_slice(slice)],
                Body::Segments(segments) => segments.to_vec(),
            };
            self.publish_owned(channel, &received, stamped(head, time).into(), body);
            return Ok(());
        }
        batch.complete.push(Publish {
            session: SessionId(channel),
            message: MessageView {
                origin: Origin::Amqp010,
                persistent: received.facts.persistent,
                publisher: received.publisher,
                exchange: received.exchange,
                routing_key: received.facts.routing_key,
                head,
                body,
                overlay: None,
                shared: None,
            },
            time_to_live: received.facts.time_to_live,
            priority: received.facts.priority,
            mandatory: false,
            transacted: received.transacted,
            extra_keys: false,
            due: received.due,
            independent: false,
            source: Source::Client,
            user_id: received.user_id,
            confirm: received.confirm,
        });
        Ok(())
    }

    /// Handles a command whose frames were joined.
    pub(crate) fn handle_assembled(
        &mut self,
        channel: u16,
        whole: AssembledCommand,
    ) -> Result<(), ProtocolError> {
        if code_of(&whole.command) != Transfer::CODE {
            if whole.header.is_empty() && whole.body.is_empty() {
                return self.command(channel, &whole.command);
            }
            return self.content_without_transfer(channel, &whole.command);
        }
        let AssembledCommand { command, header, body, has_body } = whole;
        let Some(received) = self.take_transfer(channel, &command, &header)? else { return Ok(()) };
        let stamped = self.stamp.map(|time| stamped(&header, time));
        let head = stamped.as_deref().unwrap_or(&header);
        let head = if has_body { Bytes::copy_from_slice(head) } else { without_body(head) };
        self.publish_owned(channel, &received, head, body);
        Ok(())
    }

    /// Publishes a copy of a transfer.
    fn publish_owned(
        &mut self,
        channel: u16,
        received: &ReceivedTransfer<'_>,
        head: Bytes,
        body: Vec<Bytes>,
    ) {
        let message = Message {
            origin: Origin::Amqp010,
            persistent: received.facts.persistent,
            publisher: received.publisher,
            exchange: received.exchange.into(),
            routing_key: received.facts.routing_key.into(),
            head,
            body,
            overlay: None,
        };
        self.published.push_back(OwnedPublish {
            session: SessionId(channel),
            message: Arc::new(message),
            time_to_live: received.facts.time_to_live,
            priority: received.facts.priority,
            mandatory: false,
            transacted: received.transacted,
            extra_keys: false,
            due: received.due,
            independent: false,
            user_id: received.user_id.map(Into::into),
            confirm: received.confirm,
        });
    }

    /// Gives the command its number, and decodes it.
    #[inline]
    fn take_transfer<'a>(
        &mut self,
        channel: u16,
        command: &'a [u8],
        head: &'a [u8],
    ) -> Result<Option<ReceivedTransfer<'a>>, ProtocolError> {
        let check_user_id = self.config.check_user_id;
        let Some(session) = self.sessions.get_mut(&channel) else { return Ok(None) };
        if session.state != State::Attached {
            return Ok(None);
        }
        let Some(number) = session.completed.next_new() else { return Ok(None) };
        let read = || -> Result<_, Fault> {
            let (_, _, arguments) = split_command(command)?;
            let (transfer, facts) = (Transfer::decode(arguments)?, inspect(head)?);
            let due = if facts.has_delay {
                due_time(|name| HEAD_READER.header(head, name), self.timers.now())
                    .map_err(|error| Fault::invalid(error.to_string()))?
            } else {
                None
            };
            Ok((transfer, facts, due))
        };
        let (transfer, facts, due) = read()
            .map_err(|fault| ProtocolError::session(channel, fault, Some(number as u32), Transfer::CODE))?;
        // If it is missing, it means `none` here.
        let accepted = transfer.accept_mode == Some(AcceptMode::EXPLICIT);
        let transacted = session.takes_transfer(number, accepted);
        self.flow.stalled |= self.flow.blocked;
        Ok(Some(ReceivedTransfer {
            publisher: session.publisher,
            exchange: transfer.destination.unwrap_or_default(),
            user_id: facts.user_id.filter(|_| check_user_id).map(|id| user_of(id, self.opened.as_deref())),
            facts,
            due,
            confirm: (!transacted).then_some(number),
            transacted,
        }))
    }
}

/// The user whom a message's user id names. An id that is not text belongs to nobody.
///
/// As with qpidd, the connection's own user may add qpidd's default realm. Any other `@` is part of a name.
pub(crate) fn user_of<'a>(user_id: &'a [u8], opened: Option<&Opened>) -> &'a str {
    let text = std::str::from_utf8(user_id).unwrap_or_default();
    text.strip_suffix("@QPID").filter(|user| opened.is_some_and(|it| *it.user == **user)).unwrap_or(text)
}

//! The sessions of a connection: passes frames and events to them, and runs their procedures.

use crate::codec::Reader;
use crate::context::{Context, channel_of, session_of};
use crate::error::Fault;
use crate::session::{Action, Batch, Handled, PublishResult, Session};
use crate::spec::{amqp_error, connection_error, descriptor, link_error};
use fairlead_kernel::SessionId;
use fairlead_kernel::refusal::{Refusal, Unavailable};
use fairlead_kernel::session::{Event, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// The broker answers on the client's channel numbers, so one number identifies a session in both directions.
#[derive(Default)]
pub(super) struct Sessions {
    pub(super) by_channel: BTreeMap<u16, Box<Session>>,
    /// The channel that waits for each engine session's reply.
    awaited: BTreeMap<SessionId, u16>,
    /// Channels whose procedures hold up all input.
    blocking: BTreeSet<u16>,
    /// Channels whose procedures hold up only their own frames, which the driver withholds.
    deferred: BTreeSet<u16>,
}

impl Sessions {
    #[inline]
    pub(super) fn is_blocking(&self) -> bool {
        !self.blocking.is_empty()
    }

    pub(super) fn defer(&mut self) -> Vec<SessionId> {
        let sessions = self.blocking.iter().copied().map(session_of).collect();
        self.deferred.append(&mut self.blocking);
        sessions
    }

    pub(super) fn is_busy(&self, channel: u16) -> bool {
        self.blocking.contains(&channel) || self.deferred.contains(&channel)
    }

    /// Handles a frame whose descriptor is read. An error ends the connection.
    pub(super) fn handle_frame<'a>(
        &mut self,
        channel: u16,
        descriptor: u64,
        mut body: Reader<'a>,
        batch: &mut Batch<'a>,
        cx: &mut Context,
    ) -> Result<Handled, Fault> {
        let max = cx.config.channel_max();
        let problem = match (self.by_channel.get_mut(&channel), descriptor) {
            _ if channel > max => {
                return Err(Fault::new(
                    connection_error::FRAMING_ERROR,
                    format_args!("channel {channel} is above the channel-max of {max}"),
                ));
            }
            (None, descriptor::BEGIN) => {
                self.by_channel.insert(channel, Box::new(Session::begin(channel, &body.fields()?, cx)?));
                return Ok(Handled::Done);
            }
            (None, _) => "has no session; expected a begin frame",
            (Some(_), descriptor::BEGIN) => "already has a session",
            (Some(session), _) => return session.handle_frame(descriptor, body, batch, cx),
        };
        Err(Fault::new(amqp_error::ILLEGAL_STATE, format_args!("channel {channel} {problem}")))
    }

    pub(super) fn handle_event(&mut self, event: Event, cx: &mut Context) {
        match event {
            Event::Reply { session, result } => {
                if let Some(channel) = self.awaited.remove(&session) {
                    cx.schedule(channel, Action::Reply(result));
                }
            }
            Event::Confirmed { session, from, to, accepted } => {
                let result = if accepted { PublishResult::Taken } else { PublishResult::NotTaken };
                self.conclude_publishes(session, (from, to), &result, cx);
            }
            Event::Verdict { session, number, verdict: Verdict::Unroutable } => {
                cx.unconfirmed.mark_unroutable(session, number)
            }
            Event::Verdict { session, number, verdict: Verdict::Refused(refusal) } => {
                // The sender should try again later, as after the nack of a queue that fails while it waits.
                let is_away =
                    matches!(refusal, Refusal::Unavailable(Unavailable::Node(_) | Unavailable::Leader));
                let fault = if is_away { Fault::limit(refusal) } else { refusal.into() };
                self.conclude_publishes(session, (number, number), &PublishResult::Refused(fault), cx)
            }
            Event::Verdict { verdict: Verdict::Duplicate, .. } => {}
            Event::Drained { session, consumer } => {
                cx.schedule(channel_of(session), Action::Drained(consumer))
            }
            Event::ConsumerCancelled { session, consumer } => {
                cx.schedule(channel_of(session), Action::Cancelled(consumer))
            }
            Event::SettlementTimeout { session, milliseconds } => {
                cx.schedule(channel_of(session), Action::Fail(Fault::settlement_timeout(milliseconds)))
            }
            Event::NameLost { name } => {
                if let Some(&(channel, handle)) = cx.claims.get(&name) {
                    let fault = Fault::new(
                        link_error::STOLEN,
                        "another connection of this container has attached the link",
                    );
                    cx.schedule(channel, Action::FailLink(handle, fault));
                }
            }
            // The connection handles the first three, and independent publishes do not cause the others.
            Event::Blocked { .. }
            | Event::Unblocked
            | Event::Close { .. }
            | Event::Returned { .. }
            | Event::PublishRefused { .. } => {}
        }
    }

    fn conclude_publishes(
        &mut self,
        session: SessionId,
        numbers: (u64, u64),
        result: &PublishResult,
        cx: &mut Context,
    ) {
        while let Some(transfers) = cx.unconfirmed.take_next(session, numbers) {
            if let Some(session) = self.by_channel.get_mut(&transfers.channel) {
                session.conclude_publishes(&transfers, result, cx);
            }
        }
    }

    /// Applies the scheduled actions, and those that follow from them.
    pub(super) fn apply_actions(&mut self, cx: &mut Context) {
        while let Some((channel, action)) = cx.actions.pop_front() {
            let Some(session) = self.by_channel.get_mut(&channel) else {
                action.abandon(cx);
                continue;
            };
            session.apply(action, cx);
            if let Some(engine_session) = session.run_procedures(cx) {
                self.awaited.insert(engine_session, channel);
                if !self.deferred.contains(&channel) {
                    self.blocking.insert(channel);
                }
                continue;
            }
            self.blocking.remove(&channel);
            self.deferred.remove(&channel);
            if session.has_ended() {
                self.by_channel.remove(&channel);
            }
        }
    }
}

//! Both AMQP versions with one interface. The connection's task drives either adapter with it, between input,
//! engine and output. What is the same for both adapters is done here.

use crate::amqp_0_9_1::Amqp091;
use crate::amqp_0_10::Amqp010;
use fairlead_engine::{Connection, Description};
use fairlead_kernel::Time;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Event};
use std::ops::ControlFlow;
use std::task::{Context, Poll};
use std::time::Duration;

/// A connection's protocol.
pub enum Protocol {
    /// AMQP 0-9-1.
    Amqp091(Box<Amqp091>),
    /// AMQP 0-10.
    Amqp010(Box<Amqp010>),
}

macro_rules! each {
    ($self:ident, $protocol:ident => $call:expr) => {
        match $self {
            Protocol::Amqp091($protocol) => $call,
            Protocol::Amqp010($protocol) => $call,
        }
    };
}

impl Protocol {
    /// Whether frames may be handled now.
    pub fn wants_input(&self) -> bool {
        each!(self, protocol => protocol.adapter.wants_input())
    }

    /// The largest frame, in bytes, including its header and end.
    pub fn frame_max(&self) -> usize {
        each!(self, protocol => protocol.adapter.frame_max() as usize)
    }

    /// Whether the peer has logged in.
    pub fn is_authenticated(&self) -> bool {
        each!(self, protocol => protocol.adapter.user_name().is_some())
    }

    /// Whether the handshake is over, and the connection is not closing.
    pub fn is_open(&self) -> bool {
        each!(self, protocol => protocol.adapter.is_open())
    }

    /// Whether the connection is closed in both directions.
    pub fn is_closed(&self) -> bool {
        each!(self, protocol => protocol.adapter.is_closed())
    }

    /// Whether the peer should close the socket first, because we have sent it a close-ok. Spec: 0-9-1,
    /// connection.close-ok, "after receiving this method, a peer closes the socket". Apache qpidd does not
    /// wait for 0-10 clients.
    pub fn should_peer_close_first(&self) -> bool {
        matches!(self, Protocol::Amqp091(_)) && self.is_closed() && self.end_reason().is_none()
    }

    /// Whether output for the peer has no size limit because the connection is ending.
    pub fn is_ending(&self) -> bool {
        match self {
            Protocol::Amqp091(protocol) => protocol.adapter.is_ending(),
            Protocol::Amqp010(_) => false,
        }
    }

    /// Why the broker ends the connection, if it does.
    pub fn end_reason(&self) -> Option<&str> {
        each!(self, protocol => protocol.status.end_reason())
    }

    /// How long the peer may leave its output unread. There is no limit for 0-10 clients: Apache qpidd has
    /// none either, and their credit limits the output.
    pub fn unread_timeout(&self) -> Option<Duration> {
        match self {
            Protocol::Amqp091(protocol) => protocol.adapter.unread_timeout(),
            Protocol::Amqp010(_) => None,
        }
    }

    /// Records that the connection ends because its client did not read.
    pub fn end_unread(&mut self) {
        let why = "its client has read nothing for timeouts.unread";
        each!(self, protocol => protocol.status.set_end_reason(|| why.to_owned()));
    }

    /// Handles the complete frames at the start of `bytes`, and what they ask of the engine. Returns how many
    /// bytes that were.
    pub fn handle(&mut self, bytes: &[u8], engine: &mut Connection, now: Time) -> usize {
        each!(self, protocol => protocol.handle(bytes, engine, now))
    }

    /// Handles an event of the engine.
    pub fn handle_event(&mut self, event: Event, now: Time) {
        each!(self, protocol => protocol.handle_event(event, now));
    }

    /// Carries out what the adapter asks for after events or deliveries.
    pub fn carry_out(&mut self, engine: &mut Connection, now: Time) {
        each!(self, protocol => protocol.carry_out(engine, now));
    }

    /// Encodes deliveries until there are none left or `output` holds `bound` bytes. Returns false if there
    /// were none. Bytes that answer a request are added to `answers`.
    pub fn deliver(
        &mut self,
        engine: &mut Connection,
        now: Time,
        output: &mut Output,
        bound: usize,
        answers: &mut usize,
    ) -> bool {
        each!(self, protocol => {
            let adapter = &mut protocol.adapter;
            let any = match &mut protocol.traces {
                None => walk(engine, output, bound, answers, |it, output| adapter.deliver(it, now, output)),
                Some(traces) => {
                    walk(engine, output, bound, answers, |it, output| traces.deliver(adapter, it, now, output))
                }
            };
            if protocol.adapter.has_request() {
                protocol.carry_out(engine, now);
            }
            any
        })
    }

    /// Encodes deliveries for sessions with their own handles to the engine, up to the same limit. Returns
    /// true if there were any.
    pub fn deliver_own(
        &mut self,
        engine: &mut Connection,
        now: Time,
        output: &mut Output,
        bound: usize,
    ) -> bool {
        match self {
            Protocol::Amqp091(_) => false,
            Protocol::Amqp010(adapter) => adapter.deliver_own(engine, now, output, bound),
        }
    }

    /// Ready when [`Protocol::deliver_own`] would find something. Otherwise the task is woken later.
    pub fn poll_own(&mut self, context: &mut Context<'_>, has_room: bool) -> Poll<()> {
        match self {
            Protocol::Amqp091(_) => Poll::Pending,
            Protocol::Amqp010(adapter) => adapter.sessions.poll_filled(context, has_room),
        }
    }

    /// Ready when the peer may be read, as far as sessions with their own handles decide that: see
    /// [`Connection::poll_caught_up`].
    pub fn poll_own_caught_up(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match self {
            Protocol::Amqp091(_) => Poll::Ready(()),
            Protocol::Amqp010(adapter) => adapter.sessions.poll_caught_up(context),
        }
    }

    /// Frees memory that only a busy connection needs.
    pub fn rest(&mut self) {
        match self {
            Protocol::Amqp091(_) => {}
            Protocol::Amqp010(adapter) => adapter.sessions.rest(),
        }
    }

    /// Appends everything that is to be written besides deliveries. Returns the number of bytes.
    pub fn transmit(&mut self, output: &mut Output) -> usize {
        let before = output.pending();
        each!(self, protocol => {
            while let Some(error) = protocol.adapter.poll_fault() {
                protocol.record_error(&error);
            }
            protocol.adapter.poll_transmit(output);
        });
        output.pending() - before
    }

    /// When [`Protocol::handle_timeout`] has to be called next.
    pub fn poll_timeout(&self) -> Option<Time> {
        each!(self, protocol => protocol.adapter.poll_timeout())
    }

    /// Does what is due by now, and what that asks of the engine.
    pub fn handle_timeout(&mut self, engine: &mut Connection, now: Time) {
        each!(self, protocol => {
            let adapter = &mut protocol.adapter;
            let (was_open, was_closed) = (adapter.is_open(), adapter.is_closed());
            adapter.handle_timeout_within(now, protocol.status.bounds());
            if adapter.is_closed() && !was_closed {
                protocol.status.timed_out(was_open, adapter.user_name().is_some());
            }
            if adapter.has_request() {
                protocol.carry_out(engine, now);
            }
        });
    }

    /// Tells the adapter why publishers are blocked, if they are. This is called in each turn, because the
    /// event about a change may wait behind deliveries that the peer does not read.
    pub fn hold_publishes(&mut self, reason: Option<&'static str>, now: Time) {
        each!(self, protocol => {
            if let Some(event) = protocol.status.hold_publishes(reason) {
                protocol.adapter.handle_event(event, now);
            }
        });
    }

    /// Records that the peer was alive at `time`.
    pub fn heard(&mut self, time: Time) {
        each!(self, protocol => protocol.adapter.heard(time));
    }

    /// Whether anything that operators see has changed since the last call.
    pub fn take_changed(&mut self) -> bool {
        each!(self, protocol => protocol.status.take_changed())
    }

    /// Describes the connection for operators.
    pub fn describe(&self) -> Description {
        each!(self, protocol => protocol.describe())
    }

    /// Ends the connection in the engine, and returns what it held.
    pub fn end(&mut self, engine: &mut Connection, now: Time) {
        each!(self, protocol => protocol.end(engine, now));
    }
}

/// Has deliveries encoded, as [`Protocol::deliver`] says.
#[inline]
pub(super) fn walk(
    engine: &mut Connection,
    output: &mut Output,
    bound: usize,
    answers: &mut usize,
    mut encode: impl FnMut(&Delivery<'_>, &mut Output),
) -> bool {
    let mut any = false;
    engine.walk_deliveries(|delivery| {
        any = true;
        let before = output.pending();
        encode(delivery, output);
        if delivery.consumer.is_none() {
            *answers += output.pending() - before;
        }
        if output.pending() < bound { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    any
}

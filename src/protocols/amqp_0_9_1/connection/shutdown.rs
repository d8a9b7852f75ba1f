//! Closes connections gracefully at broker shutdown.
//!
//! Most clients are notified immediately. A client that has unacknowledged deliveries or unconfirmed
//! publishes may finish these first, as long as it makes progress.
//!
//! [`Connection::begin_shutdown`] cancels the client's consumers, so that it gets no more work. Each
//! iteration of the connection's task then calls [`Connection::continue_shutdown`], until nothing is left, or
//! nothing has changed for a while.

use super::Connection;
use super::closing::ClosingMessage;
use super::replies::OnReply;
use crate::channel::{Mode, State};
use crate::error::ProtocolError;
use crate::spec::basic;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::session::Request;

/// The state of a client that finishes its work.
#[derive(Debug)]
pub(super) struct Shutdown {
    /// The message for the client in the end.
    closing_message: ProtocolError,
    /// The channels whose consumers have not been cancelled yet.
    uncancelled: Vec<u16>,
    unfinished: Unfinished,
    /// When `unfinished` has changed last.
    moved: Time,
    /// The latest time for the end.
    until: Time,
}

/// The work that is not finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Unfinished {
    /// Unacknowledged deliveries.
    deliveries: usize,
    /// Unconfirmed publishes.
    publishes: u64,
}

impl Connection {
    /// Closes the connection because the broker stops.
    pub(super) fn begin_shutdown(&mut self, closing_message: ProtocolError, now: Time) {
        let unfinished = self.unfinished();
        if !self.is_open() || unfinished == Unfinished::default() {
            return self.begin_ending_within(
                ClosingMessage::Close(closing_message),
                self.config.stop_patience,
                now,
            );
        }
        let until = now.after(self.config.stop_finish);
        let uncancelled = self.channels.iter().map(|channel| channel.number).collect();
        self.shutdown =
            Some(Box::new(Shutdown { closing_message, uncancelled, unfinished, moved: now, until }));
        self.continue_shutdown(now);
    }

    /// During a shutdown, cancels the consumers of each channel as soon as it waits for no reply.
    ///
    /// The reply to a cancellation would overtake one that waits for the disk, and would be mistaken for it. The client
    /// could then get tx.commit-ok before its transaction is stored.
    pub(super) fn cancel_consumers_for_shutdown(&mut self) {
        let Some(mut shutdown) = self.shutdown.take() else { return };
        shutdown.uncancelled.retain(|number| {
            let is_waiting = self.awaits_reply(SessionId(*number));
            if !is_waiting {
                self.cancel_consumers(*number);
            }
            is_waiting
        });
        self.shutdown = Some(shutdown);
    }

    fn cancel_consumers(&mut self, number: u16) {
        let Some(channel) = self.channels.get_mut(number).filter(|it| it.state == State::Open) else {
            return;
        };
        for consumer in channel.consumers.ids().collect::<Vec<_>>() {
            let on_reply = OnReply::Unsubscribed { consumer, tag: Box::default(), no_wait: true };
            self.ask(SessionId(number), Request::Unsubscribe { consumer }, basic::Cancel::ID, on_reply);
        }
    }

    /// Checks whether the client still has work to finish and makes progress. Otherwise it is told that the
    /// broker stops.
    pub(super) fn continue_shutdown(&mut self, now: Time) {
        if self.shutdown.is_none() {
            return;
        }
        self.cancel_consumers_for_shutdown();
        let (unfinished, idle_timeout) = (self.unfinished(), self.config.stop_patience);
        let Some(shutdown) = &mut self.shutdown else { return };
        if unfinished != shutdown.unfinished {
            (shutdown.unfinished, shutdown.moved) = (unfinished, now);
        }
        // The last quarter of the time is for the answer to connection.close.
        let end = shutdown.moved.after(idle_timeout / 4 * 3).min(shutdown.until);
        if unfinished != Unfinished::default() && now < end {
            // A client that only publishes would never finish, so it is not read any more. What is still in
            // its socket was not accepted.
            self.flow.stalled |= unfinished.deliveries == 0;
            return self.timers.set_deadline(end);
        }
        let Some(shutdown) = self.shutdown.take() else { return };
        let idle_timeout = if unfinished == Unfinished::default() { idle_timeout } else { idle_timeout / 4 };
        self.begin_ending_within(ClosingMessage::Close(shutdown.closing_message), idle_timeout, now);
    }

    fn unfinished(&self) -> Unfinished {
        let open = self.channels.iter().filter(|channel| channel.state == State::Open);
        open.fold(Unfinished::default(), |unfinished, channel| Unfinished {
            deliveries: unfinished.deliveries + channel.unsettled.len(),
            publishes: unfinished.publishes
                + match &channel.mode {
                    Mode::Confirm(confirms) => confirms.outstanding(),
                    Mode::Plain | Mode::Transaction(_) => 0,
                },
        })
    }
}

//! Decides which engine connection serves a session.
//!
//! Usually all sessions share the engine connection of their client connection, and end with it:
//! [`SharedSessions`]. A session that can be resumed needs its own engine connection, which outlives the
//! socket. The crate `fairlead-resumption` implements that for AMQP 0-10.

use crate::Driver;
use fairlead_adapter::Adapter;
use fairlead_engine::{Connection, Description};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Event, Publish, Request, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::task::{Context, Poll};

/// The sessions of one connection. The default methods send everything through the shared engine connection.
pub trait Sessions<A: Adapter>: Send + Sized + 'static {
    /// Records that a frame has arrived for a session.
    #[inline]
    fn note_frame(&mut self, _session: SessionId) {}

    /// Executes a request. Returns its reply, unless that comes later.
    #[inline]
    fn execute(
        &mut self,
        shared: &mut Connection,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        shared.execute(session, request, now)
    }

    /// Publishes messages in order. Returns the number of queue entries that they have become.
    #[inline]
    fn publish(
        &mut self,
        shared: &mut Connection,
        publishes: &mut [Publish<'_>],
        now: Time,
        events: &mut Vec<Event>,
    ) -> usize {
        shared.publish_batch(publishes, now, events)
    }

    /// Collects the confirms that were held back until all requests were executed.
    #[inline]
    fn take_confirms(&mut self, shared: &mut Connection, events: &mut Vec<Event>) {
        shared.tell_confirms(events);
    }

    /// Adds the consumers and transactions that the shared engine connection does not know.
    fn describe(&self, _description: &mut Description) {}

    /// Frees memory that only busy sessions need.
    fn release_idle_memory(&mut self) {}

    /// Ready unless a session with its own engine connection forbids reading the socket.
    fn poll_caught_up(&mut self, _context: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    /// Ready when [`Sessions::deliver`] has work. Deliveries count only if the output has capacity.
    fn poll_filled(&mut self, _context: &mut Context<'_>, _has_capacity: bool) -> Poll<()> {
        Poll::Pending
    }

    /// Attaches and detaches sessions as the adapter asks. Returns whether there was anything to do.
    #[inline]
    fn handle_attachments(_driver: &mut Driver<A, Self>, _shared: &mut Connection, _now: Time) -> bool {
        false
    }

    /// Encodes deliveries of sessions with their own engine connections, until `output` holds `limit` bytes. Returns
    /// whether there was anything to do.
    #[inline]
    fn deliver(
        _driver: &mut Driver<A, Self>,
        _shared: &mut Connection,
        _now: Time,
        _output: &mut Output,
        _limit: usize,
    ) -> bool {
        false
    }

    /// Ends or detaches the sessions. Returns the unsettled deliveries of the shared engine connection.
    fn end(driver: &mut Driver<A, Self>, _shared: &mut Connection, _now: Time) -> Vec<Unsettled> {
        driver.adapter.take_unsettled().into_iter().flat_map(|(_, unsettled)| unsettled).collect()
    }

    /// Lets other connections use the session names. This follows the return of all deliveries.
    fn release_names(&mut self) {}
}

/// Sessions that all share the engine connection of their client connection.
#[derive(Debug)]
pub struct SharedSessions;

impl<A: Adapter> Sessions<A> for SharedSessions {}

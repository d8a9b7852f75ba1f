//! The task of a connection: it reads frames, sends requests to the engine, and writes deliveries and
//! replies.
//!
//! In each iteration the task reads once, handles every complete frame, takes events and deliveries from its
//! outbox, encodes them into an output of limited size, and writes that with one vectored call.
//!
//! After an iteration that made progress (or two, if they moved little data) the task yields. Otherwise one
//! busy connection would starve the others (measured: 30 to 1). It yields twice if its publishes were faster
//! than their consumers. After an iteration without progress it returns its read buffer, and waits for the
//! socket, the outbox or the timer.
//!
//! - `slow_reader`: output that waits on disk.
//! - `ending`: cleanup after the last iteration.

mod ending;
mod slow_reader;

pub use ending::End;

use crate::driver::Driver;
use crate::input::Input;
use crate::output_memory;
use crate::polling::Poller;
use crate::sessions::Sessions;
use crate::socket::Socket;
use crate::timer::Timer;
use ending::TurnEnd;
use fairlead_adapter::Adapter;
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Connection};
use fairlead_kernel::Time;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::Event;
use slow_reader::Behind;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWrite;

/// While this many bytes of output are unwritten, deliveries wait in the outbox.
const OUTPUT_BOUND: usize = 256 * 1024;
/// While this many bytes of answers are unwritten, further requests wait in the socket. Deliveries do not
/// count, because a client that publishes and consumes may write before it reads.
const ANSWERS_BOUND: usize = 1024 * 1024;
/// The largest output buffer that is used again, in bytes.
const OUTPUT_KEEP: usize = OUTPUT_BOUND + 64 * 1024;
/// After this time without any traffic, a connection frees the memory that only a busy one needs.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// If a timeout is noticed this late, the process or the machine was suspended. Then whatever clients have
/// sent meanwhile is read first, for the same time, before any timeout applies to them.
const STALL: Duration = Duration::from_millis(500);

/// For this long after a failed write, and after each later read, the input of the client is still handled.
const LAST_INPUT: Duration = Duration::from_secs(3);

/// A turn that moved at most this many bytes is followed by another one at once, which usually finds nothing
/// and waits. To yield first would cost two more system calls before others get the processor, for example
/// the journal's writer, whom this turn has woken.
const SMALL_TURN: usize = 4 * 1024;

/// The settings of a connection's task.
#[derive(Clone, Copy, Debug)]
pub struct PumpSettings {
    /// The most bytes that the client may send before it logs in.
    pub pre_authentication_bytes: usize,
    /// Whether the task may busy-poll for a client's reply.
    pub busy_poll: bool,
}

/// The state of a connection's task.
pub struct Pump<A, S> {
    stream: Socket,
    broker: Arc<Broker>,
    driver: Driver<A, S>,
    engine: Connection,
    input: Input,
    output: Output,
    behind: Option<Box<Behind>>,
    /// At most so many bytes of `output` answer requests.
    answers: usize,
    /// Whether the credit for encoded deliveries is still to be returned.
    owes_credit: bool,
    /// The number of bytes that the peer may still send before it logs in.
    unknown_allowance: usize,
    timer: Timer,
    last_moved: Time,
    last_written: Time,
    /// Since when the peer's socket accepts no more output.
    unread_since: Option<Time>,
    /// When the connection ends because a write has failed: see [`LAST_INPUT`].
    lost_at: Option<Time>,
    /// Until when no timeout applies: see [`STALL`].
    grace_until: Option<Time>,
    /// Bytes read and written in this turn.
    turn_bytes: usize,
    rested: bool,
    busy_poll: bool,
    poller: Poller,
    /// When the connection is to be described for operators next.
    describe_at: Option<Time>,
}

/// The result of a turn.
enum Turn {
    /// The turn moved something.
    Moved,
    /// The turn moved so little that there may be nothing left.
    MovedLittle,
    /// The turn moved nothing, but something is likely to come in a moment.
    Expecting,
    /// The connection is at its end.
    End(TurnEnd),
}

impl<A: Adapter, S: Sessions<A>> Pump<A, S> {
    /// Creates the task's state for a stream whose protocol header was read.
    pub fn new(
        stream: impl Into<Socket>,
        broker: Arc<Broker>,
        driver: Driver<A, S>,
        engine: Connection,
        settings: PumpSettings,
    ) -> Self {
        let (now, mut stream) = (broker.clock().now(), stream.into());
        stream.bound_buffers(engine.socket_permit());
        Pump {
            stream,
            broker,
            driver,
            engine,
            input: Input::default(),
            output: Output::default(),
            behind: None,
            answers: 0,
            owes_credit: false,
            unknown_allowance: settings.pre_authentication_bytes,
            timer: Timer::default(),
            last_moved: now,
            last_written: now,
            unread_since: None,
            lost_at: None,
            grace_until: None,
            turn_bytes: 0,
            rested: false,
            busy_poll: settings.busy_poll,
            poller: Poller::Off,
            describe_at: None,
        }
    }

    /// Passes bytes that were read to recognise the protocol, and belong to its first frame.
    pub fn preload(&mut self, bytes: &[u8]) {
        self.input = Input::with(bytes);
    }

    /// Moves frames until the connection ends. Everything that the connection held is returned to the engine
    /// first.
    ///
    /// Returns how the connection ended, or the socket's error, and whether its peer had logged in.
    pub async fn run(&mut self) -> (io::Result<End>, bool) {
        let mut at_once = false;
        let end = loop {
            match poll_fn(|context| self.poll_turn(context)).await {
                // Otherwise thousands of connections that end together would each hold a part of a message.
                Ok(Turn::Moved | Turn::MovedLittle) if self.driver.departure.is_discarding(&self.engine) => {}
                Ok(Turn::MovedLittle) if !at_once => at_once = true,
                Ok(Turn::Moved | Turn::MovedLittle) => {
                    at_once = false;
                    tokio::task::yield_now().await;
                    if self.engine.take_outpaces() {
                        // Consumers get a second turn for each turn of their publisher.
                        tokio::task::yield_now().await;
                    }
                }
                Ok(Turn::Expecting) => {
                    at_once = false;
                    // Other tasks run, and the runtime looks at all sockets.
                    tokio::task::yield_now().await;
                }
                Ok(Turn::End(end)) => break Ok(end),
                Err(error) => break Err(error),
            }
        };
        self.driver.replaced_topology = None;
        self.finish(end).await
    }

    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Turn>> {
        let now = self.broker.clock().now();
        (self.turn_bytes, self.driver.has_used_engine) = (0, false);
        self.engine.check_access(now);
        self.driver.set_blocked(&self.engine, now);
        let is_discarding = self.driver.departure.is_discarding(&self.engine);
        self.input.set_limit(self.engine.read_limit().filter(|_| !is_discarding));
        let is_held = self.is_input_held(context, is_discarding, now);
        let mut read = if is_held { Ok(Poll::Pending) } else { self.read(context, now) };
        if matches!(read, Ok(Poll::Ready(Some(TurnEnd::Lost))) | Err(_)) && self.handle_last_input(now) {
            // The end of the stream is read again later.
            read = Ok(Poll::Ready(None));
        }
        let mut moved = match read? {
            Poll::Ready(Some(end)) => return Poll::Ready(Ok(Turn::End(end))),
            Poll::Ready(None) => true,
            Poll::Pending => self.driver.check_departure(&self.stream, is_held, &mut self.engine, now),
        };
        // The rest of a read may be enough to fill thousands of queues many times, so it waits as the socket does.
        if is_discarding
            || !(self.driver.has_spent_budget() && self.engine.poll_caught_up(context).is_pending())
        {
            moved |= self.handle_input(now);
        }
        let was_closed = self.driver.adapter.is_closed();
        let timeouts_apply = self.timeouts_apply(now);
        if timeouts_apply {
            self.driver.handle_timeout(&mut self.engine, now);
        }
        let timed_out = self.driver.adapter.is_closed() && !was_closed;
        output_memory::lend(&mut self.output);
        let has_taken = self.take_outbox(now)
            | S::deliver(&mut self.driver, &mut self.engine, now, &mut self.output, OUTPUT_BOUND);
        self.answers += self.driver.transmit(&mut self.output);
        if self.driver.adapter.is_closed() {
            let end = if timed_out { TurnEnd::TimedOut } else { TurnEnd::Closed };
            return Poll::Ready(Ok(Turn::End(end)));
        }
        moved |= self.driver.defer_slow_sessions(now);
        moved |= self.write_unless_left(context, now)?;
        self.spill_if_slow(now);
        self.engine.holds_output(self.output.pending());
        moved |= self.owes_credit && self.return_credit(now);
        output_memory::take_back(&mut self.output);
        self.driver.replaced_topology = None;
        if timeouts_apply && self.unread_due().is_some_and(|due| due <= now) && !self.absorb_unread(now) {
            self.driver.status.set_end_reason(|| {
                "the client did not read from its socket within timeouts.unread".to_owned()
            });
            return Poll::Ready(Ok(Turn::End(TurnEnd::Unread)));
        }
        if moved || has_taken {
            return Poll::Ready(Ok(self.end_active_turn(has_taken, now)));
        }
        self.keep_or_return_input(false);
        self.housekeeping(now);
        let has_room = self.has_room();
        let own = self.driver.sessions.poll_filled(context, has_room);
        if self.engine.poll_filled(context).is_ready()
            && (has_room || self.engine.poll_urgent(context).is_ready())
            || own.is_ready()
            || self.engine.access_has_changed()
        {
            return Poll::Ready(Ok(Turn::Moved));
        }
        let due = self.timer.poll_at(context, self.next_deadline(), self.broker.clock());
        if due.is_pending() && self.stays_awake(now) {
            return Poll::Ready(Ok(Turn::Expecting));
        }
        due.map(|()| Ok(Turn::Moved))
    }

    /// Ends a turn that has moved something. `has_taken` says that some of it came from the outbox.
    fn end_active_turn(&mut self, has_taken: bool, now: Time) -> Turn {
        self.last_moved = now;
        // A heartbeat leaves nothing to free or to describe, which would wake an idle connection three more times.
        self.rested &= !has_taken && self.driver.was_only_heartbeat(self.turn_bytes);
        let is_busy = self.turn_bytes > SMALL_TURN;
        self.keep_or_return_input(is_busy);
        if is_busy { Turn::Moved } else { Turn::MovedLittle }
    }

    /// Thousands of connections may be between two turns at once, so most of them share the few spare buffers of a thread.
    #[inline]
    fn keep_or_return_input(&mut self, is_busy: bool) {
        let bytes = self.input.worth_keeping(is_busy);
        if !self.engine.may_keep_read_buffer(bytes) || bytes == 0 {
            self.input.rest();
        }
    }

    /// Whether to busy-poll instead of sleeping.
    fn stays_awake(&mut self, now: Time) -> bool {
        // In the handshake, a client sends connection.open right after tune-ok, without waiting for an answer.
        self.busy_poll && self.poller.stays_awake(self.engine.id(), now, !self.driver.adapter.is_open())
    }

    /// Whether the socket must not be read because of an alarm, because a request waits for its result, or because too
    /// much of what the peer sent waits for the disk. Publishes that are discarded need no room.
    #[inline]
    fn is_input_held(&mut self, context: &mut Context<'_>, is_discarding: bool, now: Time) -> bool {
        let (wants_input, is_held) = (self.driver.adapter.wants_input(), self.driver.is_input_held());
        let has_input = || !wants_input || is_held || self.stream.poll_read_ready(context).is_ready();
        if self.engine.is_client_silent(has_input, now) || !wants_input {
            return true;
        }
        let is_held = is_held
            || (!is_discarding
                && (self.engine.poll_caught_up(context).is_pending()
                    || self.driver.sessions.poll_caught_up(context).is_pending()));
        if is_held {
            // The broker is not reading, so the peer's silence must not count against it.
            self.driver.adapter.note_activity(now);
        }
        is_held
    }

    /// Reads once, unless the peer has too many answers to read.
    fn read(&mut self, context: &mut Context<'_>, now: Time) -> io::Result<Poll<Option<TurnEnd>>> {
        if self.answers >= ANSWERS_BOUND {
            // Since the peer is not read, its heartbeats are not seen. That it accepts output shows that it
            // is alive.
            self.driver.adapter.note_activity(self.last_written);
            return Ok(Poll::Pending);
        }
        if self.driver.adapter.is_authenticated() {
            self.stream.logged_in();
        }
        let frame_max = self.driver.adapter.max_frame_size();
        if self.input.bytes().len() >= frame_max {
            // The buffer holds a whole frame, or one that is too large. That comes first.
            return Ok(Poll::Pending);
        }
        let mut read = self.input.poll_read(context, &mut self.stream, frame_max);
        if read.is_pending()
            && self.poller.awaits_answer()
            && let Some(socket) = self.stream.unframed()
        {
            read = self.input.read_busily(socket, frame_max);
        }
        let Poll::Ready(read) = read else {
            return Ok(Poll::Pending);
        };
        let count = read?;
        if count == 0 {
            // Deferred frames and held settlements came before the end of the stream, which is read again later.
            let awaits_confirms = !self.driver.held.is_empty() && !self.driver.departure.has_left();
            return Ok(if self.driver.hold_input() || awaits_confirms {
                Poll::Pending
            } else {
                Poll::Ready(Some(TurnEnd::Lost))
            });
        }
        // Spec: 0-9-1, clause 4.2.7: any octet is as good as a heartbeat, also one of an unfinished frame.
        self.driver.adapter.note_activity(now);
        self.lost_at = self.lost_at.map(|_| now.after(LAST_INPUT));
        self.poller.read(now);
        self.turn_bytes += count;
        self.stream.note_read(count, now);
        self.engine.note_input(count as u64);
        if !self.driver.adapter.is_authenticated() {
            match self.unknown_allowance.checked_sub(count) {
                Some(left) => self.unknown_allowance = left,
                None => return Ok(Poll::Ready(Some(TurnEnd::TooManyBytes))),
            }
        }
        Ok(Poll::Ready(None))
    }

    /// Handles the complete frames that were read; true if there was one.
    fn handle_input(&mut self, now: Time) -> bool {
        // Bytes that were read already wait just as those in the socket do.
        if self.answers >= ANSWERS_BOUND {
            return false;
        }
        let has_resumed = self.driver.has_deferred_sessions()
            && self.driver.resume_deferred_sessions(&mut self.engine, now);
        if self.input.bytes().is_empty() {
            return has_resumed;
        }
        let handled = self.driver.handle_input(self.input.bytes(), &mut self.engine, now);
        self.input.consume(handled);
        has_resumed || handled > 0
    }

    /// Handles frames that had to wait while their client closed the socket; true if there were any.
    fn handle_last_input(&mut self, now: Time) -> bool {
        self.handle_input(now) || !self.driver.adapter.wants_input()
    }

    /// Encodes what has arrived for this connection, as far as there is room; true if anything had.
    fn take_outbox(&mut self, now: Time) -> bool {
        let mut moved = false;
        if let Some(event) = self.engine.next_urgent() {
            self.take_event(event, now);
            moved = true;
        }
        if !self.engine.is_filled() {
            return moved;
        }
        while self.has_room() && self.take_next(now) {
            moved = true;
        }
        if moved {
            self.return_credit(now);
        }
        moved
    }

    /// Encodes the next event or the next deliveries; true if there were any.
    #[inline]
    fn take_next(&mut self, now: Time) -> bool {
        let Some(event) = self.engine.next_event() else { return self.deliver(now) };
        self.take_event(event, now);
        true
    }

    /// Lets the queues deliver more, unless a large message still waits for the socket. Returns whether it has.
    fn return_credit(&mut self, now: Time) -> bool {
        self.owes_credit = self.output.pending() >= 2 * OUTPUT_BOUND || self.spilled() > 0;
        if self.owes_credit {
            self.engine.holds_output(self.output.pending());
            self.engine.count_encoded();
        } else {
            self.engine.delivered(now);
        }
        !self.owes_credit
    }

    /// Whether something may be taken from the outbox. A connection that is ending always takes, because it
    /// waits for answers behind its deliveries, even if its client reads nothing.
    fn has_room(&self) -> bool {
        (self.output.pending() < OUTPUT_BOUND && self.spilled() == 0) || self.driver.adapter.is_ending()
    }

    fn take_event(&mut self, event: Event, now: Time) {
        self.driver.handle_event(event, now);
        self.driver.execute_requests(&mut self.engine, now);
        self.answers += self.driver.transmit(&mut self.output);
    }

    fn deliver(&mut self, now: Time) -> bool {
        let Pump { driver, engine, output, answers, .. } = self;
        driver.deliver(engine, now, output, OUTPUT_BOUND, answers)
    }

    /// A write fails if the client has left without reading its answers. Its last frames may still wait in the socket.
    #[inline]
    fn write_unless_left(&mut self, context: &mut Context<'_>, now: Time) -> io::Result<bool> {
        match self.lost_at {
            Some(end) if end <= now => Err(io::ErrorKind::BrokenPipe.into()),
            Some(_) => Ok(false),
            None => Ok(self.write(context, now).unwrap_or_else(|_| {
                self.lost_at = Some(now.after(LAST_INPUT));
                true
            })),
        }
    }

    /// Writes once; true if the socket accepted something. The task is woken when it accepts more.
    fn write(&mut self, context: &mut Context<'_>, now: Time) -> io::Result<bool> {
        if self.unwritten() == 0 {
            // TLS may hold the end of the last write.
            let _ = Pin::new(&mut self.stream).poll_flush(context)?;
            return Ok(false);
        }
        let unsent = self.stream.unsent();
        let Poll::Ready(written) = self.poll_write_next(context, now) else {
            if self.stream.unsent() < unsent {
                // The peer has read a part of what TLS holds of the last write.
                (self.last_written, self.unread_since) = (now, None);
            }
            self.unread_since.get_or_insert(now);
            return Ok(false);
        };
        let count = written?;
        self.last_written = now;
        self.unread_since = None;
        // Deliveries may keep the output from ever becoming empty.
        self.answers = self.answers.min(self.unwritten());
        if self.unwritten() == 0 {
            self.poller.written();
        }
        self.turn_bytes += count;
        self.engine.entry().written(count as u64);
        self.broker.counters().add(Counter::BytesOut, count as u64);
        Ok(true)
    }

    /// Does what is not urgent, when there is nothing else to do.
    fn housekeeping(&mut self, now: Time) {
        if self.driver.status.take_changed() && self.describe_at.is_none() {
            self.describe_at = Some(now.after(IDLE_AFTER / 20));
        }
        if self.describe_at.is_some_and(|at| at <= now) {
            self.describe_at = None;
            self.engine.describe(self.driver.describe());
        }
        if !self.rested && now.since(self.last_moved) >= IDLE_AFTER {
            self.rested = true;
            self.engine.rest();
            self.stream.rest(self.unwritten() > 0);
            self.driver.sessions.release_idle_memory();
            self.output.advance(0, 0);
            self.describe_at = Some(now.after(IDLE_AFTER / 20));
        }
    }

    fn next_deadline(&self) -> Option<Time> {
        let rest = (!self.rested).then(|| self.last_moved.after(IDLE_AFTER));
        let due = self.grace_until.or_else(|| self.next_due());
        let of_driver = [self.driver.deferral_due(), self.driver.departure.due()];
        [due, rest, self.describe_at, self.spill_due(), self.lost_at, self.engine.access_ends()]
            .into_iter()
            .chain(of_driver)
            .flatten()
            .min()
    }

    /// When the next timeout of the peer is due.
    fn next_due(&self) -> Option<Time> {
        [self.driver.adapter.poll_timeout(), self.unread_due()].into_iter().flatten().min()
    }

    /// When the peer will have read nothing for too long.
    fn unread_due(&self) -> Option<Time> {
        Some(self.unread_since?.after(self.driver.adapter.unread_timeout()?))
    }

    /// Whether timeouts apply to the peer now: see [`STALL`].
    fn timeouts_apply(&mut self, now: Time) -> bool {
        match self.grace_until {
            Some(until) if now < until => return false,
            Some(_) => self.grace_until = None,
            None if self.next_due().is_some_and(|due| now.since(due) >= STALL) => {
                self.grace_until = Some(now.after(STALL));
                return false;
            }
            None => {}
        }
        true
    }
}

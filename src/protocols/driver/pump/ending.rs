//! Ends a connection's task: returns the connection's resources to the engine, and flushes the remaining
//! output to the peer.

use super::Pump;
use crate::sessions::Sessions;
use fairlead_adapter::Adapter;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// How long a closed connection waits for its client to read the last bytes and close the socket.
const LINGER: Duration = Duration::from_secs(3);
const LINGER_AT_STOP: Duration = Duration::from_secs(1);

/// How a connection ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The client closed the connection in the way of its protocol.
    ByClient,
    /// The broker closed the connection for this reason.
    ByBroker(String),
    /// The peer closed the socket without closing the connection first.
    Lost,
    /// The client sent too many bytes before it logged in.
    TooManyBytes,
}

/// Why there are no more turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnEnd {
    /// The connection was closed by the protocol's rules.
    Closed,
    /// The peer did not do something in time.
    TimedOut,
    /// The peer did not read for too long.
    Unread,
    /// The peer closed its socket.
    Lost,
    /// The peer sent too many bytes before it logged in.
    TooManyBytes,
}

impl<A: Adapter, S: Sessions<A>> Pump<A, S> {
    /// Ends the connection after its last turn. The result is that of [`Pump::run`].
    pub(super) async fn finish(&mut self, end: io::Result<TurnEnd>) -> (io::Result<End>, bool) {
        self.input.rest();
        self.driver.release_nacks(&mut self.engine, self.broker.clock().now());
        self.driver.adapter.begin_last_work(self.broker.clock().now());
        poll_fn(|context| self.poll_last_work(context)).await;
        self.driver.end(&mut self.engine, self.broker.clock().now());
        // A stopping broker does not wait a second time for a client that does not answer.
        let lingers = match end {
            Ok(TurnEnd::Closed) => true,
            Ok(TurnEnd::TimedOut) => !self.broker.is_draining(),
            Ok(TurnEnd::Unread | TurnEnd::Lost | TurnEnd::TooManyBytes) | Err(_) => false,
        };

        if lingers {
            // The exclusive queues are gone by now, so the peer may read its close-ok.
            let patience = if self.broker.is_draining() { LINGER_AT_STOP } else { LINGER };
            let _ = timeout(patience, Box::pin(self.linger())).await;
        }
        (self.how_ended(end), self.driver.adapter.is_authenticated())
    }

    /// Serves an adapter that has work left for the engine, without using the socket.
    fn poll_last_work(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.driver.adapter.has_last_work() {
            return Poll::Ready(());
        }
        let now = self.broker.clock().now();
        self.driver.handle_timeout(&mut self.engine, now);
        self.take_outbox(now);
        self.driver.log_errors();
        if !self.driver.adapter.has_last_work() {
            return Poll::Ready(());
        }
        let due = self.driver.adapter.poll_timeout();
        if self.engine.poll_filled(context).is_ready()
            || self.timer.poll_at(context, due, self.broker.clock()).is_ready()
        {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Says who ended the connection, and why. If the broker asked for the end, it counts as the broker's,
    /// even if the client closed the socket.
    fn how_ended(&self, end: io::Result<TurnEnd>) -> io::Result<End> {
        let why = self.driver.status.end_reason().map(str::to_owned);
        match (end, why) {
            (Ok(TurnEnd::TooManyBytes), _) => Ok(End::TooManyBytes),
            (Ok(_) | Err(_), Some(why)) => Ok(End::ByBroker(why)),
            (Ok(TurnEnd::Closed | TurnEnd::TimedOut | TurnEnd::Unread), None) => Ok(End::ByClient),
            (Ok(TurnEnd::Lost), None) => Ok(End::Lost),
            (Err(error), None) => Err(error),
        }
    }

    /// Writes what is left, and lets the peer close the socket first. If we closed it with unread bytes, the
    /// peer could lose our last ones.
    async fn linger(&mut self) -> io::Result<()> {
        self.broker.deletions_known().await;
        while self.unwritten() > 0 {
            let now = self.broker.clock().now();
            poll_fn(|context| self.poll_write_next(context, now)).await?;
        }
        self.stream.flush().await?;
        // If the stream ended together with the close-ok, some clients would take that for a lost connection.
        let peer_closes_first = A::CLIENT_CLOSES_FIRST
            && self.driver.adapter.is_closed()
            && self.driver.status.end_reason().is_none();
        if !peer_closes_first {
            self.stream.shutdown().await?;
        }
        let mut unread = [0; 1024];
        while self.stream.read(&mut unread).await? > 0 {}
        if peer_closes_first && self.stream.is_encrypted() {
            // Spec: RFC 8446, clause 6.1: each side sends close_notify. Some clients wait for ours.
            self.stream.shutdown().await?;
        }
        Ok(())
    }
}

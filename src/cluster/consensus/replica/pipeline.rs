//! Sends a leader's entries to one follower, without waiting for each reply.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::base::BoxStream;
use openraft::raft::{AppendEntriesRequest, AppendResult};

use super::Connection;
use super::instance::Local;
use super::messages::{Address, Reply, Request};
use crate::Boxed;
use crate::raft::network::{Answer, no_answer};
use crate::raft::types::{LogId, Types, data_length};

/// No further request is sent while this many bytes are unacknowledged.
pub const WINDOW_BYTES: usize = 8 << 20;
const WINDOW_REQUESTS: usize = 128;
/// How long a request that only announces a commit is held back, or up to twice that. Under load, the next entry replaces it.
const COMMIT_DELAY: Duration = Duration::from_millis(5);

struct InFlight {
    previous: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
    reply: Boxed<Option<Bytes>>,
}

pub struct Pipeline {
    local: Arc<Local>,
    target: u64,
    /// `None` after the last request.
    requests: Option<BoxStream<'static, AppendEntriesRequest<Types>>>,
    /// Set by the first request. openraft's backoff delays that request, so the pipeline must not fail earlier.
    route: Option<(Address, Box<dyn Connection>)>,
    in_flight: VecDeque<InFlight>,
    bytes: usize,
    held_commit: Option<AppendEntriesRequest<Types>>,
    commit_timer: Option<Boxed<()>>,
    /// Whether an entry has announced the commit for which the timer was started.
    is_timer_outdated: bool,
    purging: Boxed<()>,
}

impl Pipeline {
    pub fn new(
        local: Arc<Local>,
        target: u64,
        requests: BoxStream<'static, AppendEntriesRequest<Types>>,
    ) -> Self {
        Self {
            purging: Box::pin(Arc::clone(&local.purging).notified_owned()),
            local,
            target,
            requests: Some(requests),
            route: None,
            in_flight: VecDeque::new(),
            bytes: 0,
            held_commit: None,
            commit_timer: None,
            is_timer_outdated: false,
        }
    }

    fn send_requests(&mut self, context: &mut Context<'_>) -> Answer<()> {
        while self.bytes < WINDOW_BYTES
            && self.in_flight.len() < WINDOW_REQUESTS
            && let Some(Poll::Ready(request)) = self.requests.as_mut().map(|it| it.poll_next_unpin(context))
        {
            match request {
                Some(request) if request.entries.is_empty() && self.route.is_some() => {
                    self.held_commit = Some(request);
                }
                Some(request) => {
                    (self.held_commit, self.is_timer_outdated) = (None, self.commit_timer.is_some());
                    self.send(request)?;
                }
                None => self.requests = None,
            }
        }
        let is_due = self.held_commit.is_some() && self.poll_commit_timer(context).is_ready();
        match self.held_commit.take_if(|_| is_due || self.requests.is_none()) {
            Some(request) => self.send(request),
            None => Ok(()),
        }
    }

    fn poll_commit_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let timer = self.commit_timer.get_or_insert_with(|| self.local.runtime().sleep(COMMIT_DELAY));
            std::task::ready!(timer.as_mut().poll(context));
            self.commit_timer = None;
            if !std::mem::take(&mut self.is_timer_outdated) {
                return Poll::Ready(());
            }
        }
    }

    fn send(&mut self, request: AppendEntriesRequest<Types>) -> Answer<()> {
        // A connection that has broken while the group was idle has lost no request.
        if self.in_flight.is_empty()
            && self.route.as_ref().is_none_or(|(_, connection)| connection.is_closed())
        {
            let (node, address) = self.local.locate(self.target).ok_or_else(no_answer)?;
            self.route = self.local.node.peers.log_connection(node).map(|connection| (address, connection));
        }
        let (address, connection) = self.route.as_ref().ok_or_else(no_answer)?;
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let bytes = request.entries.iter().map(data_length).sum();
        let reply = connection.call(Request::Append(request).encode_parts(*address));
        self.bytes += bytes;
        self.in_flight.push_back(InFlight { previous, last, bytes, reply });
        Ok(())
    }

    /// openraft postpones a purge while a pipeline needs the entries. A stuck follower would thus make the leader's
    /// log grow without a limit, so its pipeline fails instead, and the follower gets a snapshot.
    fn blocks_purge(&mut self, context: &mut Context<'_>) -> bool {
        while self.purging.as_mut().poll(context).is_ready() {
            self.purging = Box::pin(Arc::clone(&self.local.purging).notified_owned());
        }
        let first_retained = self.local.first_retained.load(Ordering::Acquire);
        self.in_flight.front().is_some_and(|oldest| oldest.previous.next_index() < first_retained)
    }

    fn poll_reply(&mut self, context: &mut Context<'_>) -> Poll<Option<Answer<AppendResult<Types>>>> {
        let Some(oldest) = self.in_flight.front_mut() else {
            return if self.requests.is_none() { Poll::Ready(None) } else { Poll::Pending };
        };
        let reply = Reply::read(std::task::ready!(oldest.reply.as_mut().poll(context)), self.local.id());
        let result = reply.into_result(oldest.previous, oldest.last);
        self.bytes -= oldest.bytes;
        self.in_flight.pop_front();
        Poll::Ready(Some(result))
    }

    fn poll_result(&mut self, context: &mut Context<'_>) -> Poll<Option<Answer<AppendResult<Types>>>> {
        self.send_requests(context)?;
        match self.poll_reply(context) {
            Poll::Pending if self.blocks_purge(context) => Poll::Ready(Some(Err(no_answer().into()))),
            other => other,
        }
    }
}

/// The stream ends after its first error, because openraft reads a stream that it has closed to the end, past any errors.
impl Stream for Pipeline {
    type Item = Answer<AppendResult<Types>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let result = self.poll_result(context);
        if let Poll::Ready(Some(Err(_))) = result {
            (self.requests, self.held_commit, self.in_flight) = (None, None, VecDeque::new());
        }
        result
    }
}

//! Walks through a queue of any node with a series of searches.

use super::Failure;
use super::filters::{Filters, encode_cursor, encode_until};
use super::session::{Received, Session};
use crate::answers::Fault;
use fairlead_engine::operations::Operations;
use fairlead_engine::search::{Collect, Found, Search};
use fairlead_kernel::queue::{Cursor, EntryState};
use fairlead_kernel::{Sequence, Time};
use std::time::{Duration, Instant};

/// How long a request for one page works, and how long one search takes at most.
pub(super) const PAGE_TIME: Duration = Duration::from_secs(1);
pub(super) const WHOLE_MESSAGES: Collect = Collect::Messages { offset: 0, length: usize::MAX };

/// The progress of one request through a queue.
pub(super) struct Finder {
    pub(super) queue: String,
    /// The next search. The first result fixes its epoch and its `until`.
    pub(super) search: Search,
    deadline: Instant,
    pub(super) has_ended: bool,
    pub(super) scanned: u64,
    /// The runs of messages that were not ready when `until` was fixed.
    held: Vec<(Cursor, Cursor)>,
    /// The number of messages that consumers held then, if this request has fixed `until`.
    pub(super) unacknowledged: Option<u64>,
    /// The number of delayed messages at the same time.
    pub(super) delayed: Option<u64>,
}

impl Finder {
    /// Checks that the session may read the queue. The request may search for `time`.
    pub(super) fn open(
        session: &Session,
        queue: &str,
        (filters, state): (Filters, EntryState),
        collect: Collect,
        time: Duration,
    ) -> Result<Finder, Failure> {
        session.connection.caller().permit_browsing(queue)?;
        let id = Operations::searchable(&session.connection, queue)?;
        let (mut filter, from, epoch) = filters.decode(state).ok_or(Fault::StaleCursor)?;
        Ok(Finder {
            held: std::mem::take(&mut filter.spared),
            unacknowledged: None,
            delayed: None,
            queue: queue.to_owned(),
            search: Search { queue: id, epoch, from, filter, collect, count: 0, milliseconds: 0 },
            deadline: Instant::now() + time,
            has_ended: false,
            scanned: 0,
        })
    }

    /// Skips the messages of a stream below an offset, and those that arrived before a time in milliseconds.
    pub(super) fn seek(
        &mut self,
        session: &Session,
        offset: Option<i64>,
        time: Option<i64>,
    ) -> Result<(), Failure> {
        if offset.or(time).is_some() && !session.is_stream(&self.queue) {
            return Err(Fault::Body("offset and time require a stream".to_owned()).into());
        }
        if let Some(offset) = offset {
            self.search.from =
                self.search.from.max(Cursor { level: 0, sequence: Sequence(offset.unsigned_abs() + 1) });
        }
        self.search.filter.arrived_from = time.map(|time| Time(0).after_milliseconds(time.unsigned_abs()));
        Ok(())
    }

    /// Excludes the messages that consumers held at the time of the request's `until`, because they were not counted.
    pub(super) fn spare_held(&mut self) {
        self.search.filter.spared.clone_from(&self.held);
    }

    /// Fails if the queue's epoch has changed.
    pub(super) async fn verify(&mut self, session: &mut Session) -> Result<(), Failure> {
        self.find(session, 0).await.map(drop)
    }

    pub(super) fn has_time(&self) -> bool {
        Instant::now() < self.deadline
    }

    /// Runs the next search, for at most `count` results.
    pub(super) async fn find(&mut self, session: &mut Session, count: u64) -> Result<Found, Failure> {
        let time = self.deadline.saturating_duration_since(Instant::now()).min(PAGE_TIME);
        let search =
            Search { count: count as usize, milliseconds: time.as_millis() as u64, ..self.search.clone() };
        let result = session.search(search).await;
        // A deletion explains a failure better than the queue's node can.
        if Operations::searchable(&session.connection, &self.queue)? != self.search.queue {
            return Err(Fault::StaleCursor.into());
        }
        let found = result?;
        if *self.search.epoch.get_or_insert(found.epoch) != found.epoch {
            return Err(Fault::StaleCursor.into());
        }
        if let Some(census) = &found.census {
            (self.held, self.unacknowledged) = (census.held.clone(), Some(census.unacknowledged));
            self.delayed = Some(census.delayed);
        }
        self.search.filter.until = Some(found.until);
        self.search.from = found.next.unwrap_or(self.search.from);
        self.has_ended |= found.next.is_none();
        self.scanned += found.scanned;
        Ok(found)
    }

    /// At most `count` further messages. There may be none although the queue has not ended.
    pub(super) async fn messages(
        &mut self,
        session: &mut Session,
        count: u64,
    ) -> Result<Vec<Received>, Failure> {
        let Found { messages, epoch, ready, .. } = self.find(session, count).await?;
        Ok(messages.into_iter().map(|found| Received::from_search(found, epoch.queue, ready)).collect())
    }

    /// The message of [`Filters::for_id`].
    pub(super) async fn only_message(&mut self, session: &mut Session) -> Result<Received, Failure> {
        self.messages(session, 1).await?.pop().ok_or(Failure::NoMessage)
    }

    /// Makes the next page begin at an earlier position.
    pub(super) fn rewind(&mut self, position: Cursor) {
        (self.search.from, self.has_ended) = (position, false);
    }

    /// The value of `next` in a response. With `is_bounded`, later pages exclude the messages that arrive meanwhile.
    pub(super) fn next(&self, is_bounded: bool) -> Option<String> {
        let epoch = self.search.epoch.filter(|_| !self.has_ended)?;
        Some(encode_cursor(epoch, self.search.from, self.search.filter.until.filter(|_| is_bounded)))
    }

    /// The value of `until` in a response.
    pub(super) fn until(&self) -> String {
        let known = self.search.epoch.zip(self.search.filter.until);
        known.map(|(epoch, until)| encode_until(epoch, until, &self.held)).unwrap_or_default()
    }
}

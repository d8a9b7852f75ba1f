//! Operations on selected messages of a queue: purge them, or move them to another queue or through an
//! exchange.
//!
//! A move selects and reserves messages in one step of the source queue. It then publishes them, locking each
//! target separately. Finally, the source drops the accepted messages and makes the rejected messages ready
//! again. A crash during a move can leave a message in both queues. Messages that arrive after the move began
//! are not moved, even if the move routes back to its source.

use crate::broker::Broker;
use crate::cluster::link::calls::Call;
use crate::queue::cell::QueueCell;
use crate::queue::leaving::{Cause, Leaving, Progress};
use crate::queue::scratch::Scratch;
use crate::runtime::blocking::run_blocking;
use crate::store::paging::ReadRequest;
use crate::store::recorded_position::with_recorded_position;
use fairlead_journal::Position;
use fairlead_kernel::command::{DropReason, NewEntry};
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Moving;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::Destination;
use fairlead_kernel::{MessageView, Refusal, Sequence, Time, Value};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Most messages that one step picks.
const STEP: u64 = 256;
/// A move ends early when this many bytes of it wait for other nodes.
const LEAVING_MOST: u64 = 64 << 20;

/// The target of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveTo<'a> {
    /// A queue.
    Queue(&'a str),
    /// The queues to which an exchange sends each message by its own keys. It is fine if there are none.
    Exchange(&'a str),
}

/// The messages that an operation is about.
pub struct Selection<'a> {
    /// The most messages to take; `None` takes all.
    pub most: Option<u64>,
    /// Says which messages to take.
    pub picks: &'a dyn Fn(&MessageView<'_>) -> bool,
    /// Changes each message on its way.
    pub rewrite: &'a dyn Fn(Arc<Message>) -> Arc<Message>,
}

/// A purge or a move as a value, which can be sent to the queue's node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Operation {
    /// The most messages to take; `None` takes all.
    pub most: Option<u64>,
    /// Take only messages that have this header with this value.
    pub header: Option<(String, Value)>,
    /// Where the messages go; `None` drops them. Through an exchange they go without their old trace.
    pub to: Option<Destination>,
}

/// The result of an operation: how many messages it took, and its last record.
#[derive(Debug, Default)]
pub struct Operated {
    /// The number of messages.
    pub messages: u64,
    pub(crate) recorded: Option<Position>,
}

/// A walk over the messages that are in a queue when it begins.
struct Walk<'a> {
    cell: Arc<QueueCell>,
    selection: &'a Selection<'a>,
    now: Time,
    /// The next sequence to look at; `None` at the end.
    from: Option<Sequence>,
    /// The first sequence that came after the walk began.
    mark: Option<Sequence>,
    left: u64,
    /// The position that was read from disk last. If it is needed again, reading it did not help.
    read: Option<u64>,
}

impl<'a> Walk<'a> {
    fn new(cell: Arc<QueueCell>, selection: &'a Selection<'a>, now: Time) -> Walk<'a> {
        let left = selection.most.unwrap_or(u64::MAX);
        Walk { cell, selection, now, from: Some(Sequence(0)), mark: None, left, read: None }
    }

    /// Let `take` have the next messages; it returns how many it took. Returns `None` at the end.
    fn step<R>(
        &mut self,
        broker: &Broker,
        take: impl FnOnce(&mut crate::queue::cell::LockedQueue<'_>, &[Sequence]) -> (R, u64),
    ) -> Option<R> {
        let from = self.from.filter(|_| self.left > 0)?;
        let Walk { cell, selection, mark, now, .. } = self;
        let mut budget = self.left.min(STEP);
        let (taken, next, read_request) = Scratch::with(|scratch| {
            let stepped = cell.enter(broker.queues(), scratch, *now, |q| {
                let mark = *mark.get_or_insert(q.queue.next_sequence());
                let (mut picked, mut next) = q.queue.select(from, |message| {
                    let wanted = budget > 0 && (selection.picks)(message);
                    budget -= u64::from(wanted);
                    wanted
                });
                picked.retain(|sequence| *sequence < mark);
                if budget == 0 {
                    // Messages after the last picked one were looked at, but not taken.
                    next = picked.last().map(|last| Sequence(last.0 + 1));
                }
                let taken = take(q, &picked);
                let read_request = q.queue.next_fetch().map(|fetch| ReadRequest::Messages(vec![fetch]));
                let read_request = read_request.or_else(|| q.queue.next_page().map(ReadRequest::Page));
                (taken, next.filter(|next| *next < mark), read_request.filter(|_| picked.is_empty()))
            });
            broker.queues().follow_up(scratch, *now);
            stepped
        });
        let (result, count) = taken;
        self.left -= count.min(self.left);
        self.from = next;
        if let (None, Some(read_request), Some(store)) = (next, read_request, broker.store()) {
            let which = match &read_request {
                ReadRequest::Messages(fetches) => fetches.first().map(|fetch| fetch.position),
                ReadRequest::Page(page) => Some(*page),
            };
            if which != self.read {
                // The other messages are only on disk. They are read, and looked at again.
                broker.pager().read_for_queue(store, &self.cell, &read_request, self.now);
                (self.from, self.read) = (Some(from), which);
            }
        }
        Some(result)
    }
}

impl Broker {
    /// Purge or move messages of a queue on any node.
    ///
    /// # Errors
    /// `NotFound` for the queue or the target; `Unavailable`.
    pub fn operate(&self, vhost: &str, queue: &str, operation: &Operation) -> Result<Operated, Refusal> {
        match self.call_home(&*self.find_queue(vhost, queue)?, |vhost, queue| {
            Call::Operate(vhost, queue, operation.clone())
        }) {
            Some(returned) => Ok(Operated { messages: returned?.messages, recorded: None }),
            None => self.operate_here(vhost, queue, operation),
        }
    }

    pub(crate) fn operate_here(
        &self,
        vhost: &str,
        queue: &str,
        operation: &Operation,
    ) -> Result<Operated, Refusal> {
        let Operation { most, header, to } = operation;
        let picks = |message: &MessageView<'_>| {
            header.as_ref().is_none_or(|(name, value)| {
                self.readers()
                    .of(message.origin)
                    .header(message.head, name)
                    .is_some_and(|found| found.means_same(value))
            })
        };
        let without_trace =
            |message: Arc<Message>| match self.readers().of(message.origin).without_trace(&message.head) {
                Some(head) => Arc::new(Message { head: head.into(), ..Arc::unwrap_or_clone(message) }),
                None => message,
            };
        let selection = Selection { most: *most, picks: &picks, rewrite: &|message| message };
        match to {
            None if most.is_none() && header.is_none() => {
                let cell = self.find_queue(vhost, queue)?;
                let (messages, recorded) = run_blocking(|| {
                    with_recorded_position(|| self.queues().purge_cell(&cell, self.clock().now()))
                });
                Ok(Operated { messages, recorded })
            }
            None => self.purge_selected(vhost, queue, &selection),
            Some(Destination::Queue(name)) => {
                self.move_selected(vhost, queue, MoveTo::Queue(name), &selection)
            }
            Some(Destination::Exchange(name)) => self.move_selected(
                vhost,
                queue,
                MoveTo::Exchange(name),
                &Selection { rewrite: &without_trace, ..selection },
            ),
        }
    }

    pub(super) fn find_queue(&self, vhost: &str, queue: &str) -> Result<Arc<QueueCell>, Refusal> {
        let missing = || Refusal::NotFound(Resource::Queue, queue.to_owned());
        let host = self.hosts().host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        let id = host.topology().queue(queue).map(|record| record.id()).ok_or_else(missing)?;
        self.queues().get(id).ok_or_else(missing)
    }

    /// Drop chosen ready messages of a queue, oldest first.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn purge_selected(
        &self,
        vhost: &str,
        queue: &str,
        selection: &Selection<'_>,
    ) -> Result<Operated, Refusal> {
        let mut walk = Walk::new(self.find_queue(vhost, queue)?, selection, self.clock().now());
        let purge = || {
            let mut purged = 0;
            while let Some(count) = walk.step(self, |q, picked| {
                // A queue that is gone has no messages.
                let count = q.queue.purge_selected(picked, &mut q.turn).unwrap_or(0);
                (count, count)
            }) {
                purged += count;
            }
            purged
        };
        let (messages, recorded) = run_blocking(|| with_recorded_position(purge));
        Ok(Operated { messages, recorded })
    }

    /// Move chosen ready messages of a queue, oldest first. The move ends early if a target refuses a
    /// message.
    ///
    /// # Errors
    /// `NotFound` for the queue or the target.
    pub fn move_selected(
        &self,
        vhost: &str,
        queue: &str,
        to: MoveTo<'_>,
        selection: &Selection<'_>,
    ) -> Result<Operated, Refusal> {
        let source = self.find_queue(vhost, queue)?;
        match to {
            MoveTo::Queue(name) => drop(self.find_queue(vhost, name)?),
            MoveTo::Exchange(name) => {
                if source.host.topology().exchange(name).is_none() {
                    return Err(Refusal::NotFound(Resource::Exchange, name.to_owned()));
                }
            }
        }
        let now = self.clock().now();
        let mut walk = Walk::new(Arc::clone(&source), selection, now);
        let move_all = || {
            let mut moved = 0;
            while let Some(moving) = walk.step(self, |q, picked| {
                let moving = q.queue.move_out(picked, &mut q.turn).unwrap_or_default();
                let count = moving.len() as u64;
                (moving, count)
            }) {
                let sent = self.publish_moving(&source, &moving, to, selection, now);
                moved += sent as u64;
                let is_ahead = self.cluster().is_some()
                    && source.with_log(|queue, _| queue.leaving().bytes > LEAVING_MOST);
                if sent < moving.len() || is_ahead {
                    break;
                }
            }
            moved
        };
        let (messages, recorded) = run_blocking(|| with_recorded_position(move_all));
        Ok(Operated { messages, recorded })
    }

    /// Publish messages that are moving. Returns how many were taken before one was refused.
    fn publish_moving(
        &self,
        source: &Arc<QueueCell>,
        moving: &[Moving],
        to: MoveTo<'_>,
        selection: &Selection<'_>,
        now: Time,
    ) -> usize {
        Scratch::with(|scratch| {
            let mut arrived = Vec::new();
            let taken = moving.iter().position(|one| {
                let message = (selection.rewrite)(Arc::clone(&one.message));
                let published = self.publish_one(source, (&message, one), to, scratch, now);
                arrived.extend((published == Some(true)).then_some(one.sequence));
                published.is_none()
            });
            let (gone, kept) = moving.split_at(taken.unwrap_or(moving.len()));
            let kept: Vec<_> = kept.iter().map(|one| one.sequence).collect();
            source.enter(self.queues(), scratch, now, |q| {
                // A source that is gone has no messages to keep.
                let _ = q.queue.departed(&arrived, DropReason::Moved, &mut q.turn);
                let _ = q.queue.stay(&kept, &mut q.turn);
            });
            self.queues().follow_up(scratch, now);
            gone.len()
        })
    }

    /// Publish one message. Returns `None` if a target has refused it, and false if it is on its way to another
    /// node: then the source drops it later.
    fn publish_one(
        &self,
        source: &Arc<QueueCell>,
        (message, one): (&Arc<Message>, &Moving),
        to: MoveTo<'_>,
        scratch: &mut Scratch,
        now: Time,
    ) -> Option<bool> {
        let cells: Vec<Arc<QueueCell>> = match to {
            MoveTo::Queue(name) => self.find_queue(source.host.name(), name).into_iter().collect(),
            MoveTo::Exchange(name) => {
                self.queues().queues_reached_internally(&source.host.topology(), name, message, &[], scratch)
            }
        };
        let priority = match to {
            MoveTo::Queue(_) => one.priority,
            MoveTo::Exchange(_) => self.readers().of(message.origin).priority(&message.head),
        };
        let entry = NewEntry { message: Message::view(message), expires: one.expires, priority };
        let taken = cells.iter().all(|cell| {
            let entered =
                cell.enter(self.queues(), scratch, now, |q| q.queue.publish(&mut [entry], &mut q.turn));
            entered.is_err() || scratch.effects.refused.is_empty()
        });
        taken.then(|| {
            let leaving =
                Leaving { sequence: one.sequence, cause: Cause::Move, progress: Progress::default() };
            !self.queues().depart(&cells, &entry, Some((Arc::clone(source), leaving)), now)
        })
    }

    /// Wait until the records of an operation are on disk.
    pub async fn operated(&self, operated: &Operated) {
        if let (Some(position), Some(store)) = (operated.recorded, self.store()) {
            // If the broker has ended, there is nobody to answer.
            let _ = store.when_durable(position).await;
        }
    }
}

//! Operations on selected messages of a queue: purge them, or move them to another queue or through an
//! exchange.
//!
//! A move selects and reserves messages in one step of the source queue. It then publishes them, locking each
//! target separately. Finally, the source drops the accepted messages and makes the rejected messages ready
//! again. A crash during a move can leave a message in both queues. Messages that arrive after the move began
//! are not moved, even if the move routes back to its source.

use crate::management::details::GroupDetails;
use crate::management::operations::{Operated, Operation};
use crate::queue::{Flight, LockedQueue, QueueCell, ReadRequest, Scratch};
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::with_recorded_position;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Moving;
use fairlead_kernel::queue::{Cause, DiscardReason, Source};
use fairlead_kernel::refusal::{Resource, Unavailable};
use fairlead_kernel::settings::Destination;
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{MessageView, Refusal, Sequence, Time};
use std::sync::Arc;

/// Most messages that one step picks.
const STEP: u64 = 256;
/// About the most bytes that one step reads from disk.
const STEP_BYTES: u64 = 4 << 20;
/// A move ends early when this many bytes of it wait for other nodes.
const LEAVING_MOST: u64 = 64 << 20;

/// A walk over the messages that are in a queue when it begins.
struct Walk<'a> {
    cell: Arc<QueueCell>,
    operation: &'a Operation,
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
    fn new(cell: Arc<QueueCell>, operation: &'a Operation, now: Time) -> Walk<'a> {
        let left = operation.most.unwrap_or(u64::MAX);
        Walk { cell, operation, now, from: Some(Sequence(0)), mark: None, left, read: None }
    }

    /// Let `take` have the next messages; it returns how many it took. Returns `None` at the end.
    fn step<R>(
        &mut self,
        services: &Services,
        take: impl FnOnce(&mut LockedQueue<'_>, &[Sequence]) -> (R, u64),
    ) -> Option<R> {
        let from = self.from.filter(|_| self.left > 0)?;
        let Walk { cell, operation, mark, now, .. } = self;
        let mut budget = self.left.min(STEP);
        // The messages of a group or a key lie among others that stay, so loading the first ones is not enough.
        let (stored, unread) = cell.with_log(|queue, _| match queue.discipline().delivers_by_key() {
            true => queue.contents().skipped_by_select(from, STEP_BYTES),
            false => (Vec::new(), None),
        });
        let picks = |message: &MessageView<'_>| {
            operation.header.as_ref().is_none_or(|(name, value)| {
                let found = services.readers().of(message.origin).header(message.head, name);
                found.is_some_and(|found| found.means_same(value))
            })
        };
        let step = |q: &mut LockedQueue<'_>| {
            let mark = *mark.get_or_insert(q.queue.next_sequence());
            let (mut picked, mut next) = q.queue.contents().select(from, |message| {
                let wanted = budget > 0 && picks(message);
                budget -= u64::from(wanted);
                wanted
            });
            picked.retain(|sequence| *sequence < unread.unwrap_or(mark).min(mark));
            next = unread.or(next);
            if budget == 0 {
                // Messages after the last picked one were looked at, but not taken.
                next = picked.last().map(|last| Sequence(last.0 + 1)).or(unread);
            }
            let taken = take(q, &picked);
            q.queue.contents_mut().unload_all(&stored);
            let read_request =
                q.queue.next_fetch().map(|fetch| services.queues().read_request_for(vec![fetch]));
            let read_request =
                read_request.or_else(|| q.queue.state_mut().next_page().map(ReadRequest::Page));
            (taken, next.filter(|next| *next < mark), read_request.filter(|_| picked.is_empty()))
        };
        let (taken, next, read_request) = match services.queues().pager().filter(|_| !stored.is_empty()) {
            Some(pager) => pager.with_loaded(cell, &stored, *now, step),
            None => services.queues().step(cell, *now, step),
        };

        let (result, count) = taken;
        self.left -= count.min(self.left);
        self.from = next;
        if let (None, Some(read_request), Some(pager)) = (next, read_request, services.queues().pager()) {
            let which = match &read_request {
                ReadRequest::Messages { fetches, .. } => fetches.first().map(|fetch| fetch.position),
                ReadRequest::Page(page) | ReadRequest::DelayedPage(page) => Some(*page),
            };
            if which != self.read {
                // The other messages are only on disk. They are read, and looked at again.
                pager.read_for_queue(&self.cell, &read_request, self.now);
                (self.from, self.read) = (Some(from), which);
            }
        }
        Some(result)
    }
}

/// Executes operations on the queues of this node.
pub(crate) struct LocalOperations<'a>(pub(crate) &'a Services);

impl LocalOperations<'_> {
    pub(crate) fn operate(
        &self,
        vhost: &str,
        queue: &str,
        operation: &Operation,
    ) -> Result<Operated, Refusal> {
        let Operation { most, header, to } = operation;
        let closing = self.0.queues().closing().enter();
        if !closing.is_empty() && (to.is_some() || closing.contains(&self.find_queue(vhost, queue)?.id())) {
            return Err(Unavailable::Moving.into());
        }
        self.find_queue(vhost, queue)?.check_use(if to.is_some() {
            QueueUse::Move
        } else {
            QueueUse::Purge
        })?;
        let (source, now) = (self.find_source(vhost, queue)?, self.0.clock().now());
        match to {
            Some(Destination::Queue(name)) => self.find_queue(vhost, name)?.check_use(QueueUse::Ordinary)?,
            Some(Destination::Exchange(name)) if source.host.topology().exchange(name).is_none() => {
                return Err(Refusal::NotFound(Resource::Exchange, name.clone()));
            }
            Some(Destination::Exchange(_)) | None => {}
        }
        let work = || match to {
            None if most.is_none() && header.is_none() => self.0.queues().purge_cell(&source, now),
            None => self.purge_selected(Walk::new(source, operation, now)),
            Some(to) => self.move_selected(Walk::new(source, operation, now), to),
        };
        let (messages, recorded) = run_blocking(|| with_recorded_position(work));
        Ok(Operated::new(messages, self.0.store(), recorded))
    }

    /// Like [`Self::find_queue`], with the queue itself in place of its proxy if this node leads its group.
    pub(super) fn find_source(&self, vhost: &str, queue: &str) -> Result<Arc<QueueCell>, Refusal> {
        let cell = self.find_queue(vhost, queue)?;
        Ok(self.0.queues().serving(cell.id()).unwrap_or(cell))
    }

    pub(super) fn find_queue(&self, vhost: &str, queue: &str) -> Result<Arc<QueueCell>, Refusal> {
        let missing = || Refusal::NotFound(Resource::Queue, queue.to_owned());
        let host = self.0.hosts().host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        let id = host.topology().queue(queue).map(|record| record.id()).ok_or_else(missing)?;
        self.0.queues().get(id).ok_or_else(missing)
    }

    /// Drop chosen ready messages of a queue, oldest first.
    fn purge_selected(&self, mut walk: Walk<'_>) -> u64 {
        let mut purged = 0;
        while let Some(count) = walk.step(self.0, |q, picked| {
            // A queue that is gone has no messages.
            let count = q.queue.purge_selected(picked, &mut q.turn).unwrap_or(0);
            (count, count)
        }) {
            purged += count;
        }
        purged
    }

    /// Move chosen ready messages of a queue, oldest first. The move ends early if a target refuses a
    /// message.
    fn move_selected(&self, mut walk: Walk<'_>, to: &Destination) -> u64 {
        let mut moved = 0;
        while let Some(moving) = walk.step(self.0, |q, picked| {
            let moving = q.queue.move_out(picked, &mut q.turn).unwrap_or_default();
            let count = moving.len() as u64;
            (moving, count)
        }) {
            let sent = self.publish_moving(&walk.cell, &moving, to, walk.now);
            moved += sent as u64;
            let is_ahead = self.0.queues().remote().confirms_later()
                && walk.cell.with_log(|queue, _| queue.leaving().bytes > LEAVING_MOST);
            if sent < moving.len() || is_ahead {
                break;
            }
        }
        moved
    }

    /// Publish messages that are moving. Returns how many were taken before one was refused.
    fn publish_moving(
        &self,
        source: &Arc<QueueCell>,
        moving: &[Moving],
        to: &Destination,
        now: Time,
    ) -> usize {
        Scratch::with(|scratch| {
            let mut arrived = Vec::new();
            let taken = moving.iter().position(|one| {
                let published = self.publish_one(source, one, to, scratch, now);
                arrived.extend((published == Some(true)).then_some(one.sequence));
                published.is_none()
            });
            let (gone, kept) = moving.split_at(taken.unwrap_or(moving.len()));
            source.wait_for_local_targets();
            let kept: Vec<_> = kept.iter().map(|one| one.sequence).collect();
            source.enter(self.0.queues(), scratch, now, |q| {
                // A source that is gone has no messages to keep.
                let _ = q.queue.moved(&arrived, &mut q.turn);
                let _ = q.queue.stay(&kept, &mut q.turn);
            });
            self.0.queues().follow_up(scratch, now);
            gone.len()
        })
    }

    /// Publish one message. Returns `None` if a target has refused it, and false if it is on its way to another
    /// node: then the source drops it later.
    fn publish_one(
        &self,
        source: &Arc<QueueCell>,
        one: &Moving,
        to: &Destination,
        scratch: &mut Scratch,
        now: Time,
    ) -> Option<bool> {
        let mut message = Arc::clone(&one.message);
        let (cells, priority) = match to {
            Destination::Queue(name) => {
                (Vec::from_iter(self.find_queue(source.host.name(), name)), one.priority)
            }
            // The exchange routes each message by its own keys, perhaps to no queue.
            Destination::Exchange(name) => {
                let (reader, topology) = (self.0.readers().of(message.origin), source.host.topology());
                if let Some(head) = reader.without_trace(&message.head) {
                    Arc::make_mut(&mut message).head = head.into();
                }
                let cells =
                    self.0.queues().queues_reached_internally(&topology, name, &message, &[], scratch);
                (cells, reader.priority(&message.head))
            }
        };
        let entry =
            NewEntry { message: Message::view(&message), expires: one.expires, due: Time(0), priority };
        if cells.is_empty() {
            source.count_discarded(self.0.runtime(), DiscardReason::Unroutable, 1);
        }
        if let Destination::Exchange(_) = to {
            let observers = scratch.targets.observers().to_vec();
            self.0.queues().copy_to_observers(&observers, &entry, scratch, now);
        }
        let taken = cells.iter().all(|cell| {
            let entered = cell.enter(self.0.queues(), scratch, now, |q| {
                q.queue.admit(&mut [entry], Source::KeptTransfer, &mut q.turn)
            });
            entered.is_err() || scratch.effects.refused.is_empty()
        });
        taken.then(|| {
            let remote = cells.iter().filter(|cell| !cell.is_local()).count() as u32;
            if remote > 0 {
                let id = source.with_log(|queue, _| queue.begin_remote_move(one.sequence, remote));
                let flight = Flight { source: Arc::clone(source), id, cause: Cause::Move, is_kept: true };
                self.0.queues().depart(&cells, &entry, Some(&flight), now);
            }
            remote == 0
        })
    }

    pub(crate) fn groups(&self, vhost: &str, queue: &str) -> Option<GroupDetails> {
        let id = self.0.hosts().host(vhost)?.topology().queue(queue)?.id();
        let cell = self.0.queues().serving(id)?;
        let now = self.0.clock().now();
        let mut look: Option<GroupDetails> = None;
        let mut from = Some(Sequence(0));
        while let Some(next) = from {
            let mut stored = Vec::new();
            // Other tasks can use the queue between two steps.
            from = self.0.queues().step(&cell, now, |q| {
                let header = q.queue.discipline().group_header()?;
                let look = look.get_or_insert_with(|| GroupDetails {
                    header: header.to_owned(),
                    ..GroupDetails::default()
                });
                q.queue.count_groups(next, &mut look.groups, &mut stored)
            });
            if let (Some(look), Some(store), false) = (&mut look, self.0.store(), stored.is_empty()) {
                // A message that cannot be read has left the queue meanwhile.
                run_blocking(|| {
                    store.read_messages((vhost, queue), &stored, |messages| {
                        cell.with_log(|queue, _| {
                            messages.iter().for_each(|(_, it)| queue.count_in_group(it, &mut look.groups))
                        });
                    })
                });
            }
        }
        look
    }
}

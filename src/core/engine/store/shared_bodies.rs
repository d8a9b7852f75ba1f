//! Positions of bodies that this thread has recorded, so that other queues of the same message can refer to
//! them.

use super::Store;
use super::records::message::WHOLE_BODY;
use fairlead_journal::Position;
use fairlead_kernel::message::{Message, MessageView};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// The shortest body that is recorded once for all queues of a message. For a shorter one, reading a second
/// record costs more than it saves.
pub(crate) const SHARE_FROM: usize = 4096;

/// Whether the successor of a message should refer to its stored body. That keeps the old head too, unless the body is in parts.
pub(crate) fn is_worth_referring_to(message: &MessageView<'_>) -> bool {
    let length = message.body.len();
    length > WHOLE_BODY || length >= SHARE_FROM.max(4 * message.head.len())
}

/// Positions of bodies by the message's address, which no other message has while this one is listed. The
/// message is not held, because one operation may bring more messages than fit into memory.
#[derive(Default)]
pub(super) struct RecordedBodies(HashMap<usize, (Weak<Message>, Box<[u64]>)>);

impl RecordedBodies {
    pub(super) fn insert(&mut self, message: &Arc<Message>, at: &[u64]) {
        let all = &mut self.0;
        if all.len() == all.capacity() {
            // A message that is no longer referenced will not come to another queue.
            all.retain(|_, (message, _)| message.strong_count() > 0);
            all.reserve(all.len() + 1);
        }
        all.insert(address(message), (Arc::downgrade(message), at.into()));
    }

    pub(super) fn get(&self, message: &Arc<Message>) -> Option<Box<[u64]>> {
        self.0.get(&address(message)).map(|(_, at)| at.clone())
    }
}

/// Keeps the records of a body live. Its first queue may drop the message at once, and each further queue would then
/// write the body again, beyond the room that was claimed for it.
pub(crate) struct KeptBody(Arc<Store>, Box<[u64]>);

impl KeptBody {
    /// The queue that has just written the records must not have released them yet.
    pub(super) fn new(store: &Arc<Store>, at: &[u64]) -> KeptBody {
        KeptBody(
            Arc::clone(store),
            at.iter().copied().filter(|it| store.journal.share(Position(*it))).collect(),
        )
    }

    /// Lets the queues that get this message [from now on](with_shared_bodies) refer to the body, instead of writing it.
    pub(crate) fn lend_to(self, message: &Arc<Message>) {
        remember(message, &self.1.clone(), || Some(self));
    }
}

impl Drop for KeptBody {
    fn drop(&mut self) {
        self.1.iter().for_each(|position| _ = self.0.journal.unshare(Position(*position)));
    }
}

thread_local! {
    static KEPT: RefCell<Vec<KeptBody>> = const { RefCell::new(Vec::new()) };
    static WANTED: Cell<bool> = const { Cell::new(false) };
    static RECORDED: RefCell<RecordedBodies> = RefCell::default();
}

fn address(message: &Arc<Message>) -> usize {
    Arc::as_ptr(message).addr()
}

/// Ends the remembering when it is dropped, also after a panic, because the thread goes on with other work.
struct RememberingGuard {
    outer: bool,
}

impl Drop for RememberingGuard {
    fn drop(&mut self) {
        WANTED.set(self.outer);
        if !self.outer {
            RECORDED.with_borrow_mut(|recorded| {
                if !recorded.0.is_empty() {
                    *recorded = RecordedBodies::default();
                    drop(KEPT.take());
                }
            });
        }
    }
}

/// Run `f`, and remember until its end which bodies it has recorded.
pub(crate) fn with_shared_bodies<R>(f: impl FnOnce() -> R) -> R {
    let _remembering = RememberingGuard { outer: WANTED.replace(true) };
    f()
}

/// Remember that the message's body is at these positions.
pub(super) fn remember(message: &Arc<Message>, at: &[u64], keep: impl FnOnce() -> Option<KeptBody>) {
    if WANTED.get() {
        KEPT.with_borrow_mut(|kept| kept.extend(keep()));
        RECORDED.with_borrow_mut(|all| all.insert(message, at));
    }
}

/// The positions of the message's body, if it has been recorded.
pub(super) fn find(message: &Arc<Message>) -> Option<Box<[u64]>> {
    RECORDED.with_borrow(|all| all.get(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::catch_unwind;

    #[test]
    fn a_body_is_known_until_the_end_and_no_message_is_held() {
        let message = MessageView::EMPTY.to_shared();
        with_shared_bodies(|| {
            remember(&message, &[7], || None);
            for _ in 0..10_000 {
                let other = MessageView::EMPTY.to_shared();
                assert_eq!(find(&other), None);
                remember(&other, &[8], || None);
                assert_eq!(Arc::strong_count(&other), 1);
            }
            assert_eq!(find(&message).as_deref(), Some(&[7][..]));
            let known = RECORDED.with_borrow(|all| all.0.len());
            assert!(known < 100, "{known} are known of one that is there");
        });
        assert_eq!(find(&message), None);
    }

    #[test]
    fn nothing_is_remembered_behind_a_panic() {
        let message = MessageView::EMPTY.to_shared();
        let panicked = catch_unwind(|| with_shared_bodies(|| panic!("as a fault would")));
        assert!(panicked.is_err());
        remember(&message, &[7], || None);
        assert_eq!(find(&message), None);
    }
}

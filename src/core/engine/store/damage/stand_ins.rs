//! Entries that stand in for those of a damaged page, when a replica has to apply a command to them.
//!
//! The command cannot wait for the page's repair, and the other replicas may have removed its entries already. If the
//! page has consecutive sequences, its description is enough to make entries. Their messages are unreadable, so each one
//! that stays in the queue is repaired like any other damaged message.

use fairlead_kernel::queue::{Queue, SavedEntry, SavedMessage, StoredPage};
use fairlead_kernel::{Sequence, Time};

/// Loads stand-ins for a page that a replicated queue can load, if it `is_damaged` and has no gaps. Returns that page. The
/// caller must release the page's messages, and count one live record at its position for each of them.
pub(in crate::store) fn load_stand_ins(
    queue: &mut Queue,
    is_damaged: impl Fn(u64) -> bool,
) -> Option<StoredPage> {
    let has_no_gaps = |page: &&StoredPage| page.last.0 - page.first.0 + 1 == page.messages;
    let loadable = queue.contents().stored_pages().filter_map(|page| queue.state().page_to_load(page.page));
    let page = loadable.filter(has_no_gaps).find(|it| is_damaged(it.page))?.clone();
    let stand_in = |index: u64| SavedEntry {
        sequence: Sequence(page.first.0 + index),
        // No message may be removed earlier than its true time allows.
        expires: page.arrivals.map_or(Time(0), |(_, last)| last),
        due: Time(0),
        priority: 0,
        delivery_count: 0,
        redelivered: page.arrivals.is_none(),
        // No record begins at an odd position, and each entry has more than two bytes of the page.
        position: page.page + 2 * index + 1,
        is_spilled: false,
        key: 0,
        message: SavedMessage::Stored { length: ((page.bytes + index) / page.messages) as u32 },
    };
    queue.contents_mut().unfold(page.page, &Vec::from_iter((0..page.messages).map(stand_in)));
    Some(page)
}

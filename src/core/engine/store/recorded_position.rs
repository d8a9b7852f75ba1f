//! Tracks the position of the last record that an operation appended. The result can be reported once that
//! position is on disk.
//!
//! The thread that executes a request or a batch appends its records, while holding the locks that order
//! them. Every record that the thread appends during a call of [`with_recorded_position`] therefore belongs
//! to the operation.

use super::shared_bodies::with_shared_bodies;
use fairlead_journal::Position;
use std::cell::Cell;

thread_local! {
    static LAST: Cell<Option<Position>> = const { Cell::new(None) };
}

/// Note that this thread has appended a record.
pub(super) fn note(position: Position) {
    LAST.set(LAST.get().max(Some(position)));
}

/// Run `f`, and return the position of the last record that it has appended, if any.
pub(crate) fn with_recorded_position<R>(f: impl FnOnce() -> R) -> (R, Option<Position>) {
    let outer = LAST.take();
    let result = with_shared_bodies(f);
    let inner = LAST.get();
    LAST.set(outer.max(inner));
    (result, inner)
}

/// The position of the last record that the running operation has appended until now.
pub(crate) fn recorded_so_far() -> Option<Position> {
    LAST.get()
}

/// Like [`with_recorded_position`], for a future, which may continue on another thread.
pub(crate) async fn await_with_recorded_position<R>(
    future: impl Future<Output = R>,
) -> (R, Option<Position>) {
    let (mut future, mut last) = (std::pin::pin!(future), None);
    std::future::poll_fn(|context| {
        let (polled, recorded) = with_recorded_position(|| future.as_mut().poll(context));
        last = last.max(recorded);
        polled.map(|result| (result, last))
    })
    .await
}

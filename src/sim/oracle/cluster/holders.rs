//! A held or settled message is not delivered to another consumer, unless its node has lost a link or its
//! process. In that case it is flagged as redelivered. A message that a commit has accepted is never
//! redelivered.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Model};

/// A client gets a message because of that request. It may have been on its way for long, so deliveries are not
/// always seen in the order in which they were made.
pub(crate) fn delivered(model: &Model, id: CopyId, flagged: bool, request: u64) -> Checked {
    let Some(copy) = model.copies.get(&id).filter(|_| !model.may_be_doubled(id)) else { return Ok(()) };
    demand("holders", flagged || !copy.seen_unflagged, format_args!("{id:?} comes twice without the flag"))?;
    let committed = copy.committed.is_some_and(|before| before < request);
    demand("holders", !committed, format_args!("{id:?} comes back after its commit"))?;
    let is_free = copy.holder.is_none() && !copy.accepted && !copy.rejected;
    let was_lost = model.losses_since(id.queue, id.message).next().is_some();
    demand("holders", is_free || was_lost, format_args!("{id:?} comes again without a reason: {copy:?}"))
}

//! Leadership changes of a queue replica. Only the leader takes steps; the other replicas apply commands.

use crate::command::{Command, CommandLog, SequenceRange};
use crate::ids::Sequence;
use crate::queue::entries::entry::{ACQUIRED, FETCHING, LEAVING};
use crate::queue::features::groups::Groups;
use crate::queue::{Queue, QueueGone, Slot, Turn};

const EVERYTHING: [SequenceRange; 1] = [SequenceRange { first: Sequence(0), last: Sequence(u64::MAX) }];

impl Queue {
    /// Stop leading: forget consumers, proposed commands and requests to the store, and make all entries ready.
    /// The log may still apply some of those commands. The caller must drop settlements and departures that
    /// were under way, because an entry does not know who holds it.
    pub fn resign(&mut self) {
        let slots: Vec<Slot> = self.consumers.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.consumers.remove(slot);
        }
        self.proposed = self.state.next;
        self.proposals = None;
        self.prepared = None;
        self.kept_letters = None;
        self.deleting = false;
        self.state.contents.page_wanted = false;
        self.state.for_each(&EVERYTHING, |contents, entry_index| {
            contents.return_to_ready(entry_index, ACQUIRED);
            contents.return_to_ready(entry_index, LEAVING);
            contents.at_mut(entry_index).flags &= !FETCHING;
        });
        self.wake_all();
        if let Some(groups) = &mut self.groups {
            **groups = Groups::new(&groups.header);
        }
        if let Some(extended) = &mut self.extended {
            extended.resign(self.state.next);
        }
    }

    /// Begin to lead, after all commands of earlier leaders are applied. They may have delivered any message,
    /// so attach consumers only when the command of this step is applied.
    ///
    /// # Errors
    /// [`QueueGone`] if nothing is left of the queue.
    pub fn take_over<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.mark_used(turn.now);
        let open: Vec<u64> = self.open_transactions().map(|(transaction, _)| transaction).collect();
        open.into_iter().for_each(|transaction| self.hold_for_transaction(transaction));
        if let Some(keys) = &mut self.keys {
            keys.find_replaced(&EVERYTHING);
        }
        self.commit(&Command::Suspect { below: self.proposed }, turn);
        self.finish(turn);
        Ok(())
    }
}

//! Get: a client asks for one message.

use crate::command::{CommandLog, push_sequence};
use crate::ids::SessionId;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::delivery_batch::BROWSED;
use crate::queue::dispatch::{append, append_marked};
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{MessageLocation, REDELIVERED};
use crate::queue::gate::Passage;
use crate::queue::{Got, Queue, QueueGone, Run, SharedWindows, Turn};

/// Expired messages must leave before a Get can have the message behind them. If the dead letters of this
/// many steps are leaving, the Get finds nothing. Otherwise it could bring a queue of any length into memory.
const STEPS_ON_THE_WAY: u64 = 8;

impl Queue {
    /// Put the next message into [`crate::effect::Effects::got`], if there is one.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn get<L: CommandLog, W: SharedWindows>(
        &mut self,
        session: SessionId,
        acknowledge: bool,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<Got, QueueGone> {
        self.check_usable()?;
        self.mark_used(turn.now);
        let got = self.take_one(session, acknowledge, turn);
        self.flush_accepted(turn);
        self.finish(turn);
        Ok(got)
    }

    /// The entry that a Get will have, or the answer if there is none.
    fn next_to_get<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Result<EntryIndex, Got> {
        let expiry = self.state.expiry_check(turn.now);
        let mut expired = 0;
        loop {
            let Some(entry_index) = self.discipline.next_for_get(&mut self.state, turn.now) else {
                return Err(if self.state.next_page().is_some() { Got::Waiting } else { Got::Empty });
            };
            let entry = self.state.contents.at(entry_index);
            if !entry.expired_at(expiry) {
                return Ok(entry_index);
            }
            if !self.state.may_expire(STEPS_ON_THE_WAY) {
                return Err(Got::Empty);
            }
            expired += 1;
            if expired > STEP_LIMIT {
                turn.effects.more = true;
                return Err(Got::Waiting);
            }
            self.expire_at_once(entry_index, turn);
        }
    }

    fn take_one<L: CommandLog, W>(
        &mut self,
        session: SessionId,
        acknowledge: bool,
        turn: &mut Turn<'_, L, W>,
    ) -> Got {
        let browse = self.settings.browse_only;
        let is_at_limit = acknowledge && turn.effects.allowance.deliveries(self.unsettled().messages) == 0;
        if !browse && (is_at_limit || self.gate.passage(&self.state, turn) != Passage::Open) {
            return Got::Empty;
        }
        let entry_index = match self.next_to_get(turn) {
            Ok(entry_index) => entry_index,
            Err(nothing) => return nothing,
        };
        let entry = self.state.contents.at(entry_index);
        let sequence = entry.sequence;
        if matches!(entry.location, MessageLocation::Stored) {
            self.discipline.fetch_next(&mut self.state, entry_index, turn.effects);
            return Got::Waiting;
        }
        if !turn.effects.allowance.reserve(entry.size) {
            return Got::Waiting;
        }
        turn.effects.got.begin(Run {
            queue: self.state.id,
            slot: None,
            session,
            consumer: None,
            acknowledge,
            tell_delivery_count: self.settings.tell_delivery_count,
            remaining: self.state.contents.ready.messages - 1,
            count: 0,
            cost: 0,
        });
        let level = self.state.contents.levels[entry_index.level_index].number;
        let mark = if browse { BROWSED } else { 0 };
        match self.extended.with_queue_headers(&self.state.contents, &self.settings.readers, entry_index) {
            Some(message) => append_marked(&mut turn.effects.got, message, entry, mark),
            None => append(&mut turn.effects.got, &self.state.contents.chunks, entry, mark),
        };
        self.discipline.served_level(level);
        self.counters.redelivered += u64::from(entry.has(REDELIVERED));
        let counters = &mut self.counters;
        *if acknowledge { &mut counters.got } else { &mut counters.got_no_ack } += 1;
        if browse {
            let counters = self.seldom_counters.get_or_insert_default();
            counters.browsed += 1;
            counters.browsed_no_ack += u64::from(!acknowledge);
        } else {
            self.state.contents.acquire(entry_index);
            self.gate.take_token(&self.state, turn.now);
            if !acknowledge {
                push_sequence(&mut turn.effects.scratch.accepted, sequence);
            }
        }
        Got::Found
    }
}

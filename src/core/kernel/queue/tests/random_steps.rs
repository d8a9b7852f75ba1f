//! Random steps that can happen to any queue, for tests about something else.

use crate::command::NewEntry;
use crate::ids::{ConnectionId, Time};
use crate::message::MessageView;
use crate::queue::tests::model::harness::*;
use crate::session::Outcome;
use proptest::prelude::*;

/// A random step. Consumers and messages are chosen by their place among the existing ones.
#[derive(Clone, Debug)]
pub(super) enum RandomStep {
    Detach(usize),
    Settle { of: usize, which: usize, outcome: Outcome },
    Get,
    Wait,
    Purge,
}

/// A random step. The weights add up to [`STEP_WEIGHT`].
pub(super) fn random_step(
    outcome: impl Strategy<Value = Outcome> + 'static,
) -> impl Strategy<Value = RandomStep> {
    prop_oneof![
        1 => (0..4_usize).prop_map(RandomStep::Detach),
        12 => (0..4_usize, 0..4_usize, outcome)
            .prop_map(|(of, which, outcome)| RandomStep::Settle { of, which, outcome }),
        1 => Just(RandomStep::Get),
        1 => Just(RandomStep::Wait),
        1 => prop::bool::weighted(0.1).prop_map(|purge| if purge { RandomStep::Purge } else { RandomStep::Wait }),
    ]
}

/// The weight of these steps beside publishing and attaching.
pub(super) const STEP_WEIGHT: u32 = 16;

/// A message: its kind, its priority, whether its time to live is short, and its publisher.
pub(super) type Sent = (u8, u8, bool, u8);

pub(super) fn sent(kinds: u8) -> impl Strategy<Value = Sent> {
    (0..kinds, 0..3_u8, prop::bool::weighted(0.2), 1..4_u8)
}

impl Bench {
    /// Publish messages with these heads and bodies.
    pub(super) fn send(&mut self, messages: &[Sent], texts: &[(String, String)]) {
        let entries: Vec<_> = messages
            .iter()
            .zip(texts)
            .map(|((_, priority, short, publisher), (head, body))| NewEntry {
                message: MessageView { publisher: ConnectionId((*publisher).into()), ..message(head, body) },
                expires: if *short { self.now.after_milliseconds(50) } else { Time(0) },
                due: Time(0),
                priority: *priority,
            })
            .collect();
        self.publish(&entries);
    }

    pub(super) fn run_random_step(&mut self, step: &RandomStep) {
        match step {
            RandomStep::Detach(of) => {
                let Some(consumer) = self.slots.keys().nth(*of).copied() else { return };
                let slot = self.slots.remove(&consumer).expect("it is there");
                self.step(|queue, turn| queue.detach(slot, turn)).expect("it exists");
            }
            RandomStep::Settle { of, which, outcome } => {
                self.held.retain(|_, held| !held.is_empty());
                let Some((consumer, held)) = self.held.iter().nth(*of) else { return };
                let (consumer, body) = (*consumer, held[which % held.len()].1.clone());
                self.settle(consumer, &body, *outcome);
            }
            RandomStep::Get => drop(self.get(false)),
            RandomStep::Wait => {
                self.now = self.now.after_milliseconds(30);
                self.tick();
            }
            RandomStep::Purge => {
                let mark = self.queue.next_sequence();
                self.step(|queue, turn| queue.purge(mark, turn)).expect("it exists");
            }
        }
    }
}

//! A queue is copied to another one while it changes.

use crate::command::{Command, RecordedEntry};
use crate::ids::Sequence;
use crate::queue::tests::model::harness::*;
use crate::queue::{SavedMessage, Uncopied};
use crate::session::Outcome;
use crate::settings::QueueSettings;

/// Gives the copy the changes, and the entries from a sequence on. Returns whether that were all.
fn copy_round(source: &mut Bench, copy: &mut Bench, max_bytes: u64) -> bool {
    for change in source.queue.take_changes() {
        change.with(|command| copy.step(|queue, turn| queue.replay(command, turn))).expect("it exists");
    }
    let Ok(Uncopied::Entries { entries, is_end }) =
        source.queue.uncopied(copy.queue.next_sequence(), max_bytes)
    else {
        panic!("the queue has no pages");
    };
    for saved in entries {
        let SavedMessage::Here(message) = saved.message else { panic!("all messages are in memory") };
        let entry =
            RecordedEntry { message, expires: saved.expires, due: saved.due, priority: saved.priority };
        let command = Command::Enqueue { first: saved.sequence, entries: &[entry.view()] };
        copy.step(|queue, turn| queue.replay(&command, turn)).expect("it exists");
    }
    copy.apply_all();
    is_end
}

#[test]
fn a_copy_follows_the_settlements_of_entries_that_it_already_has() {
    let (mut source, mut copy) = (Bench::plain(), Bench::late(&QueueSettings::default()));
    source.publish_bodies(&["a", "b", "c", "d"]);
    source.attach(1, &acking(3)).expect("it is shared");
    assert_eq!(source.bodies(), ["a", "b", "c"]);
    source.queue.collect_changes(true);
    assert!(!copy_round(&mut source, &mut copy, 2));
    assert_eq!(copy.queue.depth().messages, 2);

    source.settle(1, "a", Outcome::Accepted);
    source.settle(1, "c", Outcome::Accepted);
    source.publish_bodies(&["e"]);
    assert!(copy_round(&mut source, &mut copy, u64::MAX));
    let sequences: Vec<_> = copy.queue.snapshot().entries.iter().map(|entry| entry.sequence).collect();
    assert_eq!(sequences, [2, 4, 5].map(Sequence));
    assert_eq!(crate::command::count_of(&source.queue.contents().busy_entries()), 3);
}

//! Origin ids in a log that applies its commands later, or loses some of them.

use crate::command::NewEntry;
use crate::ids::Sequence;
use crate::message::{MessageView, Overlay};
use crate::queue::tests::model::harness::*;
use crate::queue::{Generation, OriginId};
use crate::settings::{Limits, Overflow, QueueSettings};

fn publish(bench: &mut Bench, sequences: &[u64]) {
    let id = |sequence: &u64| OriginId {
        generation: Generation(1, 2),
        sequence: Sequence(*sequence),
        floor: Sequence(0),
    };
    let overlays: Vec<Overlay> = sequences.iter().map(|sequence| *Overlay::of_origin(id(sequence))).collect();
    let plain = entry("bridged");
    let marked =
        |overlay| NewEntry { message: MessageView { overlay: Some(overlay), ..plain.message }, ..plain };
    bench.publish(&overlays.iter().map(marked).collect::<Vec<_>>());
}

#[test]
fn a_message_is_stored_once_wherever_the_log_of_its_first_copy_ends() {
    for surviving in 0..=3 {
        let mut bench = Bench::late(&QueueSettings::default());
        publish(&mut bench, &[7, 8]);
        bench.lead_again(surviving);
        // These get the sequences of the lost entries, and must not get their ids.
        bench.publish_bodies(&["a", "b"]);
        bench.apply_all();
        publish(&mut bench, &[7, 8]);
        bench.apply_all();
        assert_eq!(bench.queue.ready().messages, 4, "{surviving} commands survive");
    }
}

#[test]
fn a_proposed_id_is_known_and_a_refused_one_is_not() {
    let limits = Limits { max_messages: Some(2), overflow: Some(Overflow::Reject), ..Limits::default() };
    let mut bench = Bench::late(&QueueSettings { limits, ..QueueSettings::default() });
    publish(&mut bench, &[1]);
    for _ in 0..2 {
        publish(&mut bench, &[1, 2, 3]);
        assert_eq!(bench.effects.refused, [2]);
        bench.apply_all();
    }
    publish(&mut bench, &[2]);
    assert_eq!(bench.commands().1.len(), 1, "the confirm of a duplicate has a command to wait for");
}

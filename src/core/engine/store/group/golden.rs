//! The bytes that replicas store and exchange.

use super::OpenEntry;
use super::entry::{Header, Item, Sections};
use super::log::{EntryRecord, LogChange, SavedReplica};
use super::state::GroupState;
use super::transfer::Step;
use crate::tests::formats::{check_named, hex, unhex};
use fairlead_kernel::command::{Command, NewEntry};
use fairlead_kernel::message::Body;
use fairlead_kernel::{ConnectionId, MessageView, QueueId, Sequence, Time};
use std::task::Waker;

/// The first cluster format with groups.
const FIRST: u32 = 3;

#[test]
fn every_item_of_a_log_entry_keeps_its_bytes() {
    check_named::<Item>(FIRST, "group-items.txt");
}

#[test]
fn every_record_of_a_log_keeps_its_bytes() {
    check_named::<EntryRecord>(FIRST, "group-entries.txt");
    check_named::<LogChange>(FIRST, "group-changes.txt");
    check_named::<SavedReplica<GroupState>>(FIRST, "group-checkpoints.txt");
}

#[test]
fn every_step_of_a_snapshot_keeps_its_bytes() {
    check_named::<Step>(FIRST, "group-snapshots.txt");
}

#[test]
fn a_log_entry_with_a_message_keeps_its_bytes() {
    let message = MessageView {
        persistent: true,
        publisher: ConnectionId(9),
        exchange: "x",
        routing_key: "k",
        head: b"h",
        body: Body::Slice(b"b"),
        ..MessageView::EMPTY
    };
    let (open, entries) = (
        OpenEntry::new(Waker::noop().clone()),
        [NewEntry { message, expires: Time(7), due: Time(0), priority: 8 }],
    );
    open.record(QueueId(5), &Command::Enqueue { first: Sequence(6), entries: &entries });
    let header = Header { epoch: 1, number: 2, metadata_version: 3, retain_from: 4 };
    let golden = unhex(
        "0100000000000000 0200000000000000 0300000000000000 0400000000000000 \
         3600000000000000 0000000000000000 0000000000000000 0700000000000000 0900000000000000 \
         08 00 0100 0100 01000000 00000000 00000000 78 6b 68 62 \
         81a7436f6d6d616e64920581a7456e7175657565920601 1700000000000000",
    );
    assert_eq!(hex(&open.take(|| header, 0).unwrap()), hex(&golden));
    let read = Sections::of(&golden).unwrap();
    assert_eq!((read.header, read.messages().flatten().count(), read.items().unwrap().len()), (header, 1, 1));
}

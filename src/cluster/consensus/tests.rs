//! The store and its bytes. Groups of several nodes are tested in fairlead-cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use fairlead_journal::backend::simulated::Disk;
use futures::FutureExt;
use openraft::raft::{AppendEntriesRequest, VoteResponse};

use crate::codec::Codec;
use crate::raft::network::Request;
use crate::raft::types::{
    Data, Entry, Membership, Payload, SnapshotMeta, StoredMembership, Types, Vote, log_id,
};
use crate::raft::wire::{Appended, Candidacy};
use crate::store::{Update, encode_in_parts};
use crate::{Members, Opened, Scope, Store, TokioRuntime, journal_options};

fn runtime() -> Arc<TokioRuntime> {
    Arc::new(TokioRuntime::new(tokio::runtime::Handle::current()))
}

fn open(disk: &Disk) -> Opened {
    let scope = Scope::new(runtime(), Arc::new(|reason| panic!("{reason}")));
    Store::open(Arc::new(disk.clone()), journal_options(), scope).unwrap()
}

/// Step the journal until a write is done.
fn finish(opened: &mut Opened, write: impl Future<Output = Result<(), crate::Error>>) {
    let mut write = Box::pin(tokio::task::unconstrained(write));
    while write.as_mut().now_or_never().transpose().unwrap().is_none() {
        opened.writer.step();
        opened.keeper.step().unwrap();
    }
}

fn entry(index: u64, length: usize) -> Entry {
    Entry { log_id: log_id(2, index), payload: Payload::Normal(Data { bytes: vec![7; length].into() }) }
}

fn meta(index: u64) -> SnapshotMeta {
    let members = Membership::new_with_defaults(vec![BTreeSet::from([10])], [11]);
    SnapshotMeta {
        last_log_id: Some(log_id(2, index)),
        last_membership: StoredMembership::new(None, members),
    }
}

#[test]
fn stored_bytes_never_change() {
    let id = "0000000000000002 0000000000000003";
    let members = "00000001 00000001 000000000000000a 00000002 000000000000000a 000000000000000b";
    let membership = Payload::Membership(meta(3).last_membership.membership().clone());
    for (update, golden) in [
        (Update::Identity("a".into()), "00 00000001 61".into()),
        (Update::Vote(Vote::new_committed(2, 3)), format!("01 {id} 01")),
        (Update::Entry(Entry { payload: Payload::Blank, ..entry(3, 0) }), format!("02 {id} 00")),
        (Update::Entry(entry(3, 1)), format!("02 {id} 01 00000001 07")),
        (Update::Entry(Entry { payload: membership, ..entry(3, 0) }), format!("02 {id} 02 {members}")),
        (Update::Committed(Some(log_id(2, 3))), format!("03 01 {id}")),
        (Update::Truncate(3), "04 0000000000000003".into()),
        (Update::Purge(log_id(2, 3)), format!("05 {id}")),
        (Update::Snapshot(meta(3), "a".into()), format!("06 01 {id} 00 {members} 00000001 61")),
    ] {
        let bytes = update.encode();
        assert_eq!(format!("{bytes:x}"), golden.replace(' ', ""));
        assert_eq!(Update::decode(bytes.clone()).unwrap().encode(), bytes);
        assert!((0..bytes.len()).all(|length| Update::decode(bytes.slice(..length)).is_err()));
    }
    assert!(Update::decode(Bytes::from_static(&[7])).err().unwrap().to_string().contains("unknown tag 7"));
}

#[test]
fn raft_messages_keep_their_bytes() {
    fn check<T: Codec>(value: T, golden: &str) {
        assert_eq!(format!("{:x}", value.encode()), golden.replace(' ', ""));
        assert_eq!(T::decode(value.encode()).unwrap().encode(), value.encode());
    }
    let id = |index: u64| format!("0000000000000002 {index:016x}");
    let (vote, voted) = (Vote::new_committed(2, 9), format!("{} 01", id(9)));
    let (prev_log_id, leader_commit) = (Some(log_id(2, 4)), Some(log_id(2, 3)));
    check(
        Request::Append(AppendEntriesRequest {
            vote,
            prev_log_id,
            leader_commit,
            entries: vec![entry(5, 1)],
        }),
        &format!("00 {voted} 01 {} 01 {} 00000001 {} 01 00000001 07", id(4), id(3), id(5)),
    );
    let ask = || Candidacy { vote, last_log_id: prev_log_id, is_transfer: false };
    check(Request::Vote(ask()), &format!("01 {voted} 01 {} 00", id(4)));
    check(Request::PreVote(ask()), &format!("02 {voted} 01 {} 00", id(4)));
    check(
        Request::Snapshot(vote, meta(3), "a".into()),
        &format!("03 {voted} {:x} 00000001 61", meta(3).encode()),
    );
    check(
        VoteResponse::<Types> { vote, vote_granted: false, last_log_id: prev_log_id },
        &format!("{voted} 00 01 {}", id(4)),
    );
    check(Appended::Success, "00");
    check(Appended::Conflict, "02");
    check(Appended::HigherVote(vote), &format!("03 {voted}"));
}

#[tokio::test]
async fn a_write_of_many_records_survives_whole_or_not_at_all() {
    let disk = Disk::new(1, 1 << 30);
    let mut opened = open(&disk);
    let store = Arc::clone(&opened.store);
    finish(&mut opened, store.save(vec![Update::Vote(Vote::new(2, 10)), Update::Entry(entry(0, 300_000))]));
    // One step writes only the first of its batches.
    let long = entry(1, 3 * journal_options().batch_bytes);
    store.write(vec![Update::Vote(Vote::new(3, 11)), Update::Entry(long)]).unwrap();
    opened.writer.step();

    let disk = disk.crash(1);
    let mut opened = open(&disk);
    let store = Arc::clone(&opened.store);
    assert_eq!((store.vote(), store.last()), (Some((2, 10)), (2, 0)));
    finish(
        &mut opened,
        store.save(vec![Update::Entry(entry(1, 1)), Update::Entry(entry(2, 1)), Update::Truncate(2)]),
    );
    assert_eq!(open(&disk.crash(2)).store.last(), (2, 1));
}

#[tokio::test]
async fn snapshots_keep_the_folder_small_and_lose_nothing() {
    let disk = Disk::new(1, 1 << 30);
    let mut opened = open(&disk);
    let store = Arc::clone(&opened.store);
    finish(&mut opened, store.save(vec![Update::Identity("me".into()), Update::Vote(Vote::new(2, 10))]));
    for index in 1..30 {
        finish(
            &mut opened,
            store.save(vec![Update::Entry(entry(index, 200_000)), Update::Purge(log_id(2, index - 1))]),
        );
        finish(&mut opened, store.save_snapshot(meta(index), vec![index as u8; 200_000].into()));
    }
    assert!(disk.used() <= 10 << 20, "{}", disk.used());
    let after = open(&disk.crash(1)).store;
    assert_eq!((after.identity(), after.vote(), after.entries()), (Some("me".into()), Some((2, 10)), 1));
    assert!(after.contents.lock().snapshot == Some((meta(29), vec![29; 200_000].into())));
}

#[test]
fn entries_that_do_not_follow_each_other_are_refused() {
    let check = |term, index| {
        let (vote, prev_log_id) = (Vote::new_committed(term, 10), Some(log_id(1, 4)));
        Request::Append(AppendEntriesRequest {
            vote,
            prev_log_id,
            entries: vec![entry(index, 1)],
            leader_commit: None,
        })
        .check()
        .is_ok()
    };
    assert_eq!([check(2, 5), check(2, 6), check(1, 5)], [true, false, false]);
}

#[test]
fn half_of_the_voters_are_in_every_majority() {
    for (count, majority, in_every) in [(1, 1, 1), (2, 1, 2), (3, 2, 2), (4, 2, 3), (5, 3, 3)] {
        let members = Members { voters: vec![(1..=count).collect()], ..Members::default() };
        assert_eq!(
            (members.majority(|node| node), members.in_every_majority(|node| node)),
            (majority, in_every)
        );
    }
}

#[tokio::test]
async fn a_panic_is_fatal_and_ends_the_other_tasks() {
    let (sender, mut reasons) = tokio::sync::mpsc::unbounded_channel();
    let scope = Scope::new(runtime(), Arc::new(move |reason| sender.send(reason.to_owned()).unwrap()));
    let other = scope.spawn(std::future::pending());
    scope.spawn(async { panic!("on purpose") });
    assert!(reasons.recv().await.unwrap().ends_with("on purpose"));
    assert!(other.is_aborted());
}

#[test]
fn a_list_in_parts_has_the_bytes_of_the_whole_list() {
    let updates = || {
        vec![
            Update::Entry(entry(3, 20)),
            Update::Snapshot(meta(3), (0..50).collect()),
            Update::Committed(None),
        ]
    };
    let whole = updates().encode();
    for size in 1..=whole.len() + 1 {
        assert!(encode_in_parts(updates(), size).eq(whole.chunks(size)), "parts of {size} bytes");
    }
}

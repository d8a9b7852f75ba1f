//! The bytes and the validation of group messages. Whole groups are tested in fairlead-cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, VoteResponse};

use super::Lane;
use super::messages::{Address, Reply, Request};
use crate::codec::Codec;
use crate::raft::types::{
    Data, Entry, LogId, Membership, Payload, SnapshotMeta, StoredMembership, Types, Vote, log_id,
};
use crate::raft::wire::Candidacy;

const TO: Address = Address { group: 1, replica: 7 };

fn leader() -> Vote {
    Vote::new_committed(2, 9)
}

fn membership(voters: &[u64]) -> Membership {
    Membership::new_with_defaults(vec![BTreeSet::from_iter(voters.iter().copied())], [])
}

/// Entries from index 5 on, after a commit of index 3.
fn append(payloads: Vec<Payload>) -> AppendEntriesRequest<Types> {
    let entries = (5..).zip(payloads).map(|(index, payload)| Entry { log_id: log_id(2, index), payload });
    let (prev_log_id, leader_commit) = (Some(log_id(2, 4)), Some(log_id(2, 3)));
    AppendEntriesRequest { vote: leader(), prev_log_id, leader_commit, entries: entries.collect() }
}

fn meta(last: LogId, voters: &[u64]) -> SnapshotMeta {
    let last_membership = StoredMembership::new(Some(log_id(2, 3)), membership(voters));
    SnapshotMeta { last_log_id: Some(last), last_membership }
}

fn ask(vote: Vote) -> Candidacy {
    Candidacy { vote, last_log_id: Some(log_id(2, 4)), is_transfer: true }
}

fn id(index: u64) -> String {
    format!("0000000000000002 {index:016x}")
}

#[test]
fn requests_keep_their_bytes() {
    let (vote, voted) = (leader(), format!("{} 01", id(9)));
    let head = format!("{voted} 01 {} 01 {}", id(4), id(3));
    let members = "00000001 00000001 0000000000000009 00000001 0000000000000009";
    let payloads = vec![
        Payload::Blank,
        Payload::Normal(Data { bytes: "a".into() }),
        Payload::Membership(membership(&[9])),
    ];
    for (request, golden) in [
        (
            Request::Append(append(payloads)),
            format!("00 {head} 00000003 {} 00 {} 01 00000001 61 {} 02 {members}", id(5), id(6), id(7)),
        ),
        (Request::Heartbeat(append(Vec::new())), format!("01 {head} 00000000")),
        (Request::Vote(ask(Vote::new(2, 9))), format!("02 {} 00 01 {} 01", id(9), id(4))),
        (Request::PreVote(ask(Vote::new(2, 9))), format!("03 {} 00 01 {} 01", id(9), id(4))),
        (
            Request::Transfer { vote, to: 7, last: Some(log_id(2, 4)) },
            format!("04 {voted} 0000000000000007 01 {}", id(4)),
        ),
        (Request::Offer { vote, purged: log_id(2, 4) }, format!("05 {voted} {}", id(4))),
        (Request::Chunk("a".into()), "06 00000001 61".into()),
        (
            Request::Install(vote, meta(log_id(2, 4), &[9])),
            format!("07 {voted} 01 {} 01 {} {members}", id(4), id(3)),
        ),
    ] {
        let bytes = Bytes::from(request.encode_parts(TO).concat());
        assert_eq!(format!("{bytes:x}"), format!("01 0000000000000007 {golden}").replace(' ', ""));
        assert_eq!(<(Address, Request)>::decode(bytes.clone()).unwrap().encode(), bytes);
        assert!((0..bytes.len()).all(|length| <(Address, Request)>::decode(bytes.slice(..length)).is_err()));
        let lanes = [Lane::Control, Lane::Log, Lane::Snapshot];
        assert_eq!(lanes.into_iter().filter(|lane| request.check(TO, *lane).is_ok()).count(), 1);
    }
}

#[test]
fn replies_keep_their_bytes() {
    let response = VoteResponse { vote: leader(), vote_granted: false, last_log_id: Some(log_id(2, 4)) };
    for (reply, golden) in [
        (Reply::Refused, "00".into()),
        (Reply::Done, "01".into()),
        (Reply::Conflict, "02".into()),
        (Reply::HigherVote(leader()), format!("03 {} 01", id(9))),
        (Reply::Voted(response), format!("04 {} 01 00 01 {}", id(9), id(4))),
        (Reply::Inventory("a".into()), "05 00000001 61".into()),
    ] {
        assert_eq!(format!("{:x}", reply.encode()), golden.replace(' ', ""));
        assert_eq!(Reply::read(Some(reply.encode()), TO.replica).encode(), reply.encode());
    }
}

#[test]
fn the_data_of_entries_and_chunks_is_not_copied() {
    let bytes = Bytes::from(vec![7; 1000]);
    let entry = Request::Append(append(vec![Payload::Normal(Data { bytes: bytes.clone() })]));
    for request in [entry, Request::Chunk(bytes.clone())] {
        let parts = request.encode_parts(TO);
        assert_eq!(parts[1].as_ptr_range(), bytes.as_ptr_range());
        let received = Bytes::from(parts.concat());
        let data = match <(Address, Request)>::decode(received.clone()).unwrap().1 {
            Request::Append(mut request) => match request.entries.remove(0).payload {
                Payload::Normal(data) => data.bytes,
                Payload::Blank | Payload::Membership(_) => panic!("the entry has no data"),
            },
            Request::Chunk(chunk) => chunk,
            _ => panic!("the request has another type"),
        };
        assert_eq!(data.as_ptr_range().end, received.as_ptr_range().end);
    }
}

#[test]
fn requests_that_would_break_openraft_are_rejected() {
    let blank = || append(vec![Payload::Blank]);
    let with_vote = |vote| Request::Append(AppendEntriesRequest { vote, ..blank() });
    let with_commit = |id| Request::Append(AppendEntriesRequest { leader_commit: Some(id), ..blank() });
    let requests = [
        with_vote(Vote::new(2, 9)),
        with_vote(Vote::new_committed(1, 9)),
        with_vote(Vote::new_committed(2, TO.replica)),
        with_vote(Vote::new_committed(u64::MAX, 9)),
        with_commit(log_id(1, 1000)),
        with_commit(log_id(3, 1000)),
        Request::Append(AppendEntriesRequest { prev_log_id: None, ..blank() }),
        Request::Append(append(vec![Payload::Membership(membership(&[]))])),
        Request::Heartbeat(blank()),
        Request::Vote(ask(leader())),
        Request::PreVote(ask(Vote::new(2, TO.replica))),
        Request::Transfer { vote: Vote::new(2, 9), to: 7, last: None },
        Request::Offer { vote: leader(), purged: log_id(3, 4) },
        Request::Install(leader(), SnapshotMeta::default()),
        Request::Install(leader(), meta(log_id(3, 4), &[9])),
        Request::Install(leader(), meta(log_id(2, 2), &[9])),
        Request::Install(leader(), meta(log_id(2, 4), &[])),
    ];
    for (number, request) in requests.iter().enumerate() {
        let lanes = [Lane::Control, Lane::Log, Lane::Snapshot];
        assert!(lanes.into_iter().all(|lane| request.check(TO, lane).is_err()), "request {number}");
    }
}

#[test]
fn an_invalid_reply_counts_as_a_refusal() {
    let higher = |vote| Reply::HigherVote(vote).encode();
    for reply in ["\x63".into(), higher(Vote::new_committed(3, TO.replica)), higher(Vote::new(u64::MAX, 9))] {
        assert!(matches!(Reply::read(Some(reply), TO.replica), Reply::Refused));
    }
}

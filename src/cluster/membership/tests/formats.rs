//! Golden bytes: every later release must read this stored data, and must interoperate with nodes of this
//! release.

use std::fmt::Debug;

use fairlead_consensus::codec::Codec;

use crate::founding::{Charter, Identity};
use crate::lease::Grant;
use crate::link::Resume;
use crate::link::window::{ASK, DATA, Header};
use crate::log::roster::{Command, Contact, Member, Raised, Roster, Snapshot};
use crate::net::handshake::{Hello, Purpose, Verdict};
use crate::net::messages::{Heartbeat, Message, Reply, Report, Request};
use crate::{NodeId, RunId};

const ONE: &str = "0000000000000001";
const TWO: &str = "0000000000000002";
const CONTACT: &str = "00000001 61 00000001 62";

fn check<T: Codec + Debug + PartialEq>(value: T, golden: String) {
    assert_eq!(format!("{:x}", value.encode()), golden.replace(' ', ""));
    assert_eq!(T::decode(value.encode()).unwrap(), value);
}

#[test]
fn stored_bytes_never_change() {
    let contact = || Contact { name: "a".into(), address: "b".into() };
    check(Command::Admit { node: NodeId(1), contact: contact() }, format!("00 {ONE} {CONTACT}"));
    check(Command::Forget { node: NodeId(1) }, format!("01 {ONE}"));
    check(
        Command::Begin { node: NodeId(1), process: 2, after: RunId(3), contact: contact() },
        format!("02 {ONE} {TWO} 00000003 {CONTACT}"),
    );
    check(vec![Command::End { run: RunId(3) }], "00000001 03 00000003".into());
    check(
        Command::Change { run: RunId(3), number: 1, change: "c".into() },
        format!("04 00000003 {ONE} 00000001 63"),
    );

    let charter = Charter { cluster: 2, founders: [(NodeId(1), contact())].into() };
    check(Identity::New { id: NodeId(1) }, format!("00 {ONE}"));
    check(
        Identity::Member { id: NodeId(1), name: "a".into(), charter },
        format!("01 {ONE} 00000001 61 {TWO} 00000001 {ONE} {CONTACT}"),
    );

    let member = Member { contact: contact(), run: RunId(3), running: true, process: 2, changes: 1 };
    let roster = Roster {
        members: [(NodeId(1), member)].into(),
        forgotten: [NodeId(2)].into(),
        last_run: RunId(4),
        ..Roster::default()
    };
    check(
        Snapshot::First { roster, application: "c".into() },
        format!("00 00000001 {ONE} {CONTACT} 00000003 01 {TWO} {ONE} 00000001 {TWO} 00000004 00000001 63"),
    );
}

#[test]
fn the_additions_of_format_17_keep_their_bytes() {
    check(Command::HasNewerData { node: NodeId(1), run: RunId(3) }, format!("08 {ONE} 00000003"));
    let roster =
        Roster { raised: Some(Raised::default()), newer_data: [NodeId(2)].into(), ..Roster::default() };
    let snapshot = || Snapshot::new(roster.clone(), [].into(), "c".into());
    check(snapshot(), format!("03 {} 00000001 {TWO} 00000001 63", "00000000".repeat(6)));
    assert_eq!(snapshot().into_parts().0, roster);
    check_sent(Message::Request(1, Request::HasNewerData), &format!("02 {ONE} 05"));
    check_sent(
        Message::Clock(crate::clocks::Reading { system: 1, broker: 1, lead: 2, knows_time: true }),
        &format!("06 {ONE} {ONE} {TWO} 01"),
    );
}

/// For types that cannot be compared: what is read is written again.
fn check_sent<T: Codec>(value: T, golden: &str) {
    assert_eq!(format!("{:x}", value.encode()), golden.replace(' ', ""));
    assert_eq!(T::decode(value.encode()).unwrap().encode(), value.encode());
}

/// These numbers, with 64 bits each.
fn numbers(numbers: impl IntoIterator<Item = u64>) -> String {
    numbers.into_iter().map(|number| format!("{number:016x}")).collect()
}

#[test]
fn the_handshake_keeps_its_bytes() {
    let purposes = [Purpose::Introduction, Purpose::Control, Purpose::Bulk, Purpose::Link];
    for (tag, purpose) in purposes.into_iter().enumerate() {
        let hello = Hello {
            formats: (1, 2),
            log_end: 9,
            position: 10,
            challenge: (3, 4),
            contact: Contact { name: "a".into(), address: "b".into() },
            id: NodeId(5),
            process: 6,
            cluster: Some(7),
            wall_clock: 8,
            purpose,
        };
        let [challenge, ids, rest, ends] = [3..=4, 5..=6, 7..=8, 9..=10].map(numbers);
        let without_ends = hello.encode().slice(..hello.encode().len() - 16);
        assert_eq!(Hello::decode(without_ends).unwrap().formats, (1, 2), "an old peer's version can be read");
        check_sent(
            hello,
            &format!("00000001 00000002 {challenge} {CONTACT} {ids} 01 {rest} {tag:02x} {ends}"),
        );
    }
    let verdicts = vec![Verdict::Accepted, Verdict::Refused("a".into()), Verdict::NotYet, Verdict::Forgotten];
    check_sent(verdicts, "00000004 00 01 00000001 61 02 03");
}

#[test]
fn control_messages_keep_their_bytes() {
    check_sent(Message::Alive, "00");
    let heartbeat = Heartbeat {
        sent: 1,
        applied: 2,
        cleared: 3,
        known: 4,
        grant: Some(Grant { from: 5, index: 6 }),
        term: 7,
        first_term: 8,
        last_entry: (9, 10),
        leaderless: true,
    };
    check_sent(Message::Heartbeat(heartbeat), &format!("01 {} 01 {} 01", numbers(1..=4), numbers(5..=10)));
    for (request, golden) in [
        (Request::Introduce(["a".into()].into()), "00 00000001 00000001 61"),
        (Request::Raft("a".into()), "01 00000001 61"),
        (Request::Propose("a".into()), "02 00000001 61"),
        (Request::Goodbye, "03"),
    ] {
        check_sent(Message::Request(1, request), &format!("02 {ONE} {golden}"));
    }
    for (reply, golden) in [
        (Reply::Failed, "00"),
        (Reply::Done, "01"),
        (Reply::Raft("a".into()), "02 00000001 61"),
        (Reply::Applied(2), &format!("03 {TWO}")),
        (Reply::Welcome(Charter { cluster: 2, founders: [].into() }), &format!("04 {TWO} 00000000")),
        (Reply::NoCluster { without: ["a".into()].into() }, "05 00000001 00000001 61"),
        (Reply::NotYet("a".into()), "06 00000001 61"),
        (Reply::Refused("a".into()), "07 00000001 61"),
    ] {
        check_sent(Message::Reply(1, reply), &format!("03 {ONE} {golden}"));
    }
}

#[test]
fn the_framing_of_a_link_keeps_its_bytes() {
    check_sent(
        Resume { from: RunId(3), to: RunId(4), generation: 1, received: 2 },
        &format!("00000003 00000004 {ONE} {TWO}"),
    );
    let Header { flags, index, received } =
        Header::of(&[&[0, 0, 0, 0, 3][..], &1u64.to_be_bytes(), &2u64.to_be_bytes()].concat());
    assert_eq!((flags, index, received, DATA, ASK), (3, 1, 2, 1, 2));
}

#[test]
fn raised_formats_and_attestations_keep_their_bytes() {
    check(Command::RaiseFormat { format: 2 }, "05 00000002".into());
    check(Command::Attest { node: NodeId(1), index: 2 }, format!("06 {ONE} {TWO}"));
    check(Identity::OldCopy, "02".into());
    let raised = Some(Raised { format: 2, attested: [(NodeId(1), 2)].into() });
    check(
        Snapshot::new(Roster { raised, ..Roster::default() }, [].into(), "c".into()),
        format!("01 00000000 00000000 00000000 00000002 00000001 {ONE} {TWO} 00000001 63"),
    );
    let report = Report { durable: 1, unheard: [NodeId(2)].into() };
    check_sent(Message::Report(report), &format!("04 {ONE} 00000001 {TWO}"));
}

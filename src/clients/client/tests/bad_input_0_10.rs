//! Tests of invalid and oversized input over AMQP 0-10: the sender gets an error, and other clients are not
//! affected.

use crate::raw::Raw;
use fairlead_amqp_0_10::codec::frame::{FIRST_FRAME, FIRST_SEGMENT, LAST_FRAME, LAST_SEGMENT};
use fairlead_amqp_0_10::codec::{SegmentKind, SequenceSetBuffer};
use fairlead_amqp_0_10::spec::execution::Sync;
use fairlead_amqp_0_10::spec::message::{Accept, CreditUnit, Flow, Subscribe, Transfer};
use fairlead_amqp_0_10::spec::queue::{Declare, Query};
use fairlead_amqp_0_10::spec::session::{CommandPoint, Completed, Gap};
use fairlead_client::amqp_0_10::{Address, Connection, Message, Options, Queue};
use fairlead_tests::Broker;

const OPEN: &str = "authentication: {required: false}\n";
const SEGMENT: u8 = FIRST_FRAME | LAST_FRAME;
const ALL_FLAGS: u8 = FIRST_SEGMENT | LAST_SEGMENT | SEGMENT;

/// What is sent on a session.
type Give = &'static dyn Fn(&mut Raw);

/// The broker serves somebody else as ever.
#[track_caller]
fn others_are_served(broker: &Broker) {
    let address: Address = format!("127.0.0.1:{}", broker.amqp_port()).parse().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut connection = Connection::open(&address, &Options::default()).await.unwrap();
        let session = connection.attach_anew().await.unwrap();
        let name = "others".to_owned();
        connection.declare_queue(session, &Queue { name: name.clone(), ..Queue::default() }).await.unwrap();
        let message = Message { routing_key: Some(name), body: b"m".to_vec(), ..Message::default() };
        connection.transfer(session, "", &message, false).await.unwrap();
        connection.sync(session).await.unwrap();
        assert!(connection.query_queue(session, "others").await.unwrap().unwrap().messages > 0);
        connection.close().await.unwrap();
    });
}

fn set(ranges: &[(u32, u32)]) -> SequenceSetBuffer {
    let mut set = SequenceSetBuffer::default();
    ranges.iter().for_each(|(first, last)| assert!(set.push(*first, *last)));
    set
}

/// On a session of its own each: the code of the exception that it ends with.
#[track_caller]
fn exception_of(give: impl FnOnce(&mut Raw)) -> Option<u16> {
    let broker = Broker::start_with(OPEN).unwrap();
    let mut raw = Raw::open(&broker);
    raw.attach(1, b"bad");
    raw.attach(2, b"good");
    give(&mut raw);
    let code = raw.exception();
    others_are_served(&broker);
    // The connection's other session neither.
    raw.command(2, &Sync);
    assert_eq!(raw.completed(2), [(0, 0)]);
    code
}

#[test]
fn sets_that_are_upside_down_end_their_session() {
    for (first, last) in [(5, 4), (0, 1 << 31), (1 << 31, u32::MAX)] {
        let code = exception_of(|raw| {
            raw.command(1, &Accept { transfers: Some(set(&[(first, last)]).as_set()) });
            raw.command(1, &Sync);
        });
        assert_eq!(code, (first != 1 << 31).then_some(542), "{first} to {last}");
    }
}

#[test]
fn the_largest_sets_are_taken_again_and_again() {
    let code = exception_of(|raw| {
        let all = set(&[(0, i32::MAX.cast_unsigned()); 8000]);
        for _ in 0..100 {
            raw.command(1, &Accept { transfers: Some(all.as_set()) });
            raw.control(1, &Completed { commands: Some(all.as_set()), timely_reply: false });
        }
        raw.command(1, &Sync);
        while raw.completed(1) != [(0, 100)] {}
    });
    assert_eq!(code, None);
}

#[test]
fn content_behind_a_command_that_has_none_ends_its_session() {
    let code = exception_of(|raw| {
        let query = raw.payload(&Query { queue: Some("q") });
        raw.frame(SegmentKind::Command, FIRST_SEGMENT | SEGMENT, 1, &query);
        raw.frame(SegmentKind::Header, SEGMENT, 1, b"");
        raw.frame(SegmentKind::Body, SEGMENT | LAST_SEGMENT, 1, b"body");
    });
    assert_eq!(code, Some(503));
}

#[test]
fn a_gap_that_leaves_out_others_and_numbers_within_a_command_end_their_session() {
    let code = exception_of(|raw| raw.control(1, &Gap { commands: Some(set(&[(1, 9)]).as_set()) }));
    assert_eq!(code, Some(409));
    let point = CommandPoint { command_id: Some(3), command_offset: Some(1) };
    assert_eq!(exception_of(|raw| raw.control(1, &point)), Some(409));
}

#[test]
fn numbers_wrap() {
    let code = exception_of(|raw| {
        raw.control(1, &CommandPoint { command_id: Some(u32::MAX - 1), command_offset: Some(0) });
        raw.command(1, &Declare { queue: Some("q"), ..Declare::default() });
        for _ in 0..3 {
            raw.transfer(1, "q", b"m");
        }
        raw.command(1, &Sync);
        // The last is told when all are; earlier words may tell of some.
        while raw.completed(1) != [(u32::MAX - 1, 2)] {}
    });
    assert_eq!(code, None);
}

#[test]
fn frames_in_the_wrong_order_end_their_connection_and_no_other() {
    let broker = Broker::start_with(OPEN).unwrap();
    let wrong: [(&str, Give); 4] = [
        ("a header that follows nothing", &|raw| raw.frame(SegmentKind::Header, SEGMENT, 1, b"")),
        ("a body before its header's end", &|raw| {
            let transfer = raw.payload(&Transfer::default());
            raw.frame(SegmentKind::Command, FIRST_SEGMENT | SEGMENT, 1, &transfer);
            raw.frame(SegmentKind::Header, FIRST_FRAME, 1, b"");
            raw.frame(SegmentKind::Body, SEGMENT | LAST_SEGMENT, 1, b"m");
        }),
        ("a command within another", &|raw| {
            let transfer = raw.payload(&Transfer::default());
            raw.frame(SegmentKind::Command, FIRST_SEGMENT | SEGMENT, 1, &transfer);
            raw.frame(SegmentKind::Command, ALL_FLAGS, 1, &transfer);
        }),
        ("a control of two frames", &|raw| raw.frame(SegmentKind::Control, FIRST_FRAME, 1, b"\x02\x0a")),
    ];
    for (what, give) in wrong {
        let mut raw = Raw::open(&broker);
        raw.attach(1, b"bad");
        give(&mut raw);
        assert_eq!(raw.closed(), Some(501), "{what}");
    }
    others_are_served(&broker);
}

#[test]
fn commands_before_the_connection_is_open_end_it() {
    let broker = Broker::start_with(OPEN).unwrap();
    let mut raw = Raw::connect(&broker);
    raw.transfer(1, "q", b"m");
    assert_eq!(raw.closed(), Some(501));
    others_are_served(&broker);
}

#[test]
fn commands_without_a_session_are_nobodys() {
    let broker = Broker::start_with(OPEN).unwrap();
    let mut raw = Raw::open(&broker);
    for _ in 0..1000 {
        raw.transfer(7, "q", b"m");
    }
    raw.attach(7, b"late");
    raw.command(7, &Sync);
    assert_eq!(raw.completed(7), [(0, 0)], "none of those before was its");
    others_are_served(&broker);
}

#[test]
fn ten_thousand_sessions_on_one_connection() {
    let broker = Broker::start_with(&format!("{OPEN}limits: {{channels_per_connection: 10000}}\n")).unwrap();
    let mut raw = Raw::open(&broker);
    for first in (0..10_000).step_by(100) {
        (first..first + 100).for_each(|channel| raw.ask_attach(channel, &channel.to_be_bytes()));
        (first..first + 100).for_each(|channel| raw.await_attached(channel));
    }
    raw.ask_attach(10_000, b"one too many");
    assert_eq!(raw.detached(), Some(1));
    for channel in [0, 5000, 9999] {
        raw.command(channel, &Sync);
        assert_eq!(raw.completed(channel), [(0, 0)]);
    }
    others_are_served(&broker);
}

#[test]
fn ten_thousand_sessions_over_many_connections() {
    let broker = Broker::start_with(OPEN).unwrap();
    let mut connections: Vec<Raw> = (0..20).map(|_| Raw::open(&broker)).collect();
    for (index, raw) in connections.iter_mut().enumerate() {
        for channel in 0..500 {
            raw.attach(channel, format!("{index}-{channel}").as_bytes());
        }
    }
    // All names are taken, and free again when their connections have gone.
    let mut other = Raw::open(&broker);
    other.ask_attach(1, b"7-7");
    assert_eq!(other.detached(), Some(1));
    others_are_served(&broker);
    drop(connections);
    broker.await_log(|log| log.matches("connection lost").count() >= 20).unwrap();
    other.attach(1, b"7-7");
}

#[test]
fn unfinished_messages_of_one_user_do_not_stop_all_publishers() {
    let memory = "memory: {page_out_above: 4 MiB, stop_publishers_above: 8 MiB}\n";
    let broker = Broker::start_with(&format!("{OPEN}{memory}")).unwrap();
    let begin = |name: &[u8]| {
        let mut raw = Raw::open(&broker);
        raw.attach(1, name);
        let transfer = raw.payload(&Transfer::default());
        raw.frame(SegmentKind::Command, FIRST_SEGMENT | SEGMENT, 1, &transfer);
        raw.frame(SegmentKind::Header, SEGMENT, 1, b"");
        raw.frame(SegmentKind::Body, LAST_SEGMENT | FIRST_FRAME, 1, b"");
        for _ in 0..30 {
            raw.frame(SegmentKind::Body, LAST_SEGMENT, 1, &vec![0; 60_000]);
        }
        raw
    };
    // They have 1.8 MB each, and together more than what stops publishers.
    let _unfinished = [b"1", b"2", b"3", b"4", b"5", b"6"].map(|name| begin(name));
    others_are_served(&broker);
}

#[test]
fn unfinished_messages_are_held_up_to_their_bound_heads_too() {
    let limits = "limits: {message_size: 1 MiB, incomplete_message_bytes: 4 MiB}\n";
    let broker = Broker::start_with(&format!("{OPEN}{limits}")).unwrap();
    let piece = vec![0; 60_000];
    for kind in [SegmentKind::Command, SegmentKind::Header, SegmentKind::Body] {
        let mut raw = Raw::open(&broker);
        // Each session stays below the bound of a message; together they do not stay below the connection's.
        let mut failed = None;
        for channel in 1..100 {
            raw.attach(channel, &channel.to_be_bytes());
            let transfer = raw.payload(&Transfer::default());
            if kind == SegmentKind::Command {
                raw.frame(kind, FIRST_SEGMENT | FIRST_FRAME, channel, &transfer);
            } else {
                raw.frame(SegmentKind::Command, FIRST_SEGMENT | SEGMENT, channel, &transfer);
                let whole = if kind == SegmentKind::Body { SEGMENT } else { FIRST_FRAME };
                raw.frame(SegmentKind::Header, whole, channel, b"");
                let last = if kind == SegmentKind::Body { LAST_SEGMENT | FIRST_FRAME } else { 0 };
                raw.frame(kind, last, channel, b"");
            }
            let last = if kind == SegmentKind::Body { LAST_SEGMENT } else { 0 };
            let first = if kind == SegmentKind::Command { FIRST_SEGMENT } else { 0 };
            for _ in 0..10 {
                raw.frame(kind, first | last, channel, &piece);
            }
            if raw.has_exception(channel) {
                failed = Some(channel);
                break;
            }
        }
        assert_eq!(failed, Some(7), "600,000 bytes each: {kind:?}");
        assert_eq!(raw.last_code(), Some(506));
    }
    others_are_served(&broker);
}

#[test]
fn a_client_that_does_not_read_holds_nobody_up() {
    let broker = Broker::start_with(OPEN).unwrap();
    let mut slow = Raw::open(&broker);
    slow.attach(1, b"slow");
    slow.command(1, &Declare { queue: Some("q"), ..Declare::default() });
    slow.command(1, &Subscribe { queue: Some("q"), destination: Some("d"), ..Subscribe::default() });
    for unit in [CreditUnit::MESSAGE, CreditUnit::BYTE] {
        slow.command(1, &Flow { destination: Some("d"), unit: Some(unit), value: Some(u32::MAX) });
    }
    let mut publisher = Raw::open(&broker);
    publisher.attach(1, b"publisher");
    for _ in 0..2000 {
        publisher.transfer(1, "q", &[0; 10_000]);
    }
    publisher.command(1, &Sync);
    while publisher.completed(1) != [(0, 2000)] {}
    others_are_served(&broker);
}

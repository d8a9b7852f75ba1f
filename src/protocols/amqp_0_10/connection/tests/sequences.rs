//! Sequence numbers that wrap around, and sets that are large, repeated or inverted.

use super::steps::{codes, completed, deliver, exception, subscribe, unsettled};
use super::test_client::TestClient;
use crate::codec::SequenceSetBuffer;
use crate::codec::frame::{self, put_control};
use crate::connection::Batch;
use crate::spec::execution::{ErrorCode, Sync};
use crate::spec::message::{Accept, Release};
use crate::spec::session::{CommandPoint, Completed, Gap, KnownCompleted};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{Outcome, Request};

/// The most numbers that a range can contain.
const HALF: u32 = i32::MAX.cast_unsigned();

#[test]
fn command_numbers_wrap_around() {
    let mut client = TestClient::open();
    client.control(1, &CommandPoint { command_id: Some(u32::MAX - 1), command_offset: Some(0) });
    for _ in 0..4 {
        client.command(1, &Sync);
    }
    assert_eq!(completed(&client.sent()), [(u32::MAX - 1, 1)]);
    client.control(
        1,
        &KnownCompleted { commands: Some(SequenceSetBuffer::of(&[(u32::MAX - 1, u32::MAX)]).as_set()) },
    );
    client.command(1, &Sync);
    assert_eq!(completed(&client.sent()), [(0, 2)]);
}

#[test]
fn a_reversed_range_ends_the_connection_or_the_session() {
    // An inverted set in a control closes the connection; in a command, it ends the session.
    let mut client = TestClient::open();
    client.control(
        1,
        &Completed { commands: Some(SequenceSetBuffer::of(&[(5, 4)]).as_set()), timely_reply: false },
    );
    assert!(!client.connection.is_open());
    for (first, last) in [(5, 4), (0, HALF + 1), (HALF, u32::MAX)] {
        let mut client = TestClient::open();
        client.command(1, &Accept { transfers: Some(SequenceSetBuffer::of(&[(first, last)]).as_set()) });
        let fault = last.wrapping_sub(first) > HALF;
        let sent = client.sent();
        let failed = codes(&sent).contains(&crate::spec::execution::Exception::CODE);
        assert_eq!(failed, fault, "{first} to {last}");
        if fault {
            assert_eq!(exception(&sent), ErrorCode::INVALID_ARGUMENT);
        }
        assert!(client.connection.is_open());
    }
}

#[test]
fn the_largest_possible_set_settles_each_delivery_once() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    (1..=3).for_each(|sequence| deliver(&mut client, sequence));
    let many = SequenceSetBuffer::of(&vec![(u32::MAX - 5, HALF - 6); 8000]);
    client.requests.clear();
    client.control(1, &Completed { commands: Some(many.as_set()), timely_reply: true });
    client.command(1, &Release { transfers: Some(many.as_set()), set_redelivered: true });
    let settled = client.requests.iter().filter_map(|asked| match asked {
        Request::Settle { outcome: Outcome::Released { .. }, deliveries } => Some(deliveries.clone()),
        _ => None,
    });
    assert_eq!(settled.collect::<Vec<_>>(), [vec![unsettled(1), unsettled(2), unsettled(3)]]);
}

#[test]
fn numbers_of_commands_that_were_never_sent_are_ignored() {
    let mut client = TestClient::open();
    subscribe(&mut client);
    deliver(&mut client, 1);
    client.requests.clear();
    for (first, last) in [(1, 9), (1000, HALF), (u32::MAX - 9, u32::MAX)] {
        let far = SequenceSetBuffer::of(&[(first, last)]);
        client.control(1, &Completed { commands: Some(far.as_set()), timely_reply: false });
        client.control(1, &KnownCompleted { commands: Some(far.as_set()) });
        client.command(1, &Accept { transfers: Some(far.as_set()) });
    }
    assert_eq!(client.requests, []);
    assert!(client.connection.is_open());
}

#[test]
fn answers_that_nobody_has_taken_keep_the_next_frames_waiting() {
    let mut client = TestClient::open();
    let large = SequenceSetBuffer::of(&vec![(0, 0); 8000]);
    let mut frame = Vec::new();
    let completed = Completed { commands: Some(large.as_set()), timely_reply: true };
    put_control(&mut frame, 1, u16::MAX, &completed);
    let (found, _) = frame::decode(&frame, u16::MAX).unwrap().unwrap();
    let mut handled = 0;
    while client.connection.wants_input() && handled < 100 {
        client.connection.handle_frame(found, Time(1), &mut Batch::default()).unwrap();
        handled += 1;
    }
    assert_eq!(handled, 3, "64,000 bytes each");
    client.connection.transmit(&mut client.output);
    assert!(client.connection.wants_input());
}

fn gap(client: &mut TestClient, numbers: &[(u32, u32)]) {
    client.control(1, &Gap { commands: Some(SequenceSetBuffer::of(numbers).as_set()) });
}

#[test]
fn commands_in_a_gap_are_complete_and_those_behind_it_go_on() {
    let mut client = TestClient::open();
    client.command(1, &Sync);
    // 0 was received already; 1 to 3 will never come.
    gap(&mut client, &[(2, 3), (0, 1)]);
    assert_eq!(completed(&client.sent()), [(0, 3)]);
    client.walk(&TestClient::transfer(1, "q", Some(b"4")));
    assert_eq!(client.published[0].3, Some(4));
    gap(&mut client, &[(5, HALF)]);
    gap(&mut client, &[(HALF + 1, u32::MAX - 1)]);
    client.command(1, &Sync);
    assert_eq!(completed(&client.sent()).last().map(|(_, last)| *last), Some(u32::MAX));
}

#[test]
fn a_gap_ends_the_command_that_it_stands_within() {
    for as_one_read in [true, false] {
        let mut client = TestClient::open();
        let whole = TestClient::transfer(1, "q", Some(b"0"));
        let mut bytes = whole[..whole.len() - 13].to_vec();
        if !as_one_read {
            client.walk(&std::mem::take(&mut bytes));
        }
        let first = SequenceSetBuffer::of(&[(0, 0)]);
        put_control(&mut bytes, 1, u16::MAX, &Gap { commands: Some(first.as_set()) });
        client.walk(&bytes);
        assert_eq!(client.connection.incomplete_bytes(), 0);
        client.walk(&TestClient::transfer(1, "q", Some(b"1")));
        let published: Vec<_> =
            client.published.iter().map(|(_, _, body, number)| (&body[..], *number)).collect();
        assert_eq!(published, [(&b"1"[..], Some(1))]);
        assert_eq!(completed(&client.sent()), [(0, 1)]);
    }
}

#[test]
fn a_gap_that_leaves_out_commands_ends_the_session() {
    for numbers in [&[(1, 1)][..], &[(0, 0), (2, 2)], &[(HALF, HALF)]] {
        let mut client = TestClient::open();
        gap(&mut client, numbers);
        assert_eq!(exception(&client.sent()), ErrorCode::ILLEGAL_STATE, "{numbers:?}");
    }
}

#[test]
fn commands_do_not_go_on_within_one() {
    let mut client = TestClient::open();
    client.control(1, &CommandPoint { command_id: Some(0), command_offset: Some(7) });
    assert_eq!(exception(&client.sent()), ErrorCode::ILLEGAL_STATE);
}

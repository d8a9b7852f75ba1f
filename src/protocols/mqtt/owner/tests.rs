//! The owner's decisions and deadlines, on a simulated clock.

use super::*;
use fairlead_kernel::{ConnectionId, Message, Time};

const DROP: Action = Action::Close { expiry: None, discards_will: false };

fn at(seconds: u64) -> Time {
    Time(0).after_milliseconds(seconds * 1000)
}

fn content() -> Content {
    Content { key: "k".to_owned(), retain: true, payload: "p".into(), ..Content::default() }
}

fn open(delay: u32, expiry: u32) -> Action {
    Action::Open {
        author: Default::default(),
        will: Some(Box::new(Will { delay, content: content() })),
        expiry,
        is_resumed: expiry > 0,
        is_late: false,
        will_bytes: 0,
    }
}

fn command(agent: u64, seconds: u64, action: Action) -> Command {
    Command {
        client: "c".to_owned(),
        epoch: Epoch { agent, connection: ConnectionId(2) },
        number: 3,
        at: at(seconds),
        action,
    }
}

/// Applies a command, and continues with the saved record, as the next owner would.
fn apply(sessions: &mut Sessions, command: &Command) -> Decision {
    let decision = sessions.apply(command, Position { series: 4, sequence: 5 });
    if let Some(record) = &decision.record {
        *sessions = Sessions::default();
        sessions.load(&Message::view(&envelope("c", record, true).message));
    }
    decision
}

fn opened(delay: u32, expiry: u32) -> Sessions {
    let mut sessions = Sessions::default();
    apply(&mut sessions, &command(1, 0, open(delay, expiry)));
    sessions
}

#[test]
fn a_takeover_publishes_the_will_once_and_fences_the_old_epoch() {
    let mut sessions = opened(0, 0);
    assert_eq!(apply(&mut sessions, &command(2, 1, open(0, 0))).message, Some(content()));
    let late = Action::Open {
        will: None,
        expiry: 0,
        is_resumed: true,
        is_late: true,
        will_bytes: 0,
        author: Default::default(),
    };
    for (action, evicted) in
        [(Action::Retain { content: content(), is_fenced: true }, 1), (late, 1), (DROP, 0), (Action::Lose, 0)]
    {
        let Decision { outcome, message, .. } = apply(&mut sessions, &command(1, 2, action));
        assert_eq!((outcome, message, sessions.evicted().count()), (Outcome::Superseded, None, evicted));
    }
    let last = apply(&mut sessions, &command(2, 3, DROP));
    assert_eq!((last.message, last.record), (Some(content()), Some(Bytes::new())));
}

#[test]
fn a_copy_needs_a_watch_that_no_value_has_followed() {
    let (watch, copy) =
        (Action::Watch { key: "k".to_owned() }, command(9, 0, Action::Copy { content: content() }));
    let retain =
        |key: &str| Action::Retain { content: Content { key: key.to_owned(), ..content() }, is_fenced: true };
    for (between, is_stored) in
        [(retain("other"), true), (retain("k"), false), (DROP, false), (watch.clone(), false)]
    {
        let mut sessions = opened(0, 0);
        let mut is_written =
            |command: &Command| sessions.apply(command, Position::default()).message.is_some();
        assert!(!is_written(&copy) && !is_written(&command(9, 0, watch.clone())));
        is_written(&command(1, 0, between));
        assert_eq!(is_written(&copy), is_stored);
    }
}

#[test]
fn both_intervals_count_from_the_end_of_the_connection() {
    let with_expiry = |seconds| Action::Close { expiry: Some(seconds), discards_will: false };
    for (delay, expiry, end, expected) in [
        (6, 9, DROP, (vec![106], vec![109])),
        (30, 60, with_expiry(1), (vec![101], vec![101])),
        (30, 2, with_expiry(60), (vec![130], vec![160])),
        (6, 9, Action::Close { expiry: None, discards_will: true }, (vec![], vec![109])),
        (0, 0, Action::Lose, (vec![105], vec![])),
    ] {
        let (mut sessions, mut wills, mut ends) = (opened(delay, expiry), Vec::new(), Vec::new());
        assert_eq!(apply(&mut sessions, &command(1, 100, end)).message, None);
        for second in 100..200 {
            let Some(due) = sessions.pop_due(at(second)) else { continue };
            let decision = apply(&mut sessions, &due);
            wills.extend(decision.message.map(|_| second));
            ends.extend(decision.ends_session.then_some(second));
        }
        assert_eq!((wills, ends), expected);
    }
}

#[test]
fn only_a_connection_within_the_delay_cancels_the_will() {
    for (second, will) in [(105, None), (106, Some(content()))] {
        let mut sessions = opened(6, 9);
        apply(&mut sessions, &command(1, 100, DROP));
        assert_eq!(apply(&mut sessions, &command(2, second, open(6, 9))).message, will);
        let late = apply(&mut sessions, &command(0, 200, Action::Expire));
        assert_eq!((late.message, late.ends_session), (None, false));
    }
}

#[test]
fn intervals_do_not_depend_on_the_clock_of_the_clients_node() {
    for (sent, is_repeated, due) in [(55, false, 120), (145, false, 120), (145, true, 120), (90, true, 110)] {
        let (mut sessions, mut close) = (Sessions::default(), command(1, sent, DROP));
        apply(&mut sessions, &command(1, 0, open(20, 30)));
        close.set_arrival(at(100), is_repeated);
        apply(&mut sessions, &close);
        assert_eq!(sessions.next_deadline(), Some(at(due)));
    }
}

#[test]
fn the_stored_forms_do_not_change() {
    let hex = |bytes: Bytes| format!("{bytes:x}");
    let (epoch, will) =
        ("00000000000000010000000000000002", "010000000600000000000000016b01000000000000000170");
    let opening = command(1, 0, open(6, 9));
    assert_eq!(
        hex(opening.encode()),
        format!("0000000163{epoch}{:016}{:016}01{will}000000090100{:016}", 3, 0, 0)
    );
    assert_eq!(Command::take_from(&mut opening.encode()).as_ref(), Some(&opening));
    assert!(
        (0..opening.encode().len())
            .all(|end| Command::take_from(&mut opening.encode().slice(..end)).is_none())
    );
    let record = apply(&mut Sessions::default(), &opening).record.map(hex);
    assert_eq!(record, Some(format!("{:016}{:016}01{epoch}000000000000000900{will}0000000000", 4, 5)));
}

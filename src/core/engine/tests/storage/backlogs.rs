//! Tests of backlogs (messages enqueued before a policy set their queue's time to live) across several
//! restarts.

use super::starts::declaring;
use super::*;
use crate::{Clock, ClockHand, DeclaredHost};
use fairlead_kernel::Time;
use fairlead_kernel::settings::Limits;
use fairlead_kernel::topology::PolicyDefinition;

fn living_for(milliseconds: u64) -> Settings {
    let policy = PolicyDefinition {
        name: "keep".to_owned(),
        pattern: "^q".to_owned(),
        limits: Limits { message_ttl: Some(milliseconds), ..Limits::default() },
        ..PolicyDefinition::default()
    };
    declaring(DeclaredHost { policies: vec![policy], ..DeclaredHost::default() })
}

/// Do what is due. Returns how many messages are ready then.
fn left(opened: &Opened, now: Time) -> u64 {
    while opened.broker.run_due(now).is_some_and(|next| next <= now) || opened.broker.fetch_next(now) {}
    Client::new(&opened.broker).counts_without_walking("q").0
}

#[test]
fn time_goes_on_for_what_was_there_however_often_the_broker_starts() {
    let (mut disk, hand) = (Disk::new(61, 1 << 30), ClockHand::at(Time(1_700_000_000_000_000_000)));
    let open = |disk: &Disk, settings| open_at(disk, settings, Clock::simulated(&hand, 1)).unwrap();
    let mut opened = open(&disk, declaring(DeclaredHost::default()));
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "q");
    client.publish(&[persistent("", "q", "old"); 3]);
    // A start does not find these messages, and gives their sequences to others.
    client.publish(&[publish("", "q", "old and not kept"); 5]);
    opened.broker.reload(living_for(60_000)).unwrap();
    for (life, expected) in [4, 5, 2, 2, 2].into_iter().enumerate() {
        Client::new(&opened.broker).publish(&[persistent("", "q", "new")]);
        sync(&mut opened);
        if life == 1 {
            opened.broker.checkpoint().unwrap();
            sync(&mut opened);
        }
        hand.advance(20_000);
        disk = if life % 2 == 0 { disk.crash(life as u64) } else { disk.killed() };
        opened = open(&disk, living_for(60_000));
        assert_eq!(left(&opened, hand.now()), expected, "{} s after the policy", 20 * (life + 1));
    }
}

#[test]
fn a_time_to_live_that_is_new_to_a_start_begins_with_it() {
    let (mut disk, hand) = (Disk::new(62, 1 << 30), ClockHand::at(Time(1_700_000_000_000_000_000)));
    let open = |disk: &Disk, settings| open_at(disk, settings, Clock::simulated(&hand, 1)).unwrap();
    let mut opened = open(&disk, declaring(DeclaredHost::default()));
    let mut client = Client::new(&opened.broker);
    declare(&mut opened, &mut client, "q");
    client.publish(&[persistent("", "q", "old")]);
    opened.broker.reload(living_for(60_000)).unwrap();
    sync(&mut opened);
    // The time to live changes, goes away, and comes back.
    for settings in [living_for(50_000), declaring(DeclaredHost::default()), living_for(60_000)] {
        hand.advance(49_000);
        disk = disk.killed();
        opened = open(&disk, settings);
        assert_eq!(left(&opened, hand.now()), 1);
        sync(&mut opened);
    }
    hand.advance(60_000);
    assert_eq!(left(&opened, hand.now()), 0);
}

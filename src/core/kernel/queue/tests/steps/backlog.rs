//! Messages that were in a queue before it got its time to live.

use crate::command::{Command, DropReason, SequenceRange};
use crate::ids::{Sequence, SessionId, Time};
use crate::message::{DeathReason, MessageView};
use crate::queue::tests::model::harness::*;
use crate::queue::{DiscardReason, Got, PagePlace, Queue, SavedEntry};
use crate::session::Outcome;
use crate::settings::{ConsumerSettings, Limits};
use std::collections::BTreeMap;

/// The limits of a policy with a time to live of 50 milliseconds, with or without a dead-letter exchange.
fn mortal(dead_letters: bool) -> Limits {
    let dead_letter_exchange = dead_letters.then(|| "dead".to_owned());
    Limits { message_ttl: Some(50), dead_letter_exchange, ..Limits::default() }
}

impl Bench {
    fn reconfigure(&mut self, limits: &Limits) {
        self.step(|queue, turn| queue.reconfigure(limits, turn)).expect("it exists");
    }

    /// Let time pass without a step of the queue.
    fn pass(&mut self, milliseconds: u64) {
        self.now = self.after(milliseconds);
    }
}

#[test]
fn older_messages_expire_too_and_no_longer_hold_up_others() {
    let mut bench = Bench::plain();
    bench.publish_bodies(&["old", "older than its time to live"]);
    bench.reconfigure(&mortal(false));
    assert_eq!(bench.effects.deadline, Some(bench.after(50)));
    bench.wait(20);
    bench.publish_bodies(&["new"]);
    bench.wait(30);
    assert_eq!((bench.queue.ready().messages, bench.effects.deadline), (1, Some(bench.after(20))));
    bench.wait(20);
    assert_eq!((bench.queue.ready().messages, bench.queue.counters().expired), (0, 3));
    assert_eq!(bench.effects.deadline, None);
}

#[test]
fn a_removed_policy_expires_nothing_and_a_shorter_time_to_live_starts_again() {
    let mut bench = Bench::plain();
    bench.publish_bodies(&["old"]);
    bench.reconfigure(&mortal(false));
    bench.wait(40);
    bench.reconfigure(&Limits::default());
    bench.wait(1000);
    assert_eq!((bench.queue.ready().messages, bench.effects.deadline), (1, None));
    bench.reconfigure(&Limits { message_ttl: Some(5000), ..Limits::default() });
    bench.publish_bodies(&["to live for 5 seconds"]);
    bench.reconfigure(&mortal(false));
    bench.wait(49);
    assert_eq!(bench.queue.ready().messages, 2);
    bench.wait(1);
    assert_eq!(bench.queue.ready().messages, 0);
}

#[test]
fn a_returned_message_of_the_backlog_is_not_delivered_after_it_has_expired() {
    let mut bench = Bench::plain();
    bench.publish_bodies(&["old", "held by a get"]);
    bench.reconfigure(&mortal(true));
    bench.attach(1, &acking(1)).expect("nobody is there");
    assert_eq!(bench.bodies(), ["old"]);
    let (sequence, ..) = bench.get(true).expect("there is one");
    bench.wait(60);
    bench.settle(1, "old", Outcome::Released { delivered: true });
    assert!(bench.bodies().is_empty());
    assert_eq!(bench.dead_letters(), [("old".to_owned(), DeathReason::Expired, Some(Sequence(1)))]);
    let returned = Outcome::Returned;
    bench.step(|queue, turn| queue.settle(&[(sequence, None)], returned, turn)).expect("it exists");
    assert!(bench.bodies().is_empty());
    assert_eq!(bench.queue.ready().messages, 0);
}

#[test]
fn expired_messages_are_not_delivered_however_late_the_next_step_is() {
    let browser = ConsumerSettings { browse: true, ..ConsumerSettings::default() };
    let no_local = ConsumerSettings { no_local: true, ..ConsumerSettings::default() };
    for settings in [ConsumerSettings::default(), browser, no_local] {
        let mut bench = Bench::plain();
        bench.publish_bodies(&["old"]);
        bench.reconfigure(&mortal(false));
        bench.pass(20);
        bench.publish_bodies(&["new"]);
        bench.pass(30);
        bench.attach(1, &settings).expect("nobody is there");
        assert_eq!(bench.bodies(), ["new"], "{settings:?}");
    }
    let mut bench = Bench::plain();
    bench.publish_bodies(&["old"]);
    bench.reconfigure(&mortal(false));
    bench.pass(50);
    assert_eq!(bench.get(true), None);
}

#[test]
fn a_start_keeps_the_noted_time_unless_the_time_to_live_has_changed() {
    let start = |limits: &Limits, noted| {
        let mut bench = Bench::plain();
        bench.publish_bodies(&["old"]);
        bench.queue.resume(limits, noted, bench.now);
        bench
    };
    let began = start(&mortal(false), None).queue.state().backlog();
    let noted = began.map(|backlog| crate::queue::Backlog {
        since: Time(backlog.since.0 - 30_000_000),
        before: Sequence(9),
        ..backlog
    });
    let mut bench = start(&mortal(false), noted);
    bench.publish_bodies(&["new, and not under the sequence of one that was lost"]);
    bench.wait(20);
    assert_eq!((bench.queue.ready().messages, bench.queue.next_sequence()), (1, Sequence(10)));
    let mut bench = start(&Limits { message_ttl: Some(40), ..Limits::default() }, noted);
    bench.wait(39);
    assert_eq!(bench.queue.ready().messages, 1, "that time begins now");
    bench.wait(1);
    assert_eq!(bench.queue.ready().messages, 0);
    assert_eq!(start(&Limits::default(), noted).queue.state().backlog(), None);
}

/// A store for the messages and pages of a long queue.
#[derive(Default)]
pub(crate) struct Store {
    pages: BTreeMap<u64, Vec<SavedEntry>>,
    /// Messages and pages that were read.
    read: usize,
}

impl Store {
    pub(crate) fn make_pages(&mut self, queue: &mut Queue) {
        if let Some(entries) = queue.paging().page_to_make() {
            let page = 1_000_000 + self.pages.len() as u64;
            queue.paging().page_made(&entries, PagePlace { page, ..PagePlace::default() });
            self.pages.insert(page, entries);
        }
    }

    /// Read what the last step has asked for. False if it has asked for nothing.
    fn serve(&mut self, bench: &mut Bench) -> bool {
        let (fetches, page) = (std::mem::take(&mut bench.effects.fetches), bench.effects.page.take());
        self.read += fetches.len() + usize::from(page.is_some());
        if let Some(page) = page {
            let entries = &self.pages[&page];
            bench.step(|queue, turn| queue.page_loaded(page, Some(entries), turn)).expect("it exists");
        }
        let bodies: Vec<String> = fetches.iter().map(|fetch| fetch.sequence.0.to_string()).collect();
        let messages: Vec<(Sequence, MessageView<'_>)> =
            fetches.iter().zip(&bodies).map(|(fetch, body)| (fetch.sequence, message("", body))).collect();
        if !messages.is_empty() {
            bench.step(|queue, turn| queue.loaded(&messages, turn)).expect("it exists");
        }
        page.is_some() || !messages.is_empty()
    }
}

/// A queue with this many messages. Their bodies are their sequences, and most of them are in stored pages.
fn long(messages: u64) -> (Bench, Store) {
    let (mut bench, mut store) = (Bench::plain(), Store::default());
    bench.log.stores = true;
    bench.queue.set_memory_budget(1);
    for number in 1..=messages {
        bench.publish_bodies(&[&number.to_string()]);
        store.make_pages(&mut bench.queue);
    }
    assert!(bench.queue.contents().stored_pages().count() > 5);
    (bench, store)
}

#[test]
fn a_range_removes_whole_pages_and_needs_those_that_it_cuts() {
    let pages: Vec<_> =
        long(130).0.queue.contents().stored_pages().map(|page| (page.first.0, page.last.0)).collect();
    let edges = || pages.iter().flat_map(|&(first, last)| [first - 1, first, first + 1, last, last + 1]);
    for (from, to) in edges().flat_map(|from| edges().filter(move |to| from <= *to).map(move |to| (from, to)))
    {
        let mut queue = long(130).0.queue;
        let ids = [SequenceRange { first: Sequence(from), last: Sequence(to) }];
        let touched = pages.iter().filter(|(first, last)| from <= *last && *first <= to).count();
        let whole = pages.iter().filter(|(first, last)| from <= *first && *last <= to).count();
        assert_eq!(queue.contents().page_touched(&ids, false).is_some(), touched > 0);
        assert_eq!(queue.contents().page_touched(&ids, true).is_some(), touched > whole);
        queue.state.contents.remove_stored_pages(&ids);
        assert_eq!(queue.contents().stored_pages().count(), pages.len() - whole);
        let memory: usize = queue.contents().stored_pages().map(|page| page.memory()).sum();
        assert_eq!(queue.state.contents.stored_pages.memory(), memory);
    }
}

#[test]
fn dead_letters_of_a_long_queue_leave_in_order() {
    let (mut bench, mut store) = long(200);
    bench.reconfigure(&mortal(true));
    bench.wait(50);
    let mut dead = Vec::new();
    loop {
        let letters = bench.dead_letters();
        let gone: Vec<Sequence> = letters.iter().filter_map(|(_, _, sequence)| *sequence).collect();
        dead.extend(gone.iter().map(|sequence| sequence.0));
        bench.depart(&gone);
        if !store.serve(&mut bench) && bench.letters.is_empty() {
            break;
        }
    }
    assert_eq!(dead, (1..=200).collect::<Vec<u64>>());
    assert_eq!(bench.queue.depth().messages, 0);
}

#[test]
fn expired_pages_are_not_read() {
    let (mut bench, mut store) = long(3000);
    bench.reconfigure(&mortal(false));
    bench.effects.clear(0);
    bench.wait(50);
    while store.serve(&mut bench) || bench.effects.more {
        bench.effects.clear(0);
        bench.tick();
    }
    assert_eq!((store.read, bench.queue.depth().messages, bench.queue.counters().expired), (0, 0, 3000));
    let released = bench.queue.contents_mut().take_released_pages().expect("some were");
    assert_eq!(released.pages.len(), store.pages.len());
}

#[test]
fn only_a_few_dead_letters_leave_at_a_time() {
    let mut bench = Bench::plain();
    bench.publish(&vec![entry("old"); 5000]);
    bench.reconfigure(&mortal(true));
    bench.pass(20);
    bench.publish_bodies(&["new"]);
    bench.wait(30);
    bench.attach(1, &ConsumerSettings::default()).expect("nobody is there");
    for _ in 0..10 {
        bench.tick();
    }
    assert_eq!(
        (bench.effects.deadline, bench.effects.more),
        (None, false),
        "it does not ask for what cannot be"
    );
    let mut turns = 0;
    while bench.queue.leaving().messages > 0 {
        let gone: Vec<Sequence> =
            bench.dead_letters().iter().filter_map(|(_, _, sequence)| *sequence).collect();
        assert!(gone.len() <= 1024, "{} at once", gone.len());
        bench.depart(&gone);
        if std::mem::take(&mut bench.effects.more) {
            bench.tick();
        }
        turns += 1;
    }
    assert_eq!((turns, bench.bodies()), (5, vec!["new".to_owned()]));
}

#[test]
fn an_unreadable_page_is_not_asked_for_while_its_drop_is_proposed() {
    let (mut bench, _) = long(130);
    let lost = bench.queue.contents().stored_pages().next().cloned().expect("the queue has pages");
    let front = [SequenceRange { first: Sequence(0), last: Sequence(lost.first.0 - 1) }];
    bench.queue.apply(&Command::Drop { ids: &front, reason: DropReason::Purged }, &[]);
    bench.log.later = Some(bench.log.commands.len());

    bench.step(|queue, turn| queue.page_loaded(lost.page, None, turn)).expect("it exists");
    assert_eq!((bench.effects.page, bench.queue.state_mut().next_page()), (None, None));
    assert_eq!(bench.step(|queue, turn| queue.get(SessionId(1), true, turn)), Ok(Got::Empty));
    bench.step(|queue, turn| queue.page_loaded(lost.page, None, turn)).expect("it exists");
    assert_eq!(bench.commands().1.len(), 1);
    assert_eq!(bench.effects.discarded, [(DiscardReason::Unreadable, lost.messages)]);

    bench.apply_all();
    bench.tick();
    assert!(bench.effects.page.is_some_and(|next| next != lost.page));
}

#[test]
fn a_page_that_is_loaded_while_its_purge_is_proposed_is_counted_once() {
    let (mut bench, mut store) = long(130);
    bench.log.later = Some(bench.log.commands.len());
    let (end, pages) = (bench.queue.next_sequence(), bench.queue.contents().stored_pages().count());
    assert_eq!(bench.step(|queue, turn| queue.purge(end, turn)), Ok(130));
    store.serve(&mut bench);
    assert!(bench.queue.contents().stored_pages().count() < pages);
    for _ in 0..2 {
        assert_eq!(bench.step(|queue, turn| queue.purge(end, turn)), Ok(0));
    }
    bench.apply_all();
    assert!(!bench.queue.state().holds_anything());
}

#[test]
fn pages_whose_expiry_is_proposed_are_discarded_once() {
    let (mut bench, mut store) = long(130);
    bench.reconfigure(&mortal(false));
    bench.log.later = Some(bench.log.commands.len());
    bench.pass(50);
    bench.tick();
    bench.tick();
    store.serve(&mut bench);
    bench.apply_all();
    assert!(!bench.queue.state().holds_anything());
    assert_eq!(bench.effects.discarded.iter().map(|(_, messages)| messages).sum::<u64>(), 130);
}

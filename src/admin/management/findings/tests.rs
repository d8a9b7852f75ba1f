//! The rules for queues and their timing, on invented figures.

use super::kinds::Code;
use super::queues::{Figures, History, Purpose};
use super::tracker::{Object, Tracker};
use fairlead_kernel::Value;
use fairlead_kernel::delivery_limits::{DeliveryLimits, Rate};

const STEP: u64 = 5;

/// A queue that is observed every 5 s.
#[derive(Default)]
struct Watched {
    tracker: Tracker,
    history: History,
    figures: Figures,
    purpose: Purpose,
    seconds: u64,
}

impl Watched {
    fn limited(delivery: DeliveryLimits, unacknowledged: u64) -> Watched {
        Watched {
            purpose: Purpose { delivery, ..Purpose::default() },
            figures: Figures { unacknowledged, ..Figures::default() },
            ..Watched::default()
        }
    }

    /// The summary and the action of the only finding.
    fn text(&self) -> String {
        let findings = self.tracker.findings();
        assert_eq!(findings.len(), 1);
        format!("{} {}", findings[0].summary, findings[0].action)
    }

    /// Applies `change` in each round of this many seconds. Returns the codes after the last one.
    fn run(&mut self, seconds: u64, mut change: impl FnMut(&mut Figures)) -> Vec<Code> {
        for _ in 0..seconds / STEP {
            change(&mut self.figures);
            self.seconds += STEP;
            let (time, object) = (self.seconds * 1000, || Object::new("queue", &"/".into(), &"q".into()));
            let symptoms = self.history.observe(time, self.figures, self.purpose, &object);
            self.tracker = self.tracker.next(time, symptoms.collect());
        }
        self.tracker.findings().iter().map(|it| it.code).collect()
    }
}

/// A round in which one consumer, or none, handles some of the published messages.
fn flow(consumers: u64, published: u64, handled: u64) -> impl FnMut(&mut Figures) {
    move |it| {
        it.ready = it.ready + published - handled;
        (it.consumers, it.published) = (consumers, it.published + published);
        (it.counts.delivered, it.counts.acknowledged) =
            (it.counts.delivered + handled, it.counts.acknowledged + handled);
    }
}

#[test]
fn a_queue_without_consumers_is_reported_after_a_minute_and_until_one_comes() {
    let mut queue = Watched::default();
    assert_eq!(queue.run(60, flow(0, 10, 0)), []);
    assert_eq!(queue.run(5, flow(0, 10, 0)), [Code::NoConsumers]);
    assert_eq!(queue.run(600, flow(0, 0, 0)), [Code::NoConsumers]);
    assert_eq!(queue.tracker.findings().iter().map(|it| it.since).collect::<Vec<_>>(), [5000]);
    assert_eq!(queue.run(5, flow(1, 0, 10)), []);
}

#[test]
fn the_inbox_of_mqtt_is_reported_while_no_command_finishes() {
    let mut inbox = Watched::default();
    let busy = |it: &mut Figures| (it.commands, it.counts.acknowledged) = (50, it.counts.acknowledged + 1);
    assert_eq!(inbox.run(600, busy), []);
    assert_eq!(inbox.run(600, |it| it.commands = 0), []);
    assert_eq!(inbox.run(60, |it| it.commands = 1), []);
    assert_eq!(inbox.run(5, |it| it.commands = 2), [Code::MqttStalled]);
    assert_eq!(inbox.run(5, busy), []);
}

#[test]
fn healthy_patterns_are_not_reported() {
    assert_eq!(Watched::default().run(600, flow(1, 1000, 1000)), [], "a work queue");
    assert_eq!(Watched::default().run(600, flow(0, 10, 5)), [], "a client that polls");
    assert_eq!(
        Watched::default().run(120, flow(1, 1001, 1000)),
        [],
        "a backlog of less than a minute of work"
    );
    let mut batch = Watched::default();
    batch.run(10, flow(1, 10_000, 10));
    assert!((0..100).all(|_| batch.run(5, flow(1, 0, 10)).is_empty()), "a burst that is being worked off");
    let schedule = |it: &mut Figures| {
        (it.consumers, it.delayed, it.counts.delivered) = (1, it.delayed + 5, it.counts.delivered + 1)
    };
    assert_eq!(
        Watched::default().run(600, schedule),
        [],
        "delayed messages for a consumer without acknowledgements"
    );
    let mut slow =
        Watched { figures: Figures { unacknowledged: 1, ..Figures::default() }, ..Watched::default() };
    assert_eq!(slow.run(600, flow(1, 0, 0)), [], "a long task for which nothing waits");
    assert_eq!(holding(0, 20, 1).run(600, |_| {}), [], "scheduled tasks");
    let mut waiting = Watched {
        purpose: Purpose { needs_no_consumers: true, is_part_of_retry: true, ..Purpose::default() },
        ..Watched::default()
    };
    assert_eq!(
        waiting
            .run(600, |it| (it.ready, it.counts.dead_lettered) = (it.ready + 1, it.counts.dead_lettered + 1)),
        [],
        "a retry queue"
    );
}

#[test]
fn consumers_that_stall_fall_behind_or_reject_are_told_apart() {
    let mut queue =
        Watched { figures: Figures { unacknowledged: 10, ..Figures::default() }, ..Watched::default() };
    assert_eq!(queue.run(65, flow(1, 100, 0)), [Code::ConsumersStalled]);
    assert_eq!(queue.run(5, flow(1, 100, 10)), []);
    assert_eq!(queue.run(5, flow(1, 100, 10)), [Code::FallingBehind]);
    assert_eq!(queue.run(60, flow(1, 100, 100)), []);
    assert_eq!(
        queue.run(65, |it| (it.counts.delivered, it.counts.redelivered) =
            (it.counts.delivered + 10, it.counts.redelivered + 6)),
        [Code::Redeliveries]
    );
    queue.figures.counts.acknowledged += 5;
    assert_eq!(
        queue.run(5, |it| (it.counts.delivered, it.counts.redelivered) =
            (it.counts.delivered + 10, it.counts.redelivered + 5)),
        []
    );
}

#[test]
fn an_event_is_reported_at_once_adds_up_and_ends_a_minute_after_the_last_one() {
    let mut queue = Watched::default();
    assert_eq!(queue.run(5, |it| it.counts.refused += 2), [Code::LimitRefuses]);
    queue.run(30, |_| {});
    queue.run(5, |it| it.counts.refused += 3);
    assert_eq!(
        queue.tracker.findings().iter().map(|it| it.evidence[0]).collect::<Vec<_>>(),
        [("messages", 5)]
    );
    assert_eq!(queue.run(55, |_| {}), [Code::LimitRefuses]);
    assert_eq!(queue.run(5, |it| it.counts.refused = 0), [], "a counter that restarts is no event");
}

#[test]
fn a_backlog_from_before_a_restart_is_reported_although_it_does_not_grow() {
    let mut queue = Watched { figures: Figures { ready: 100, ..Figures::default() }, ..Watched::default() };
    assert_eq!(queue.run(60, |_| {}), []);
    assert!(queue.tracker.has_undecided());
    assert_eq!(queue.run(5, |_| {}), [Code::NoConsumers]);
}

#[test]
fn a_consumer_whose_tasks_take_several_rounds_falls_behind() {
    let mut queue =
        Watched { figures: Figures { unacknowledged: 1, ..Figures::default() }, ..Watched::default() };
    let mut handled = [0, 0, 1].into_iter().cycle();
    assert_eq!(queue.run(70, |it| flow(1, 10, handled.next().unwrap())(it)), [Code::FallingBehind]);
    assert_eq!(queue.run(60, |it| flow(1, 0, handled.next().unwrap())(it)), []);
}

#[test]
fn consumers_that_keep_or_fail_every_message_are_reported_until_they_acknowledge() {
    for (kept, failed) in [(5, 0), (0, 5)] {
        let mut queue = Watched::default();
        let take = |it: &mut Figures| {
            (it.consumers, it.unacknowledged, it.delayed) =
                (1, it.unacknowledged + kept, it.delayed + failed);
            (it.to_acknowledge, it.counts.delivered) = (it.to_acknowledge + 5, it.counts.delivered + 5);
        };
        assert_eq!(queue.run(60, take), []);
        assert_eq!(queue.run(5, take), [Code::NotAcknowledging]);
        assert!(!queue.history.is_settled());
        assert_eq!(queue.run(600, |_| {}), [Code::NotAcknowledging], "the publishers have stopped");
        assert!(queue.history.is_settled());
        assert_eq!(queue.run(5, flow(1, 1, 1)), []);
    }
}

#[test]
fn discards_are_reported_unless_they_are_dead_lettered_or_expected() {
    let discard = |it: &mut Figures| (it.counts.failed, it.counts.displaced) = (1, 1);
    let with = |purpose| Watched { purpose, ..Watched::default() };
    let mut queue = Watched::default();
    assert_eq!(queue.run(60, discard), [Code::LimitDrops, Code::Discards]);
    assert_eq!(queue.run(5, discard), []);
    assert_eq!(
        with(Purpose { has_dead_letter_exchange: true, ..Purpose::default() }).run(5, discard),
        [Code::LimitDrops]
    );
    assert_eq!(with(Purpose { expects_discards: true, ..Purpose::default() }).run(5, discard), []);
}

#[test]
fn a_pause_or_a_limit_is_named_instead_of_the_consumers() {
    let with = Watched::limited;
    let none = DeliveryLimits::default();
    let mut paused = with(DeliveryLimits { is_paused: true, ..none }, 1);
    assert_eq!(paused.run(120, flow(1, 10, 0)), [Code::QueuePaused]);
    paused.purpose.delivery = none;
    assert_eq!(paused.run(5, flow(1, 0, 240)), []);
    let rate = |rate| DeliveryLimits { rate: Rate::of(&Value::Float64(rate)), ..none };
    let mut limited = with(rate(2.0), 0);
    assert_eq!(limited.run(120, flow(1, 100, 10)), [Code::DeliveryLimited]);
    assert_eq!(limited.run(120, flow(1, 100, 5)), [Code::FallingBehind], "the consumers are below the rate");
    assert_eq!(with(rate(0.001), 1).run(120, flow(1, 1, 0)), [], "the next delivery is not due yet");
    let five = DeliveryLimits { max_unacked: Some(5), ..none };
    assert_eq!(with(five, 5).run(120, flow(1, 100, 10)), [Code::DeliveryLimited]);
    let mut stalled = with(five, 5);
    assert_eq!(stalled.run(120, flow(1, 100, 0)), [Code::ConsumersStalled]);
    assert!(stalled.text().contains("at its limit max-unacked. Raise the limit"));
}

#[test]
fn idle_consumers_reveal_the_limit_per_key() {
    let mut queue =
        Watched::limited(DeliveryLimits { max_unacked_per_key: Some(1), ..DeliveryLimits::default() }, 1);
    assert_eq!(queue.run(120, flow(10, 15, 5)), [Code::DeliveryLimited]);
    assert!(queue.text().starts_with("The queue is at its limit max-unacked-per-key"));
    assert_eq!(queue.run(120, flow(1, 15, 5)), [Code::FallingBehind]);
    assert!(queue.text().contains("queues keys"));
}

#[test]
fn a_polled_queue_is_not_reported_while_its_rate_allows_no_delivery() {
    let rate = Rate::of(&Value::Float64(0.005));
    let mut queue = Watched::limited(DeliveryLimits { rate, ..DeliveryLimits::default() }, 0);
    for _ in 0..3 {
        queue.run(5, flow(0, 10, 1));
        assert_eq!(queue.run(195, |_| {}), []);
        assert!(!queue.history.is_settled());
    }
    assert_eq!(queue.run(70, |_| {}), [Code::NoConsumers]);
}

#[test]
fn a_full_queue_that_is_paused_needs_no_more_consumers() {
    let mut queue = Watched::limited(DeliveryLimits { is_paused: true, ..DeliveryLimits::default() }, 0);
    assert_eq!(queue.run(5, |it| it.counts.refused += 1), [Code::LimitRefuses]);
    assert!(queue.text().contains("queues resume"));
}

#[test]
fn timeouts_and_dropped_retries_are_reported_for_an_hour_and_a_hanging_consumer_until_it_continues() {
    let mut queue = Watched::default();
    let once = |it: &mut Figures| (it.counts.timed_out, it.counts.duplicates_of_held) = (1, 1);
    assert_eq!(queue.run(3600, once), [Code::AcknowledgementTimeouts, Code::RetriesDropped]);
    assert_eq!(queue.run(5, flow(1, 1, 0)), []);
    assert_eq!(queue.run(60, |_| {}), [Code::ConsumersStalled]);
    assert_eq!(queue.run(5, flow(1, 0, 1)), []);
}

fn holding(ready: u64, unacknowledged: u64, consumers: u64) -> Watched {
    let figures =
        Figures { ready, unacknowledged, consumers, published: ready + unacknowledged, ..Figures::default() };
    Watched { figures, ..Watched::default() }
}

fn redeliver(it: &mut Figures) {
    it.counts.delivered += 1;
    it.counts.redelivered += 1;
}

#[test]
fn a_slow_poison_message_or_a_crash_loop_is_reported_without_a_gap() {
    for (consumers, seconds) in [(1, 15), (0, 45), (0, 330)] {
        let mut queue = holding(19, consumers, consumers);
        for attempt in 0..20 {
            let codes = [queue.run(STEP, redeliver), queue.run(seconds - STEP, |_| {})];
            assert!(attempt < 6 || codes.iter().all(|it| it.contains(&Code::Redeliveries)), "{seconds} s");
        }
        assert_eq!(queue.run(STEP, flow(1, 0, 1)), []);
    }
}

#[test]
fn occasional_redeliveries_are_not_reported() {
    let mut long_job = holding(0, 1, 1);
    for _ in 0..3 {
        long_job.run(2 * STEP, redeliver);
        assert_eq!(long_job.run(300, |_| {}), [], "a rolling update");
        assert_eq!(long_job.run(600, |_| {}), []);
        assert!(long_job.history.is_settled());
    }
    let mut polled = holding(20, 0, 0);
    for _ in 0..20 {
        polled.figures.ready -= 1;
        polled.run(STEP, redeliver);
        assert_eq!(polled.run(30, |_| {}), [], "a client without acknowledgements");
    }
}

#[test]
fn the_target_of_an_unused_queue_needs_consumers_once_clients_use_it() {
    let target = || Watched {
        purpose: Purpose { may_keep_dead_letters: true, ..Purpose::default() },
        figures: Figures { ready: 20, ..Figures::default() },
        ..Watched::default()
    };
    let mut queue = target();
    assert_eq!(queue.run(600, |_| {}), [], "dead letters from before a restart");
    queue.run(STEP, flow(0, 1, 0));
    assert_eq!(queue.run(60, |_| {}), [Code::NoConsumers]);
    queue.purpose.needs_no_consumers = true;
    assert_eq!(queue.run(STEP, flow(0, 1, 0)), [], "its source has got a consumer");
    let mut abandoned = target();
    abandoned.run(STEP, flow(1, 0, 1));
    assert_eq!(abandoned.run(65, flow(0, 0, 0)), [Code::NoConsumers]);
}

fn in_retry() -> Watched {
    let purpose = Purpose { is_part_of_retry: true, has_dead_letter_exchange: true, ..Purpose::default() };
    Watched { purpose, ..Watched::default() }
}

#[test]
fn an_abandoned_queue_that_expires_its_messages_has_one_finding() {
    let expire = |it: &mut Figures| it.counts.dead_lettered += 1;
    assert_eq!(in_retry().run(STEP, expire), [Code::DeadLetters]);
    let mut with_backlog = in_retry();
    with_backlog.figures.ready = 30;
    assert_eq!(with_backlog.run(65, expire), [Code::NoConsumers]);
}

fn reject(it: &mut Figures) {
    (it.consumers, it.published) = (1, it.published + 1);
    it.counts.delivered += 1;
    it.counts.rejected += 1;
    it.counts.dead_lettered += 1;
}

#[test]
fn a_retry_loop_is_reported_only_while_nothing_is_acknowledged() {
    let mut queue = in_retry();
    for _ in 0..20 {
        assert_eq!(queue.run(30, reject), []);
        assert_eq!(queue.run(STEP, flow(1, 1, 1)), []);
    }
    assert_eq!(queue.run(75, reject), [Code::Redeliveries]);
    assert_eq!(queue.run(300, |_| {}), [Code::Redeliveries], "the messages wait for their next attempt");
    assert_eq!(queue.run(STEP, flow(1, 1, 1)), []);
    queue.run(75, reject);
    assert_eq!(queue.run(605, |_| {}), [], "the messages were removed");
    assert!(queue.history.is_settled());
}

#[test]
fn dead_letters_that_stay_in_their_queue_are_reported_unless_the_cause_is() {
    let mut queue = in_retry();
    assert_eq!(queue.run(600, |it| it.leaving = it.leaving % 3 + 1), [], "dead letters in transit");
    queue.run(STEP, |it| it.leaving = 0);
    assert_eq!(queue.run(60, |it| it.leaving = 9), []);
    assert!(!queue.history.is_settled());
    assert_eq!(queue.run(STEP, |_| {}), [Code::DeadLetterExchange]);
    queue.purpose.has_reported_obstacle = true;
    assert_eq!(queue.run(STEP, |_| {}), []);
}

#[test]
fn dead_letters_that_outlive_the_policy_with_their_exchange_are_reported() {
    let mut queue = Watched::default();
    assert_eq!(queue.run(120, |it| it.leaving = 9), [Code::DeadLetterExchange]);
    queue.purpose.is_part_of_retry = true;
    assert_eq!(queue.run(STEP, |_| {}), [], "the holding queue of a delayed exchange");
}

#[test]
fn losses_are_reported_although_their_counter_has_restarted() {
    let mut queue = Watched::default();
    assert_eq!(queue.run(120, |it| it.counts.failed = 10), []);
    assert_eq!(queue.run(STEP, |it| it.counts.failed = 5), [Code::Discards]);
    assert_eq!(queue.run(120, |_| {}), []);
    assert_eq!(queue.run(STEP, |it| it.counts.failed = 0), []);
}

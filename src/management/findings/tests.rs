//! The rules for queues and their timing, on invented figures.

use super::kinds::Code;
use super::queues::{Change, Figures, Purpose};
use super::tracker::{Object, Tracker};

const STEP: u64 = 5;

/// A queue that is observed every 5 s.
#[derive(Default)]
struct Watched {
    tracker: Tracker,
    figures: Figures,
    purpose: Purpose,
    seconds: u64,
}

impl Watched {
    /// Applies `change` in each round of this many seconds. Returns the codes after the last one.
    fn run(&mut self, seconds: u64, mut change: impl FnMut(&mut Figures)) -> Vec<Code> {
        for _ in 0..seconds / STEP {
            let before = self.figures;
            change(&mut self.figures);
            self.seconds += STEP;
            let change = Change { before, now: self.figures, seconds: STEP, purpose: self.purpose };
            self.tracker.update(
                self.seconds * 1000,
                change.symptoms(&|| Object::new("queue", &"/".into(), &"q".into())),
            );
        }
        self.tracker.findings().map(|it| it.code).collect()
    }
}

/// A round in which one consumer, or none, handles some of the published messages.
fn flow(consumers: u64, published: u64, handled: u64) -> impl FnMut(&mut Figures) {
    move |it| {
        it.ready = it.ready + published - handled;
        (it.consumers, it.published) = (consumers, it.published + published);
        (it.delivered, it.acknowledged) = (it.delivered + handled, it.acknowledged + handled);
    }
}

#[test]
fn a_queue_without_consumers_is_reported_after_a_minute_and_until_one_comes() {
    let mut queue = Watched::default();
    assert_eq!(queue.run(60, flow(0, 10, 0)), []);
    assert_eq!(queue.run(5, flow(0, 10, 0)), [Code::NoConsumers]);
    assert_eq!(queue.run(600, flow(0, 0, 0)), [Code::NoConsumers]);
    assert_eq!(queue.tracker.findings().map(|it| it.since).collect::<Vec<_>>(), [5000]);
    assert_eq!(queue.run(5, flow(1, 0, 10)), []);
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
    let mut archive = Watched { figures: Figures { ready: 100, ..Figures::default() }, ..Watched::default() };
    assert_eq!(archive.run(600, flow(0, 0, 0)), [], "a backlog that does not grow");
    let mut slow =
        Watched { figures: Figures { unacknowledged: 1, ..Figures::default() }, ..Watched::default() };
    assert_eq!(slow.run(600, flow(1, 0, 0)), [], "a long task for which nothing waits");
    let mut waiting = Watched {
        purpose: Purpose { needs_no_consumers: true, is_part_of_retry: true },
        ..Watched::default()
    };
    assert_eq!(
        waiting.run(600, |it| (it.ready, it.dead_lettered) = (it.ready + 1, it.dead_lettered + 1)),
        [],
        "a retry queue"
    );
}

#[test]
fn consumers_that_stall_fall_behind_or_reject_are_told_apart() {
    let mut queue =
        Watched { figures: Figures { unacknowledged: 10, ..Figures::default() }, ..Watched::default() };
    assert_eq!(queue.run(65, flow(1, 100, 0)), [Code::ConsumersStalled]);
    assert_eq!(queue.run(60, flow(1, 100, 10)), []);
    assert_eq!(queue.run(5, flow(1, 100, 10)), [Code::FallingBehind]);
    assert_eq!(queue.run(5, flow(1, 100, 100)), []);
    assert_eq!(
        queue.run(65, |it| (it.delivered, it.redelivered) = (it.delivered + 10, it.redelivered + 6)),
        [Code::Redeliveries]
    );
    assert_eq!(
        queue.run(5, |it| (it.delivered, it.redelivered) = (it.delivered + 10, it.redelivered + 5)),
        []
    );
}

#[test]
fn an_event_is_reported_at_once_adds_up_and_ends_a_minute_after_the_last_one() {
    let mut queue = Watched::default();
    assert_eq!(queue.run(5, |it| it.refused += 2), [Code::LimitRefuses]);
    queue.run(30, |_| {});
    queue.run(5, |it| it.refused += 3);
    assert_eq!(queue.tracker.findings().map(|it| it.evidence["messages"]).collect::<Vec<_>>(), [5]);
    assert_eq!(queue.run(55, |_| {}), [Code::LimitRefuses]);
    assert_eq!(queue.run(5, |it| it.refused = 0), [], "a counter that restarts is no event");
}

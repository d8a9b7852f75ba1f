//! The account of one queue: what has left its source, and what its target has stored.
//!
//! A migration consists of periods. The bridge's definition holds the counts at the start of the current one, and the
//! sum of the earlier ones. Each estimate is a lower bound of the loss, so other traffic cannot cause a difference.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The counts of a queue on one broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Side {
    /// `None` if the queue is missing or does not report its length.
    pub(super) depth: Option<u64>,
    /// Whether the broker's API has supplied the following counts.
    pub(super) has_counts: bool,
    pub(super) published: u64,
    pub(super) consumed: u64,
    /// The messages that were rejected or dead-lettered.
    pub(super) diverted: u64,
    pub(super) dead_lettered: u64,
    /// The discards of the other queues that the dead letters can reach. It is only read for a target.
    pub(super) lost_downstream: u64,
    /// The discards that the queue's limits ask for, and all others.
    pub(super) limited: u64,
    pub(super) lost: u64,
    /// Whether these counts can miss messages that leave the queue in an ordinary way.
    pub(super) is_opaque: bool,
    /// Whether the queue's limits discard messages without counting them.
    pub(super) hides_limited: bool,
    /// Whether the counts are changing, so that they may not belong to one moment.
    pub(super) is_busy: bool,
}

/// The counts of a bridge, with the names of its status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Flow {
    pub(super) started_at: Option<u64>,
    pub(super) forwarded: u64,
    pub(super) parked: u64,
    pub(super) dropped: u64,
    pub(super) not_stored: u64,
    pub(super) repeated: u64,
    pub(super) missed: u64,
    pub(super) failures: u64,
}

/// All counts at one time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Mark {
    pub(super) source: Side,
    pub(super) bridge: Flow,
    pub(super) target: Side,
}

/// Why an account is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Doubt {
    Source,
    Target,
    Restart,
    Repeats,
    Limits,
}

impl Doubt {
    pub(super) fn text(self) -> &'static str {
        match self {
            Doubt::Source => {
                "what left the source in other ways than through the bridge, while it was in use"
            }
            Doubt::Target => "what the target did with the messages that it has confirmed",
            Doubt::Restart => "what the bridge moved before its last start",
            Doubt::Repeats => "whether repeats after a failed connection hide a loss",
            Doubt::Limits => {
                "which messages the limits of the queue or of its dead-letter queues discarded while it was in use"
            }
        }
    }
}

/// The result of one or more periods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Tally {
    /// The messages that have left the source, except to its own consumers.
    pub(super) left: u64,
    pub(super) forwarded: u64,
    pub(super) parked: u64,
    pub(super) stored: u64,
    /// The most messages that the target has stored and the source still has, because it lost their acknowledgements.
    pub(super) unsettled: u64,
    pub(super) doubts: BTreeSet<Doubt>,
}

/// The field `migration` of a queue's bridge.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) since: Mark,
    /// Whether the source is unused in this period, so that all its messages must arrive.
    pub(super) is_final: bool,
    pub(super) earlier: Tally,
    /// The most messages that the target had counted at the start of this period, before the bridge did.
    pub(super) in_flight: u64,
    /// The loss for which `--finish` has last failed. A restart resets the counts that showed it.
    pub(super) reported_missing: u64,
    /// The digest of the filters that were last copied, if the queue is an MQTT session.
    pub(super) filters: Option<String>,
}

/// A counter that has fallen has begun again at zero.
fn growth(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

impl Side {
    fn since(self, before: Side) -> Side {
        let has_counts = self.has_counts && before.has_counts;
        let grown =
            |count: fn(&Side) -> u64| if has_counts { growth(count(&before), count(&self)) } else { 0 };
        let was_reset =
            self.depth.is_some() && (self.published < before.published || self.consumed < before.consumed);
        Side {
            depth: self.depth,
            has_counts,
            published: grown(|it| it.published),
            consumed: grown(|it| it.consumed),
            diverted: grown(|it| it.diverted),
            dead_lettered: grown(|it| it.dead_lettered),
            lost_downstream: grown(|it| it.lost_downstream),
            limited: grown(|it| it.limited),
            lost: grown(|it| it.lost),
            is_opaque: self.is_opaque || before.is_opaque || was_reset || !has_counts,
            hides_limited: self.hides_limited || before.hides_limited,
            is_busy: self.is_busy || before.is_busy,
        }
    }
}

impl Flow {
    /// `None` if the bridge has restarted.
    fn since(self, before: Flow) -> Option<Flow> {
        before.started_at.is_none_or(|time| self.started_at == Some(time)).then(|| Flow {
            started_at: self.started_at,
            forwarded: growth(before.forwarded, self.forwarded),
            parked: growth(before.parked, self.parked),
            dropped: growth(before.dropped, self.dropped),
            not_stored: growth(before.not_stored, self.not_stored),
            repeated: growth(before.repeated, self.repeated),
            missed: growth(before.missed, self.missed),
            failures: growth(before.failures, self.failures),
        })
    }

    pub(super) fn settled(self) -> u64 {
        self.forwarded + self.parked + self.dropped
    }
}

impl Tally {
    pub(super) fn missing(&self) -> u64 {
        self.left.saturating_sub(self.parked + self.stored)
    }

    /// Raises the loss to one that is known from elsewhere.
    pub(super) fn with_missing(self, missing: u64) -> Tally {
        let left = if missing > self.missing() { self.parked + self.stored + missing } else { self.left };
        Tally { left, ..self }
    }

    fn doubt(&mut self, doubts: impl IntoIterator<Item = (Doubt, bool)>) {
        self.doubts.extend(doubts.into_iter().filter_map(|(doubt, applies)| applies.then_some(doubt)));
    }
}

impl Record {
    /// The sum of all periods up to `now`.
    pub(super) fn tally(&self, now: &Mark) -> Tally {
        let whole = now.bridge.since(self.since.bridge);
        let (flow, has_restarted) = (whole.unwrap_or(now.bridge), whole.is_none());
        let (source, target) =
            (now.source.since(self.since.source), self.target_growth(now.target, has_restarted));
        let discarded = |side: Side| side.lost + if self.is_final { side.limited } else { 0 };
        let (gone, kept_back) =
            (self.gone(source, flow), flow.parked + flow.dropped + discarded(source).max(flow.missed));
        let (new, due) =
            (flow.forwarded.saturating_sub(flow.repeated), gone.map(|it| it.saturating_sub(kept_back)));
        // These leave the source only now, but the target has stored them in an earlier period.
        let stored_before =
            due.unwrap_or(0).saturating_sub(new).min(flow.repeated).min(self.earlier.unsettled);
        let counted = new + stored_before;
        let has_repeats = flow.failures > 0 && self.is_final && due.is_some_and(|due| counted > due);
        // If the bridge's count is unusable, the target must show everything that the source has lost.
        let forwarded = due.filter(|due| has_repeats || (has_restarted && *due > counted)).unwrap_or(counted);
        let found =
            self.found(target).filter(|_| self.is_final || !has_restarted).map(|it| it + stored_before);
        let kept = forwarded.saturating_sub(flow.not_stored);
        let may_be_early = self.in_flight > 0 && found.is_some_and(|it| it < kept);
        let found = found.map(|it| it + self.in_flight);
        // A dead letter is stored only if the queues that it reaches keep it.
        let dead_and_lost = target.dead_lettered.min(target.lost_downstream);
        let target = Side { limited: target.limited + dead_and_lost, ..target };
        let limits_may_hide_loss = if self.is_final {
            target.limited > kept && self.earlier.stored > 0
        } else {
            source.limited > 0 || (target.limited > 0 && self.earlier.stored + forwarded > 0)
        };

        let mut sum = self.earlier.clone();
        sum.left += gone.unwrap_or(0).max(forwarded + kept_back);
        sum.forwarded += forwarded;
        sum.parked += flow.parked;
        sum.unsettled = sum.unsettled - stored_before + counted.saturating_sub(due.unwrap_or(0));
        // A discard can also hit a message of an earlier period.
        let earlier_lost = target.lost.saturating_sub(kept);
        sum.stored = sum.stored.saturating_sub(earlier_lost)
            + kept.saturating_sub(discarded(target)).min(found.unwrap_or(kept));
        sum.doubt([
            // A deleted queue no longer shows what was published to it.
            (Doubt::Source, gone.is_none() || (source.depth.is_none() && !self.is_final)),
            (Doubt::Target, forwarded > 0 && (found.is_none() || target.is_busy || may_be_early)),
            (Doubt::Restart, has_restarted),
            (Doubt::Repeats, has_repeats || stored_before > 0),
            (Doubt::Limits, limits_may_hide_loss),
        ]);
        sum
    }

    /// The target's counts in this period. In a move, the end of these counts must not excuse missing messages.
    fn target_growth(&self, now: Side, has_restarted: bool) -> Side {
        let mut before = self.since.target;
        // A restart hides only what was consumed, so a queue that was not being consumed must still have the messages.
        if self.is_final && before.consumed == 0 {
            before.published = 0;
        }
        let grown = now.since(before);
        let is_deleted = now.has_counts && now.depth.is_none() && !now.is_busy;
        // Only a Fairlead that keeps running counts the messages that end with a queue.
        if self.is_final && is_deleted && (has_restarted || now.hides_limited) {
            return Side { depth: Some(0), is_opaque: false, ..grown };
        }
        grown
    }

    /// What has left the source by its own counts, except in the ordinary ways. `None` if the counts cannot tell.
    fn gone(&self, source: Side, flow: Flow) -> Option<u64> {
        if source.is_busy || ((source.is_opaque || source.hides_limited) && !self.is_final) {
            return None;
        }
        let ordinary =
            if self.is_final { 0 } else { source.limited + source.consumed.saturating_sub(flow.settled()) };
        let accounted = source.depth.unwrap_or(0) + source.diverted + ordinary;
        Some((self.since.source.depth? + source.published).saturating_sub(accounted))
    }

    /// What the target has gained or passed on by its own counts. `None` if the counts cannot tell.
    fn found(&self, target: Side) -> Option<u64> {
        let passed = target.consumed + target.diverted + if self.is_final { 0 } else { target.limited };
        let is_opaque = target.is_opaque || (target.hides_limited && !self.is_final);
        Some((target.depth.filter(|_| !is_opaque)? + passed).saturating_sub(self.since.target.depth?))
    }

    /// A stream keeps its messages, so its copy has one period and must have all that the source still has.
    pub(super) fn tally_of_copy(&self, now: &Mark) -> Tally {
        let (whole, had) = (now.bridge.since(self.since.bridge), self.since.target.depth.unwrap_or(0));
        let (held, trimmed) =
            (now.target.depth.unwrap_or(0), growth(self.since.target.limited, now.target.limited));
        let forwarded =
            whole.map_or(held + trimmed, |flow| had + flow.forwarded.saturating_sub(flow.repeated));
        // Retention removes the oldest messages, and the copies precede those of the publishers that have moved.
        let stored = held.min(forwarded.saturating_sub(trimmed));
        let original = now.source.depth.filter(|_| !now.source.is_busy);
        let left = original.unwrap_or(0).max(stored + now.bridge.missed);
        let mut tally = Tally { left, forwarded, stored, ..Tally::default() };
        tally.doubt([(Doubt::Source, original.is_none()), (Doubt::Restart, whole.is_none() || had > 0)]);
        tally
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(source: u64, forwarded: u64, target: u64) -> Mark {
        let side = |depth| Side { depth: Some(depth), has_counts: true, ..Side::default() };
        Mark {
            source: side(source),
            bridge: Flow { started_at: Some(1), forwarded, ..Flow::default() },
            target: side(target),
        }
    }

    /// The result of a move of ten messages.
    fn result(now: Mark) -> (u64, Vec<Doubt>) {
        let tally = Record { since: mark(10, 0, 0), is_final: true, ..Record::default() }.tally(&now);
        (tally.missing(), tally.doubts.into_iter().collect())
    }

    #[test]
    fn a_loss_shows_even_if_one_party_hides_it() {
        assert_eq!(result(mark(0, 10, 10)), (0, vec![]));
        for now in [mark(0, 7, 10), mark(0, 10, 7), mark(3, 10, 7)] {
            assert_eq!(result(now), (3, vec![]), "{now:?}");
        }
    }

    #[test]
    fn after_a_restart_the_target_must_show_what_has_left() {
        let mut now = mark(0, 2, 9);
        now.bridge.started_at = Some(2);
        assert_eq!(result(now), (1, vec![Doubt::Restart]));
    }

    /// The record of the period that begins at `now`.
    fn next(record: &Record, now: Mark, is_final: bool) -> Record {
        Record { since: now, is_final, earlier: record.tally(&now), ..Record::default() }
    }

    #[test]
    fn a_copy_must_keep_what_its_source_keeps() {
        let record = Record { since: mark(600, 0, 0), ..Record::default() };
        // The length of the source, the length of the target, what the target has trimmed, and what is missing.
        for (source, target, trimmed, missing) in
            [(600, 125, 475, 475), (125, 125, 475, 0), (600, 600, 50, 50)]
        {
            let mut now = mark(source, 600, target);
            now.target.limited = trimmed;
            assert_eq!(record.tally_of_copy(&now).missing(), missing, "{now:?}");
        }
    }

    #[test]
    fn a_dead_letter_is_missing_if_a_later_queue_discards_it() {
        for (dead_lettered, lost_downstream, missing) in [(10, 7, 7), (10, 0, 0), (0, 7, 0), (2, 7, 2)] {
            let mut now = mark(0, 10, 10 - dead_lettered);
            now.target = Side { diverted: dead_lettered, dead_lettered, lost_downstream, ..now.target };
            assert_eq!(result(now), (missing, vec![]), "{now:?}");
        }
    }

    #[test]
    fn a_repeat_of_a_message_from_an_earlier_period_is_not_missing() {
        let first = Record { since: mark(10, 0, 0), is_final: true, ..Record::default() };
        // The source has crashed, and has lost three of five acknowledgements.
        let mut crashed = mark(8, 5, 5);
        crashed.bridge.failures = 1;
        let second = next(&next(&first, crashed, false), crashed, true);
        for (forwarded, target, missing) in [(13, 10, 0), (12, 9, 1), (13, 9, 1)] {
            let mut now = mark(0, forwarded, target);
            (now.bridge.failures, now.bridge.repeated) = (1, 3);
            let tally = second.tally(&now);
            assert_eq!((tally.left, tally.missing()), (10, missing), "{now:?}");
        }
    }

    #[test]
    fn a_limit_that_acts_after_a_move_leaves_its_messages_unchecked() {
        let first = Record { since: mark(10, 0, 0), is_final: true, ..Record::default() };
        let mut now = mark(0, 10, 0);
        now.target.limited = 10;
        for is_final in [false, true] {
            assert_eq!(next(&first, mark(0, 10, 10), is_final).tally(&now).doubts, [Doubt::Limits].into());
        }
    }

    #[test]
    fn a_target_that_does_not_count_its_discards_must_show_the_messages() {
        let mut now = mark(0, 10, 0);
        now.target.hides_limited = true;
        assert_eq!(result(now), (10, vec![]));
    }

    #[test]
    fn a_target_that_ends_with_its_counts_has_stored_nothing() {
        // Whether the target hides its discards, whether it is only down, the bridge's start, and what is missing.
        for (hides_limited, is_busy, start, missing) in
            [(true, false, 1, 10), (false, false, 2, 10), (false, false, 1, 0), (true, true, 2, 0)]
        {
            let mut now = mark(0, 10, 0);
            now.bridge.started_at = Some(start);
            now.target = Side { depth: None, hides_limited, is_busy, ..now.target };
            assert_eq!(result(now).0, missing, "{now:?}");
        }
    }

    #[test]
    fn only_consumers_explain_what_a_restarted_target_lacks() {
        for (consumed, missing) in [(0, 10), (1, 0)] {
            let mut since = mark(10, 0, 1);
            since.target = Side { published: 1 + consumed, consumed, ..since.target };
            let record = Record { since, is_final: true, ..Record::default() };
            assert_eq!(record.tally(&mark(0, 10, 1)).missing(), missing);
        }
    }

    #[test]
    fn messages_in_flight_at_the_start_of_a_period_are_not_missing() {
        let record = Record { since: mark(10, 0, 2), is_final: true, in_flight: 2, ..Record::default() };
        assert_eq!([10, 9].map(|target| record.tally(&mark(0, 10, target)).missing()), [0, 1]);
    }

    #[test]
    fn a_bridge_without_records_proves_nothing() {
        assert_eq!(Record::default().tally(&mark(0, 10, 10)).doubts, [Doubt::Source, Doubt::Target].into());
    }
}

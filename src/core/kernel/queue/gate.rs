//! Holds back deliveries while a queue is paused, or has reached its rate or its limit on messages in progress.
//!
//! The rate is a token bucket, stored as the time at which it is full again. Only the leader has it, so a queue that is
//! restarted or has a new leader assumes that the bucket is empty.

use crate::command::count_of;
use crate::delivery_limits::DeliveryLimits;
use crate::ids::Time;
use crate::queue::state::State;
use crate::queue::turn::Turn;

/// Decides whether the next message may go. Only a queue with a rate has a bucket.
#[derive(Debug, Default)]
pub(crate) struct Gate(Option<Box<Bucket>>);

/// The token bucket of a queue's delivery rate.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    full_at: Time,
    /// When a dispatch that has run out of tokens continues; `Time(0)` is never.
    continue_at: Time,
}

/// Which consumers may take the next message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Passage {
    Open,
    /// The queue is at `max-unacked`, which does not limit consumers without acknowledgements.
    WithoutAcknowledgement,
    /// The bucket has its next token at this time.
    Later(Time),
    Paused,
}

impl Passage {
    /// Whether a delivery may go that has to be acknowledged, or one that does not.
    pub(crate) fn admits(self, acknowledge: bool) -> bool {
        self == Passage::Open || (self == Passage::WithoutAcknowledgement && !acknowledge)
    }
}

/// The nanoseconds that the bucket takes to gain one token, and to fill up.
fn refill_times(limits: &DeliveryLimits) -> Option<(u64, u64)> {
    let rate = limits.rate?;
    Some((rate.interval(), rate.interval() * limits.effective_burst()?))
}

impl Gate {
    /// When a dispatch that has run out of tokens continues; `Time(0)` is never.
    pub(crate) fn deadline(&self) -> Time {
        self.0.as_ref().map_or(Time(0), |bucket| bucket.continue_at)
    }

    /// The next dispatch sets the deadline again if the rate still holds a message back.
    pub(crate) fn clear_deadline(&mut self) {
        self.0.iter_mut().for_each(|bucket| bucket.continue_at = Time(0));
    }

    fn bucket(&mut self) -> &mut Bucket {
        self.0.get_or_insert_default()
    }

    /// Schedules the dispatch for the next token. A timer fires at most once per millisecond, however high the rate is.
    pub(crate) fn continue_after(&mut self, passage: Passage, now: Time) {
        if let Passage::Later(next_token) = passage {
            self.bucket().continue_at = next_token.max(now.after_milliseconds(1));
        }
    }

    #[inline]
    pub(crate) fn passage<L, W>(&self, state: &State, turn: &Turn<'_, L, W>) -> Passage {
        let Some(limits) = state.delivery_limits() else { return Passage::Open };
        let bucket = self.0.as_ref().zip(refill_times(limits));
        let next_token =
            bucket.map_or(Time(0), |(it, (one, all))| Time(it.full_at.0.saturating_sub(all - one)));
        // Deliveries without acknowledgement are only settled at the end of the dispatch.
        let in_progress =
            || state.contents.unsettled.messages.saturating_sub(count_of(&turn.effects.scratch.accepted));
        if limits.is_paused {
            Passage::Paused
        } else if next_token > turn.now {
            Passage::Later(next_token)
        } else if limits.max_unacked.is_some_and(|most| in_progress() >= most) {
            Passage::WithoutAcknowledgement
        } else {
            Passage::Open
        }
    }

    /// Takes the token for a delivery.
    #[inline]
    pub(crate) fn take_token(&mut self, state: &State, now: Time) {
        if let Some((one, _)) = state.delivery_limits().and_then(refill_times) {
            let bucket = self.bucket();
            bucket.full_at = Time(bucket.full_at.max(now).0.saturating_add(one));
        }
    }

    /// Removes all tokens, because an earlier process or leader may have used them a moment ago.
    pub(crate) fn empty_bucket(&mut self, state: &State, now: Time) {
        if let Some((_, all)) = state.delivery_limits().and_then(refill_times) {
            self.bucket().full_at = Time(now.0.saturating_add(all));
        }
    }

    /// Keeps the number of tokens when the limits have changed from `earlier`. Otherwise a lower rate would release a
    /// burst, and a higher one would still wait as long as the earlier one required.
    pub(crate) fn fit_bucket(&mut self, state: &State, earlier: Option<DeliveryLimits>, now: Time) {
        let times =
            earlier.as_ref().and_then(refill_times).zip(state.delivery_limits().and_then(refill_times));
        let Some(bucket) = &mut self.0 else { return };
        bucket.full_at = times.map_or(Time(0), |((earlier_one, earlier_all), (one, all))| {
            let earned = earlier_all.saturating_sub(bucket.full_at.0.saturating_sub(now.0));
            let kept = u128::from(earned) * u128::from(one) / u128::from(earlier_one);
            Time(now.0.saturating_add(all.saturating_sub(u64::try_from(kept).unwrap_or(all))))
        });
    }
}

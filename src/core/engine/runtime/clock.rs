//! The clock. Time and randomness enter the engine only here; everything else takes them as arguments.

use fairlead_kernel::Time;
use fairlead_kernel::queue::Generation;
use sha2::{Digest, Sha256};
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How often a clock in use is compared with the wall clock, and the smallest step that it follows.
const STEP_PRECISION: Duration = Duration::from_millis(10);
/// The smallest step of the wall clock that is logged.
const LOGGED_STEP: Duration = Duration::from_secs(1);

fn wall_clock() -> Time {
    Time(0).after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// A clock that never goes backwards: the wall clock's time at the start, and the time since then. It follows
/// forward steps of the wall clock, because monotonic time stands still while a machine is suspended. In a cluster, it
/// follows the cluster's time instead.
#[derive(Debug)]
pub struct Clock {
    started: Instant,
    epoch_nanos: u64,
    /// The sum of the steps that the clock has followed, in nanoseconds.
    stepped: AtomicU64,
    /// The monotonic time of the next comparison with the wall clock. In a cluster, that never comes.
    compare_at: AtomicU64,
    /// The time of a simulated clock, in nanoseconds since the epoch.
    simulated: Option<Arc<AtomicU64>>,
    seed: AtomicU64,
}

/// Moves a simulated clock.
#[derive(Clone, Debug)]
pub struct ClockHand(Arc<AtomicU64>);

impl ClockHand {
    /// Create a hand that stands at `time`.
    #[must_use]
    pub fn at(time: Time) -> ClockHand {
        ClockHand(Arc::new(AtomicU64::new(time.0)))
    }

    /// The time at which the hand stands.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(self.0.load(Ordering::Relaxed))
    }

    /// Move the hand forward.
    pub fn advance(&self, milliseconds: u64) {
        self.0.store(self.now().after_milliseconds(milliseconds).0, Ordering::Relaxed);
    }
}

impl Clock {
    /// Create a clock with the machine's time, and with seeds that no other process has.
    #[must_use]
    pub fn from_machine() -> Clock {
        let nanos = wall_clock().0;
        // The standard library seeds its hash maps from the system's randomness, which serves here as well.
        let seed = RandomState::new().hash_one(nanos);
        Clock {
            started: Instant::now(),
            epoch_nanos: nanos,
            stepped: AtomicU64::new(0),
            compare_at: AtomicU64::new(0),
            simulated: None,
            seed: AtomicU64::new(seed),
        }
    }

    /// Create a clock that stands still until its hand is moved. It gives the same seeds for the same start,
    /// so that the same calls do the same again. Its owner has to call [`crate::Broker::run_due`], and must
    /// not use its instants.
    #[must_use]
    pub fn simulated(hand: &ClockHand, seed: u64) -> Clock {
        Clock {
            started: Instant::now(),
            epoch_nanos: hand.now().0,
            stepped: AtomicU64::new(0),
            compare_at: AtomicU64::new(0),
            simulated: Some(Arc::clone(&hand.0)),
            seed: AtomicU64::new(seed),
        }
    }

    /// The present time. Callers read it once a batch.
    #[must_use]
    pub fn now(&self) -> Time {
        match &self.simulated {
            Some(hand) => Time(hand.load(Ordering::Relaxed)),
            None => {
                let monotonic = self.monotonic();
                if monotonic.0 >= self.compare_at.load(Ordering::Relaxed) {
                    self.follow(wall_clock());
                }
                Time(monotonic.0.saturating_add(self.stepped.load(Ordering::Relaxed)))
            }
        }
    }

    fn monotonic(&self) -> Time {
        Time(self.epoch_nanos).after(self.started.elapsed())
    }

    /// The wall clock is read first, so that a thread that is preempted in between does not see a step.
    #[cold]
    fn follow(&self, wall: Time) {
        let monotonic = self.monotonic();
        let ahead = wall.0.saturating_sub(monotonic.0);
        if Duration::from_nanos(ahead.saturating_sub(self.stepped.load(Ordering::Relaxed))) >= STEP_PRECISION
        {
            self.stepped.fetch_max(ahead, Ordering::Relaxed);
        }
        self.compare_at.fetch_max(monotonic.after(STEP_PRECISION).0, Ordering::Relaxed);
    }

    /// Steps forward to the cluster's time, if that is known, and stops following the wall clock.
    pub(crate) fn follow_cluster(&self, time: Option<Time>) {
        self.compare_at.store(u64::MAX, Ordering::Relaxed);
        if let Some(time) = time.filter(|_| !self.is_simulated()) {
            self.follow(time);
        }
    }

    pub(crate) fn is_simulated(&self) -> bool {
        self.simulated.is_some()
    }

    /// How far the wall clock is ahead of monotonic time, in nanoseconds. `None` for a simulated clock, and if this
    /// thread was preempted between the readings.
    fn wall_offset(&self) -> Option<i64> {
        let (before, wall) = (self.monotonic(), wall_clock());
        let is_exact = !self.is_simulated() && self.monotonic().since(before) < STEP_PRECISION;
        is_exact.then(|| wall.0.wrapping_sub(before.0).cast_signed())
    }

    /// How far this clock is ahead of the wall clock, because that was set back.
    #[must_use]
    pub fn lead(&self) -> Duration {
        let stepped = self.stepped.load(Ordering::Relaxed);
        Duration::from_nanos(self.wall_offset().map_or(0, |offset| stepped.saturating_sub_signed(offset)))
    }

    /// The time at which the clock was created.
    #[must_use]
    pub fn started(&self) -> Time {
        Time(self.epoch_nanos)
    }

    /// The instant at which [`Clock::now`] will give `time`.
    #[must_use]
    pub fn instant(&self, time: Time) -> Instant {
        self.started + time.since(Time(self.epoch_nanos + self.stepped.load(Ordering::Relaxed)))
    }

    /// A number for hashing that is not given twice (`splitmix64` from a random start). It can be guessed
    /// from others, so it must not protect secrets.
    pub fn seed(&self) -> u64 {
        let state = self.seed.fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Other brokers see generations, so the digest keeps them from learning this broker's seeds.
    pub(crate) fn new_generation(&self) -> Generation {
        let word = || {
            let digest = Sha256::digest([self.seed(), self.started().0].map(u64::to_be_bytes).as_flattened());
            digest.iter().take(8).fold(0, |word, byte| word << 8 | u64::from(*byte))
        };
        Generation(word(), word())
    }
}

/// Logs the steps of the wall clock.
#[derive(Debug, Default)]
pub(crate) struct ClockSteps {
    offset: i64,
    check_at: Time,
}

impl ClockSteps {
    pub(crate) fn check(&mut self, clock: &Clock, now: Time) {
        let Some(offset) = (now >= self.check_at).then(|| clock.wall_offset()).flatten() else { return };
        self.check_at = now.after(LOGGED_STEP / 2);
        let before = std::mem::replace(&mut self.offset, offset);
        let step = Duration::from_nanos(offset.abs_diff(before));
        if step < LOGGED_STEP {
            return;
        }
        let (seconds, broker_ahead_seconds) =
            (step.as_secs_f64().round(), clock.lead().as_secs_f64().round());
        if clock.compare_at.load(Ordering::Relaxed) == u64::MAX {
            tracing::warn!(
                seconds,
                is_forward = offset > before,
                "the system clock was set; the broker follows only a forward step on which a majority of the nodes agree"
            );
        } else if offset > before {
            tracing::warn!(
                seconds,
                "the system clock was set forward; expiry times and delays may end early"
            );
        } else {
            tracing::warn!(
                seconds,
                broker_ahead_seconds,
                "the system clock was set back; the broker ignores that until it restarts"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_and_its_instant_are_inverse() {
        let clock = Clock::from_machine();
        let now = clock.now();
        assert_eq!(
            clock.instant(now) - clock.started,
            Time(now.0 - clock.stepped.load(Ordering::Relaxed)).since(clock.started())
        );
        assert!(clock.now() >= now);
        assert_ne!(clock.seed(), clock.seed());
    }

    #[test]
    fn the_clock_follows_only_forward_steps() {
        let clock = Clock::from_machine();
        let later = clock.now().after_milliseconds(3_600_000);
        clock.follow(later);
        clock.follow(clock.started());
        assert!(clock.now() >= later);
        assert!(clock.instant(later) <= Instant::now());
        // A reading is discarded if the thread is preempted.
        let lead = (0..1000).map(|_| clock.lead()).max().unwrap();
        assert_eq!(lead.as_secs_f64().round(), 3600.0);
    }

    #[test]
    fn a_simulated_clock_moves_with_its_hand_and_repeats_its_seeds() {
        let hand = ClockHand::at(Time(5));
        let clocks = [Clock::simulated(&hand, 1), Clock::simulated(&hand, 1)];
        assert_eq!(clocks[0].now(), Time(5));
        hand.advance(2);
        assert_eq!((clocks[0].now(), clocks[1].now()), (Time(2_000_005), Time(2_000_005)));
        assert_eq!(clocks[0].seed(), clocks[1].seed());
    }
}

//! Schedules the next periodic check of a resource that is up to date.

use crate::error::RESYNC_INTERVAL;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time until the next check. All objects are checked at the same time, so that one list of the broker's
/// objects serves them all.
pub fn next() -> Duration {
    next_after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn next_after(now: Duration) -> Duration {
    let period = RESYNC_INTERVAL.as_millis();
    let into = now.as_millis() % period;
    // This always fits, because it is less than the interval.
    Duration::from_millis(u64::try_from(period - into).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_coincide_whenever_they_were_requested() {
        let next =
            |millis| millis + u64::try_from(next_after(Duration::from_millis(millis)).as_millis()).unwrap();
        assert_eq!([next(1), next(19_999), next(20_000)], [20_000, 20_000, 40_000]);
    }
}

//! A rate limit for log lines that any network peer can trigger. Lines above the limit are counted instead of
//! written.

use fairlead_kernel::Time;
use parking_lot::Mutex;

/// Most lines in a second.
const LINES: u32 = 20;
/// Nanoseconds in a second.
const SECOND: u64 = 1_000_000_000;

/// Limits log lines of one kind.
#[derive(Debug, Default)]
pub struct LogLimit {
    /// Rank: leaf.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    second: u64,
    written: u32,
    withheld: u64,
}

impl LogLimit {
    /// Ask to write a line at `now`. `Some` means yes, with the number of lines withheld before it, if there
    /// are any.
    #[must_use]
    pub fn pass(&self, now: Time) -> Option<Option<u64>> {
        let mut state = self.state.lock();
        let second = now.0 / SECOND;
        if state.second != second {
            (state.second, state.written) = (second, 0);
        }
        if state.written == LINES {
            state.withheld += 1;
            return None;
        }
        state.written += 1;
        let withheld = std::mem::take(&mut state.withheld);
        Some((withheld > 0).then_some(withheld))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_above_the_limit_are_counted_and_reported_later() {
        let limit = LogLimit::default();
        for _ in 0..LINES {
            assert_eq!(limit.pass(Time(7)), Some(None));
        }
        assert_eq!((limit.pass(Time(8)), limit.pass(Time(SECOND - 1))), (None, None));
        assert_eq!(limit.pass(Time(SECOND)), Some(Some(2)));
        assert_eq!(limit.pass(Time(SECOND)), Some(None));
    }
}

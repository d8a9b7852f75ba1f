//! Reserves file descriptors for the journal.
//!
//! Sockets and journal files count towards the same limit. If the journal cannot open its next segment, the broker cannot
//! confirm any message, so clients are not allowed to use the last descriptors.

use rustix::process::{Resource, getrlimit};
use std::os::fd::AsRawFd;

/// HTTP clients leave this many files to the journal.
pub const FOR_THE_JOURNAL: u64 = 64;
/// AMQP clients leave this many files to the journal and to health probes.
pub const FOR_PROBES: u64 = 128;

/// Whether `kept` more files can be opened beside this socket. Where the limit is low, half of it is enough.
#[must_use]
pub fn are_left(socket: &impl AsRawFd, kept: u64) -> bool {
    let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    // The system always hands out the lowest free number, so all numbers below this one are taken.
    let number = u64::try_from(socket.as_raw_fd()).unwrap_or(0);
    number < most - kept.min(most / 2)
}

/// The number of open files, if the system tells it, and the limit.
pub(crate) fn count() -> (Option<usize>, Option<u64>) {
    let open = std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    (open, getrlimit(Resource::Nofile).current)
}

#[cfg(test)]
mod tests {
    use super::are_left;

    #[test]
    fn files_are_left_at_a_low_reserve_and_not_at_a_high_one() {
        let most = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
        assert!(are_left(&3, most));
        if let Ok(last) = i32::try_from(most - 1) {
            assert!(!are_left(&last, 1) && are_left(&(last - 1), 1));
        }
    }
}

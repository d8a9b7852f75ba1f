//! Limits password guessing. After a few wrong passwords at once, a user name may be tried only once a second
//! from the same address.

use fairlead_kernel::Time;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;

/// This many wrong passwords may follow each other without a pause.
const FREE_ATTEMPTS: u32 = 5;
/// One failed login is forgotten after this time.
const FORGET_AFTER: Duration = Duration::from_secs(1);
/// At most this many pairs of name and address are remembered.
const MAX_REMEMBERED: usize = 10_000;

/// The hash of a user name, and the network of the client.
type NameAndNetwork = (u64, IpAddr);

/// The failed logins of the last seconds: for each name and address, when all of them are forgotten.
#[derive(Debug, Default)]
pub struct FailedLogins(HashMap<NameAndNetwork, Time>);

impl FailedLogins {
    /// How long it is until another password may be tried.
    #[must_use]
    pub fn delay(&self, user: impl Hash, from: IpAddr, now: Time) -> Duration {
        let free_until = now.after(FORGET_AFTER * (FREE_ATTEMPTS - 1));
        self.0.get(&key(user, from)).map_or(Duration::ZERO, |forgotten_at| forgotten_at.since(free_until))
    }

    /// Records a wrong password.
    pub fn record_failure(&mut self, user: impl Hash, from: IpAddr, now: Time) {
        if self.0.len() >= MAX_REMEMBERED {
            self.forget_half();
        }
        let forgotten_at = self.0.entry(key(user, from)).or_insert(now);
        *forgotten_at = now.max(*forgotten_at).after(FORGET_AFTER);
    }

    /// Forgets the pairs with the fewest failures. To refuse new pairs instead would let one client lock out all
    /// others.
    fn forget_half(&mut self) {
        let mut times: Vec<Time> = self.0.values().copied().collect();
        let (_, median, _) = times.select_nth_unstable(self.0.len() / 2);
        self.0.retain(|_, forgotten_at| forgotten_at > median);
    }
}

fn key(user: impl Hash, from: IpAddr) -> NameAndNetwork {
    let mut hasher = DefaultHasher::new();
    user.hash(&mut hasher);
    (hasher.finish(), network(from))
}

/// The network that counts as one client. With IPv6, whoever has one address usually has a whole network of
/// 64 bits.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of `tries` are let through.
    fn tried(failed_logins: &mut FailedLogins, (user, from): (u64, &str), tries: usize, now: Time) -> usize {
        let from = from.parse().unwrap();
        let mut try_one = || {
            let may = failed_logins.delay(user, from, now).is_zero();
            if may {
                failed_logins.record_failure(user, from, now);
            }
            may
        };
        (0..tries).filter(|_| try_one()).count()
    }

    #[test]
    fn a_few_attempts_are_allowed_at_once_and_then_one_per_second() {
        let (mut failed_logins, now) = (FailedLogins::default(), Time(0));
        assert_eq!(tried(&mut failed_logins, (1, "10.0.0.1"), 100, now), 5);
        assert_eq!(tried(&mut failed_logins, (1, "10.0.0.1"), 100, now.after(Duration::from_millis(999))), 0);
        assert_eq!(tried(&mut failed_logins, (1, "10.0.0.1"), 100, now.after(Duration::from_secs(1))), 1);
        assert_eq!(tried(&mut failed_logins, (1, "10.0.0.1"), 100, now.after(Duration::from_secs(60))), 5);
    }

    #[test]
    fn only_the_same_user_and_network_are_slowed_down() {
        let (mut failed_logins, now) = (FailedLogins::default(), Time(0));
        assert_eq!(tried(&mut failed_logins, (1, "2001:db8::1"), 9, now), 5);
        assert_eq!(tried(&mut failed_logins, (1, "2001:db8::2"), 9, now), 0);
        assert_eq!(tried(&mut failed_logins, (2, "2001:db8::1"), 9, now), 5);
        assert_eq!(tried(&mut failed_logins, (1, "2001:db8:0:1::1"), 9, now), 5);
    }

    #[test]
    fn many_names_lock_nobody_out_and_do_not_free_who_guesses() {
        let (mut failed_logins, now) = (FailedLogins::default(), Time(0));
        assert_eq!(tried(&mut failed_logins, (u64::MAX, "10.0.0.1"), 9, now), 5);
        for user in 0..3 * MAX_REMEMBERED as u64 {
            assert_eq!(tried(&mut failed_logins, (user, "10.0.0.1"), 1, now), 1);
            assert!(failed_logins.0.len() <= MAX_REMEMBERED);
        }
        assert_eq!(tried(&mut failed_logins, (u64::MAX, "10.0.0.1"), 1, now), 0);
    }
}

//! The cluster's time: that of the system clocks on which a majority of the members agree.
//!
//! A broker's clock runs by itself, and steps forward only to this time. One wrong system clock therefore changes no
//! expiry and no delay. A broker's clock cannot go back, so a node that has started ahead of the cluster's time stays
//! ahead until it restarts, and tells the others.

use std::collections::BTreeMap;
use std::time::Duration;

use fairlead_consensus::codec;

use crate::NodeId;
use crate::state::{Shared, State};

/// Two clocks agree if they differ by at most this much. It exceeds the delay of any heartbeat that still renews a lease.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(3);
/// The cluster format from which heartbeats come with a [`Reading`].
pub const READINGS_FROM: u32 = 17;

/// How long a reading counts. The clock of a silent node may have been corrected.
const VALID_FOR: Duration = Duration::from_secs(3);

/// Milliseconds by which a clock is ahead of this node's monotonic time.
type Offset = i64;

/// What a node says about its clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// Its system clock, in milliseconds since 1970.
    pub system: u64,
    /// Its broker's clock, likewise.
    pub broker: u64,
    /// The milliseconds by which its broker's clock is ahead of the cluster's time.
    pub lead: u64,
    /// Whether its process has known the cluster's time. Its broker's clock carries that on while no majority agrees.
    pub knows_time: bool,
}

codec!(struct Reading { system, broker, lead, knows_time });

/// A [`Reading`], as of the time when this node got it.
#[derive(Clone, Copy, Default)]
struct Known {
    system: Offset,
    broker: Offset,
    lead: Duration,
    knows_time: bool,
    since: Duration,
}

/// The recent clocks of the members.
#[derive(Default)]
pub struct Clocks {
    members: BTreeMap<NodeId, Known>,
    /// `None` if no majority agrees.
    agreed: Option<Offset>,
}

/// The clocks of the members that this node hears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockReport {
    /// Whether a majority agrees on the time. Otherwise, this node's system clock stands in for the cluster's time.
    pub is_agreed: bool,
    /// The members by name, including this node.
    pub nodes: BTreeMap<String, NodeClock>,
}

/// How a node's clocks differ from the cluster's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeClock {
    /// The milliseconds by which its system clock is ahead. A negative number means that it is behind.
    pub system_error: i64,
    /// How far its broker's clock is ahead.
    pub lead: Duration,
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

fn time_at(offset: Offset, now: Duration) -> Duration {
    Duration::from_millis(offset.saturating_add(millis(now)).max(0).cast_unsigned())
}

/// The clock that a majority of `members` agrees with: this node's own if possible, or else the median.
fn agree(own: Offset, mut known: Vec<Offset>, members: usize) -> Option<Offset> {
    known.sort_unstable();
    let has_majority = |clock: &Offset| {
        let near = known.iter().filter(|it| Duration::from_millis(it.abs_diff(*clock)) <= CLOCK_TOLERANCE);
        2 * near.count() > members
    };
    [own].into_iter().chain(known.get(known.len() / 2).copied()).find(has_majority)
}

impl Known {
    /// A reading that was delayed makes its clock seem behind, so a delay never lets a broker step too far.
    fn new(Reading { system, broker, lead, knows_time }: Reading, now: Duration) -> Known {
        let offset = |time| millis(Duration::from_millis(time)) - millis(now) - 1;
        Known {
            system: offset(system),
            broker: offset(broker),
            lead: Duration::from_millis(lead),
            knows_time,
            since: now,
        }
    }
}

impl Clocks {
    pub fn note(&mut self, node: NodeId, reading: Reading, now: Duration) {
        self.members.insert(node, Known::new(reading, now));
    }

    fn of(&self, node: NodeId) -> Known {
        self.members.get(&node).copied().unwrap_or_default()
    }

    pub fn is_ahead(&self, node: NodeId) -> bool {
        self.of(node).lead > CLOCK_TOLERANCE
    }
}

pub fn own_reading(shared: &Shared) -> Reading {
    let Known { lead, knows_time, .. } = shared.lock().clocks.of(shared.id);
    let system = shared.runtime.wall_clock();
    let [system, broker, lead] =
        [system, shared.application.time().unwrap_or(system), lead].map(|time| time.as_millis() as u64);
    Reading { system, broker, lead, knows_time }
}

/// Finds the cluster's time, and lets the broker's clock follow it.
pub fn compare(shared: &Shared) {
    // This is read before the monotonic time, so that a pause in between cannot make it seem ahead.
    let reading = own_reading(shared);
    let mut guard = shared.lock();
    let State { clocks, roster, now, own_log, .. } = &mut *guard;
    clocks.members.retain(|node, it| roster.members.contains_key(node) && *now < it.since + VALID_FOR);
    let own = Known::new(reading, *now);
    clocks.members.insert(shared.id, own);
    clocks.agreed =
        agree(own.system, clocks.members.values().map(|it| it.system).collect(), roster.members.len());
    let carrier = [own].into_iter().chain(clocks.members.values().copied()).find(|it| it.knows_time);
    let time = clocks.agreed.or(carrier.map(|it| it.broker.saturating_sub(millis(it.lead))));
    // If all have just started, the earliest clock counts, because the others could expire the stored messages.
    let right = time.or(clocks.members.values().map(|it| it.broker).min()).unwrap_or(own.broker);
    let lead = Duration::from_millis(own.broker.saturating_sub(right).max(0).cast_unsigned());
    clocks
        .members
        .insert(shared.id, Known { lead, knows_time: own.knows_time || clocks.agreed.is_some(), ..own });
    // A node that has not served yet may have started before its system clock was set.
    let time = time.or((!own_log.has_served).then_some(own.system)).map(|it| time_at(it, *now));
    drop(guard);
    shared.application.follow_time(time);
}

/// The time that a handshake compares. After a majority was wrong, all brokers are ahead of the cluster's time, and must
/// still accept a node that has restarted.
pub fn for_handshake(state: &State) -> Duration {
    let agreed = state.clocks.agreed.filter(|_| state.own_log.has_served);
    time_at(agreed.unwrap_or(state.clocks.of(state.id).broker), state.now)
}

pub fn report(state: &State) -> ClockReport {
    let Clocks { members, agreed } = &state.clocks;
    let time = agreed.unwrap_or(state.clocks.of(state.id).system);
    let nodes = members.iter().filter(|(node, _)| state.hears(**node)).filter_map(|(node, it)| {
        let clock = NodeClock { system_error: it.system.saturating_sub(time), lead: it.lead };
        Some((state.roster.members.get(node)?.contact.name.clone(), clock))
    });
    ClockReport { is_agreed: agreed.is_some(), nodes: nodes.collect() }
}

#[cfg(test)]
mod tests {
    use super::agree;

    #[test]
    fn only_a_majority_of_all_members_sets_the_time() {
        const DAY: i64 = 86_400_000;
        assert_eq!(agree(DAY, vec![DAY], 1), Some(DAY));
        assert_eq!(agree(3000, vec![0, DAY, 3000], 3), Some(3000));
        assert_eq!(agree(DAY, vec![0, 5, DAY], 3), Some(5));
        assert_eq!(agree(-DAY, vec![0, 5, -DAY], 3), Some(0));
        assert_eq!(agree(0, vec![0, 3001], 2), None);
        assert_eq!(agree(0, vec![-DAY, 0, DAY], 3), None);
        assert_eq!(agree(DAY, vec![0, DAY, DAY], 5), None);
    }
}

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

/// Milliseconds by which a clock is ahead of this node's monotonic time. It stays valid while its node is silent.
type Offset = i64;

/// What a node says about its clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// Its system clock, in milliseconds since 1970.
    pub system: u64,
    /// The milliseconds by which its broker's clock is ahead of the cluster's time.
    pub lead: u64,
}

codec!(struct Reading { system, lead });

/// The last known clocks of all members.
#[derive(Default)]
pub struct Clocks {
    /// Each system clock, and the lead of its broker.
    members: BTreeMap<NodeId, (Offset, Duration)>,
    /// `None` if no majority agrees.
    agreed: Option<Offset>,
    broker: Offset,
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

impl Clocks {
    /// A reading that was delayed makes its clock seem behind, so a delay never lets a broker step too far.
    pub fn note(&mut self, node: NodeId, Reading { system, lead }: Reading, now: Duration) {
        let offset = millis(Duration::from_millis(system)) - millis(now) - 1;
        self.members.insert(node, (offset, Duration::from_millis(lead)));
    }

    fn lead(&self, node: NodeId) -> Duration {
        self.members.get(&node).map_or(Duration::ZERO, |(_, lead)| *lead)
    }

    pub fn is_ahead(&self, node: NodeId) -> bool {
        self.lead(node) > CLOCK_TOLERANCE
    }
}

pub fn own_reading(shared: &Shared) -> Reading {
    let lead = shared.lock().clocks.lead(shared.id).as_millis() as u64;
    Reading { system: shared.runtime.wall_clock().as_millis() as u64, lead }
}

/// Finds the cluster's time, and lets the broker's clock follow it.
pub fn compare(shared: &Shared) {
    // These are read before the monotonic time, so that a pause in between cannot make them seem ahead.
    let system = shared.runtime.wall_clock();
    let broker = shared.application.time().unwrap_or(system);
    let mut guard = shared.lock();
    let State { clocks, roster, now, own_log, .. } = &mut *guard;
    clocks.members.retain(|node, _| *node != shared.id && roster.members.contains_key(node));
    let own = millis(system) - millis(*now) - 1;
    let known = clocks.members.values().map(|(offset, _)| *offset).chain([own]).collect();
    clocks.agreed = agree(own, known, roster.members.len());
    clocks.broker = millis(broker) - millis(*now) - 1;
    let lead = clocks.agreed.map_or(0, |agreed| clocks.broker.saturating_sub(agreed).max(0));
    clocks.members.insert(shared.id, (own, Duration::from_millis(lead.cast_unsigned())));
    // A node that has not served yet may have started before its system clock was set.
    let time = clocks.agreed.or((!own_log.has_served).then_some(own)).map(|offset| time_at(offset, *now));
    drop(guard);
    shared.application.follow_time(time);
}

/// The time that a handshake compares. After a majority was wrong, all brokers are ahead of the cluster's time, and must
/// still accept a node that has restarted.
pub fn for_handshake(state: &State) -> Duration {
    let Clocks { agreed, broker, .. } = state.clocks;
    time_at(agreed.filter(|_| state.own_log.has_served).unwrap_or(broker), state.now)
}

pub fn report(state: &State) -> ClockReport {
    let Clocks { members, agreed, .. } = &state.clocks;
    let time = agreed.or(members.get(&state.id).map(|(own, _)| *own)).unwrap_or(0);
    let nodes = members.iter().filter(|(node, _)| state.sees(**node)).filter_map(|(node, (offset, lead))| {
        let clock = NodeClock { system_error: offset.saturating_sub(time), lead: *lead };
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

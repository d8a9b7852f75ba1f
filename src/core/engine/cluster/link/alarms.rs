//! Resource alarms across nodes.
//!
//! Each node reports its alarm to the others. They stop reading the connections that publish to that node, and notify
//! their clients, just as the node does with its own publishers. A disk that hangs is only reported. Dead letters
//! ignore alarms. A node whose disk is full grants credit for those that it still has room for.

use super::nodes::Nodes;
use super::peer::Peer;
use crate::cluster::wire::{Alarm, DiskCredit, Record};
use crate::model::Place;
use crate::queue::Effect;
use crate::runtime::outbox::Outbox;
use crate::runtime::{LOW_ON_DISK, LOW_ON_MEMORY, NodeAlarm};
use crate::services::Services;
use crate::session::Connection;
use fairlead_journal::{Purpose, Space};
use fairlead_kernel::ConnectionId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The alarms at both ends of a link.
#[derive(Debug, Default)]
pub(crate) struct LinkAlarms {
    /// The node that blocks publishes to the link's place, and why.
    received: Option<(Arc<str>, Alarm)>,
    /// This node's alarm as the peer knows it.
    sent: Option<Alarm>,
    is_peer_stalled: bool,
    /// Whether the peer was told that this node's disk hangs.
    has_sent_stall: bool,
    /// What is left of the peer's last grant, while its disk is full.
    disk_credit: Option<DiskCredit>,
    /// Whether the peer was told that this node's disk is full.
    has_sent_full: bool,
    /// The connections that `received` has blocked.
    blocked: BTreeMap<ConnectionId, Arc<Outbox>>,
}

impl Peer {
    /// The name of the node whose alarm blocks publishes to this place, and the alarm.
    pub(crate) fn alarm(&self) -> Option<(Arc<str>, Alarm)> {
        self.alarms.lock().received.clone()
    }

    /// The bytes that such letters may take of the other node's disk. It sets no limit until it is full.
    pub(crate) fn disk_room(&self, effect: Effect) -> u64 {
        self.alarms.lock().disk_credit.map_or(u64::MAX, |credit| match effect {
            Effect::Multiplies => 0,
            Effect::Moves => credit.moves,
            Effect::Drains => credit.drains,
        })
    }

    pub(crate) fn spend_disk_credit(&self, bytes: u64) {
        if let Some(DiskCredit { moves, drains }) = &mut self.alarms.lock().disk_credit {
            (*moves, *drains) = (moves.saturating_sub(bytes), drains.saturating_sub(bytes));
        }
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        self.alarms.lock().disk_credit = is_full.then(DiskCredit::default);
    }

    pub(crate) fn set_disk_credit(&self, credit: DiskCredit) {
        self.alarms.lock().disk_credit = Some(credit);
    }

    pub(crate) fn set_alarm(&self, alarm: Option<(Arc<str>, Alarm)>) {
        let mut alarms = self.alarms.lock();
        if alarms.received != alarm {
            alarms.received = alarm;
            // If there is still an alarm, these connections are blocked again when they check for capacity.
            std::mem::take(&mut alarms.blocked).values().for_each(|outbox| outbox.set_remote_alarm(None));
            drop(alarms);
            self.make_room(0);
        }
    }

    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        self.alarms.lock().is_peer_stalled = is_stalled;
    }

    /// Has a publisher's client notified if an alarm is what blocks it.
    pub(crate) fn report_alarm_to(&self, connection: ConnectionId, outbox: &Arc<Outbox>) {
        let mut alarms = self.alarms.lock();
        let Some((node, alarm)) = alarms.received.as_ref().filter(|_| outbox.remote_alarm().is_none()) else {
            return;
        };
        let shortage = match alarm {
            Alarm::Memory => LOW_ON_MEMORY,
            Alarm::Disk => LOW_ON_DISK,
        };
        outbox.set_remote_alarm(Some(format!("node '{node}' is {shortage}").into()));
        alarms.blocked.insert(connection, Arc::clone(outbox));
    }

    pub(crate) fn stop_reporting_alarm_to(&self, connection: ConnectionId) {
        self.alarms.lock().blocked.remove(&connection);
    }
}

/// Sends this node's alarm to the nodes that do not know it, and publishes theirs for the HTTP API.
pub(crate) fn exchange(nodes: &Nodes, services: &Services) {
    let pressure = services.runtime().pressure();
    let is_stalled = services.store().is_some_and(|store| store.is_stalled());
    let is_full = pressure.disk() == Space::Full;
    let credit = services.store().filter(|_| is_full && services.runtime().has_format_17()).map(|store| {
        DiskCredit { moves: store.room_for(Purpose::Move), drains: store.room_for(Purpose::Drain) }
    });
    let own = match (pressure.disk(), pressure.memory()) {
        (Space::Low | Space::Full, _) => Some(Alarm::Disk),
        (Space::Enough, is_low) => is_low.then_some(Alarm::Memory),
    };
    for peer in nodes.node_peers() {
        if std::mem::replace(&mut peer.alarms.lock().sent, own) != own {
            peer.send(Record::Alarm(own));
        }
        if std::mem::replace(&mut peer.alarms.lock().has_sent_stall, is_stalled) != is_stalled {
            peer.send(Record::DiskStalled(is_stalled));
        }
        if std::mem::replace(&mut peer.alarms.lock().has_sent_full, is_full) != is_full {
            peer.send(Record::DiskFull(is_full));
        }
        if let Some(credit) = credit {
            peer.send(Record::DiskCredit(credit));
        }
    }
    let others = nodes.node_peers().filter_map(|peer| {
        let Place::Node(node) = peer.place else { return None };
        let (alarm, is_stalled) = (peer.alarm().map(|(_, alarm)| alarm), peer.alarms.lock().is_peer_stalled);
        let (memory, disk) = (alarm == Some(Alarm::Memory), alarm == Some(Alarm::Disk));
        let node = nodes.names.get(&node).filter(|_| alarm.is_some() || is_stalled)?;
        Some(NodeAlarm { node: Arc::clone(node), memory, disk, is_stalled })
    });
    pressure.set_node_alarms(others.collect());
}

impl Connection {
    /// Why the connection is not read, if it has published to another node that has an alarm.
    #[inline]
    #[must_use]
    pub fn remote_alarm(&self) -> Option<Arc<str>> {
        self.caller().outbox().remote_alarm()
    }
}

//! The messages of control connections.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::NodeId;
use crate::clocks::Reading;
use crate::founding::Charter;
use crate::lease::Grant;
use fairlead_consensus::codec;

pub enum Message {
    Alive,
    Heartbeat(Heartbeat),
    Request(u64, Request),
    Reply(u64, Reply),
    /// Sent before each heartbeat.
    Report(Report),
    /// The durable position of the sender's engine journal. Sent before each heartbeat.
    Position(u64),
    /// Sent before each heartbeat, from cluster format 17 on.
    Clock(Reading),
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The last index that is committed and on the sender's disk.
    pub durable: u64,
    /// The members that the sender has not heard lately, or cannot connect to.
    pub unheard: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Default)]
pub struct Heartbeat {
    /// In microseconds of the sender's clock.
    pub sent: u64,
    pub applied: u64,
    pub cleared: u64,
    pub known: u64,
    pub grant: Option<Grant>,
    pub term: u64,
    pub first_term: u64,
    /// Its term and its index.
    pub last_entry: (u64, u64),
    pub leaderless: bool,
}

pub enum Request {
    /// The sender has no cluster, and these peers.
    Introduce(BTreeSet<String>),
    Raft(Bytes),
    Propose(Bytes),
    Goodbye,
    /// A request to a replica of a queue group, which is answered with `Reply::Raft`.
    Group(Bytes),
    /// The sender stops, because a leader lacks entries that it has committed.
    HasNewerData,
}

pub enum Reply {
    Failed,
    Done,
    Raft(Bytes),
    Applied(u64),
    Welcome(Charter),
    /// The sender would found a cluster, without these nodes.
    NoCluster {
        without: BTreeSet<String>,
    },
    NotYet(String),
    Refused(String),
}

codec!(enum Message {
    0 => Alive,
    1 => Heartbeat(heartbeat),
    2 => Request(id, request),
    3 => Reply(id, reply),
    4 => Report(report),
    5 => Position(position),
    6 => Clock(reading),
});
codec!(struct Report { durable, unheard });
codec!(struct Heartbeat { sent, applied, cleared, known, grant, term, first_term, last_entry, leaderless });
codec!(enum Request {
    0 => Introduce(names),
    1 => Raft(request),
    2 => Propose(entry),
    3 => Goodbye,
    4 => Group(request),
    5 => HasNewerData,
});
codec!(enum Reply {
    0 => Failed,
    1 => Done,
    2 => Raft(answer),
    3 => Applied(index),
    4 => Welcome(charter),
    5 => NoCluster { without },
    6 => NotYet(reason),
    7 => Refused(reason),
});

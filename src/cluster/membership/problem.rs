//! Why a node cannot be reached, in words for people and as a code for programs.

use serde::{Deserialize, Serialize};

use crate::net::Failure;
use crate::net::handshake::{OTHER_SECRET, other_disk, same_name};
use crate::rollback::old_copy;

/// The kind of a problem with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemCode {
    /// Its name does not resolve, it does not respond, or the connection broke.
    Unreachable,
    /// Its machine refuses connections to the cluster port.
    NotRunning,
    /// This node is connected to it, but it has not connected to this node.
    OneWay,
    /// It is running, and has not joined or bootstrapped the cluster yet.
    NotJoined,
    /// It runs on an empty or different data directory.
    DiskLost,
    /// It reports that this node runs on an empty or different data directory.
    OwnDiskLost,
    /// It runs on an old copy of its data directory.
    OldCopy,
    /// It has committed data that the rest of the cluster lacks.
    NewerData,
    /// The two nodes have no secret in common.
    DifferentSecret,
    /// Two running nodes have the same name.
    DuplicateName,
    /// One of the nodes rejects the other for another reason.
    Rejected,
    /// It is this node, and its disk has no space for the Raft log.
    DiskFull,
}

#[derive(Clone, Debug)]
pub struct Problem {
    pub code: ProblemCode,
    pub text: String,
}

impl Problem {
    /// The problem between this node and a peer. Refusals travel as text only, so they are recognised by
    /// their wording.
    pub fn new(failure: &Failure, own: &str, peer: &str) -> Problem {
        let text = failure.to_string();
        let code = match failure {
            _ if text == other_disk(peer) => ProblemCode::DiskLost,
            _ if text == other_disk(own) => ProblemCode::OwnDiskLost,
            _ if text == old_copy(peer) => ProblemCode::OldCopy,
            _ if text == same_name(peer) || text == same_name(own) => ProblemCode::DuplicateName,
            _ if text == OTHER_SECRET => ProblemCode::DifferentSecret,
            Failure::Gone(_) if text == crate::DialError::Refused.to_string() => ProblemCode::NotRunning,
            Failure::Gone(_) | Failure::Rejected(_) => ProblemCode::Rejected,
            Failure::NotYet(_) => ProblemCode::NotJoined,
            Failure::Silent | Failure::Broken(_) => ProblemCode::Unreachable,
        };
        Problem { code, text }
    }

    pub fn disk_full() -> Problem {
        Problem { code: ProblemCode::DiskFull, text: "its disk has no space for the Raft log".to_owned() }
    }

    pub fn newer_data() -> Problem {
        let text = "it has committed data that the other nodes lack; keep its data directory".to_owned();
        Problem { code: ProblemCode::NewerData, text }
    }

    pub fn lost_packets() -> Problem {
        let text =
            "it connects, but its large packets do not arrive; check the MTU of the network".to_owned();
        Problem { code: ProblemCode::Unreachable, text }
    }

    pub fn no_new_connection(failure: &Failure) -> Problem {
        let text =
            format!("its heartbeats arrive, but this node cannot open another connection to it: {failure}");
        Problem { code: ProblemCode::Unreachable, text }
    }

    pub fn deaf() -> Problem {
        let text = "its heartbeats arrive, but it does not reach this node; see its own status".to_owned();
        Problem { code: ProblemCode::OneWay, text }
    }

    pub fn old_copy(name: &str) -> Problem {
        Problem { code: ProblemCode::OldCopy, text: old_copy(name) }
    }

    pub fn one_way(own_address: &str) -> Problem {
        let text = format!("it accepts connections, but has not connected to this node at {own_address}");
        Problem { code: ProblemCode::OneWay, text }
    }
}

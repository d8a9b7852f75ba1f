//! The steps of a plan.

use super::{Batch, Order, Protocol, Revocation, Settling, Start};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    Kill,
    PowerCut,
    /// All nodes lose their power.
    Outage,
    /// The other two nodes are dead for 20 s.
    LostMajority,
    /// The process is told to stop.
    Restart,
    /// After so many syncs, one fails.
    FailingSync(u64),
    /// The power fails after so many writes and syncs.
    LatePowerCut(u64),
    HungDisk,
    /// The process stands still for this time.
    Pause(u64),
    /// An operator drains the node.
    Drain,
    /// An operator asks the node to spread the leaders.
    Rebalance,
    Partition,
    /// The link to the next node loses all packets for this time.
    CutLink(u64),
    /// The link to the next node loses all packets, and half a second later the process dies.
    FailingMachine,
    /// Some connections between nodes break, and can be established again at once.
    BrokenLinks,
    /// The links to the other nodes lose large packets.
    WrongMtu,
    /// The wall clock jumps ahead by this time.
    ClockAhead(u64),
}

impl Fault {
    /// Whether it is over when its step is.
    pub fn ends_by_itself(self) -> bool {
        use Fault::*;
        matches!(self, Pause(_) | CutLink(_) | Outage | LostMajority | BrokenLinks | Rebalance)
    }
}

/// New connections that subscribe to all topics, for which the broker creates queues, and ignore the messages.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listeners {
    pub node: usize,
    pub protocol: Protocol,
    pub connections: u64,
    /// Those of each connection.
    pub subscriptions: u64,
    /// Whether those of AMQP 0-10 and STOMP have a selector.
    pub is_selective: bool,
    /// Whether the connections then stop reading.
    pub stalls: bool,
}

/// What a client tries to do to a queue, with the means of its protocol. MQTT can only take a session over.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Harm {
    Delete,
    Empty,
    Unbind,
}

/// What a client of the HTTP API leaves undone.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Neglect {
    /// It sends nothing.
    Request,
    /// It sends half of a large message.
    Body,
    /// It browses this queue, and does not read the response.
    Response(usize),
}

/// Clients and queues are named by their positions in the plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Step {
    Publish {
        client: usize,
        batch: Batch,
    },
    /// The user of the client publishes over HTTP.
    Post {
        client: usize,
        batch: Batch,
    },
    /// The next step begins so long after the previous one. Other steps wait until the clients make no progress.
    After(u64),
    /// Limits the bytes of the messages in the virtual host.
    Limit {
        is_stored: bool,
        bytes: u64,
    },
    Commit {
        client: usize,
    },
    /// The client prepares its distributed transaction, and leaves. An operator commits it at the end of the plan.
    Prepare {
        client: usize,
    },
    Rollback {
        client: usize,
    },
    /// A prefetch of 0 is no limit.
    Consume {
        client: usize,
        queue: usize,
        prefetch: u16,
        settling: Settling,
        /// Whether a selector lets it take only the messages whose keys end in 0.
        #[serde(default)]
        is_selective: bool,
    },
    /// The client asks for so many messages, one at a time.
    Poll {
        client: usize,
        queue: usize,
        count: usize,
        settling: Settling,
    },
    /// The client cancels its newest consumer, and keeps what that has not settled.
    Cancel {
        client: usize,
    },
    /// The client settles the deliveries that it holds.
    Settle {
        client: usize,
        settling: Settling,
    },
    /// The client reads a stream.
    Read {
        client: usize,
        queue: usize,
        start: Start,
        #[serde(default)]
        settling: Settling,
    },
    Listen(Listeners),
    /// So many devices leave a large will that is due tomorrow.
    LeaveWills {
        node: usize,
        count: u64,
    },
    /// So many connections to the HTTP API stay open until the plan ends.
    Neglect {
        node: usize,
        count: u64,
        part: Neglect,
    },
    /// Tries every route of the HTTP API with the name of this queue.
    Sweep {
        node: usize,
        queue: usize,
    },
    /// So many new connections, which are like the step's client, take the step too. With `stalls`, they then stop.
    Crowd {
        count: u64,
        step: Box<Step>,
        stalls: bool,
    },
    /// Compares the lengths of the queues with the model.
    Count,
    /// Waits until lasting conditions have their warnings, and judges these.
    Watch,
    /// A new connection with the node and the user of the client purges the queue.
    Purge {
        client: usize,
        queue: usize,
    },
    /// A new connection like the client tries something that its user must not do. The model expects no effect.
    Tamper {
        client: usize,
        queue: usize,
        harm: Harm,
    },
    /// New connections each open channels, and never use them.
    LeakChannels {
        node: usize,
        connections: u64,
        channels: u16,
    },
    /// The client neither reads nor writes until the plan ends.
    Stall {
        client: usize,
    },
    /// Once it is connected, the client writes without reading until the plan ends.
    StopReading {
        client: usize,
    },
    /// The client closes its socket.
    Leave {
        client: usize,
    },
    /// The client ends its connection as its protocol says.
    Close {
        client: usize,
    },
    /// The client connects to this node, and its old socket stays open, as after a change of its network.
    Roam {
        client: usize,
        node: usize,
    },
    /// A queue that an operator has deleted is declared and bound again.
    Declare(usize),
    /// During an alarm, the clients that wait give up.
    GiveUp,
    Administer(Order),
    /// A dry run.
    Preview(Order),
    /// Carries out the last dry run with its token.
    Confirm,
    Revoke(Revocation),
    /// Ends the previous fault, and begins this one. In a single broker, it ends after the next step at the latest.
    Fault {
        node: usize,
        fault: Fault,
    },
    Heal,
    /// The network works again after this time, which may be while the next step waits for an answer.
    ReconnectIn(u64),
    /// The node is killed, and removed from its cluster. It may join again with an empty disk. Later faults are skipped,
    /// unless it has become a full member again.
    Forget {
        node: usize,
        #[serde(default)]
        is_replaced: bool,
        /// Whether its local queues are emptied instead of deleted.
        #[serde(default)]
        redeclares: bool,
    },
    /// A single broker is backed up, and then restored from that backup.
    Restore,
    Wait(u64),
}

//! The startup options of a node.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use fairlead_consensus::{Fatal, Runtime};
use fairlead_journal::Backend;

use crate::{Application, Error, Transport};

/// The newest cluster format that this version understands.
pub const FORMAT: u32 = 17;
/// The oldest cluster format in which this version runs, which is that of the previous release.
pub const OLDEST_FORMAT: u32 = 16;
/// The release from which a cluster upgrades node by node.
pub(crate) const PREVIOUS_RELEASE: &str = "1.0.0-rc.1";
/// The most nodes in a cluster.
pub const MAX_NODES: usize = 64;
/// The most bytes in a name or an address.
pub const MAX_NAME: usize = 300;

/// The shared secrets. Two nodes can connect if they have one in common.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets {
    /// The secret that this node tries first. It may be empty if the transport authenticates peers.
    pub current: Vec<u8>,
    /// The secret that other nodes may still have during a rotation.
    pub previous: Option<Vec<u8>>,
}

/// The settings of a node.
#[derive(Clone)]
pub struct Options {
    /// The name of this node.
    pub name: String,
    /// The addresses at startup by name, this node's included. Founders need the same names. A node that joins needs one member.
    pub peers: BTreeMap<String, String>,
    /// The secrets that this node accepts.
    pub secrets: Secrets,
    /// A run ends, and a link is lost, after so long a silence.
    pub node_timeout: Duration,
    /// How long an empty node waits for a member of an existing cluster before it bootstraps a new one. See
    /// [`BOOTSTRAP_DELAY`](crate::BOOTSTRAP_DELAY).
    pub bootstrap_delay: Duration,
    /// A peer whose time differs by more is refused.
    pub max_clock_difference: Duration,
    /// The cluster formats that this node offers.
    pub formats: RangeInclusive<u32>,
    /// The longest frame of a link, in bytes.
    pub max_frame: usize,
    /// No frame is taken from a link while so many of its bytes are not acknowledged.
    pub link_window: usize,
    /// A snapshot is made after so many entries. A quarter as many stay in the log behind it.
    pub snapshot_every: u64,
    /// The options of the log's journal.
    pub journal: fairlead_journal::Options,
}

impl Options {
    /// The defaults, without a secret and without a delay of the bootstrap.
    #[must_use]
    pub fn new(name: String, peers: BTreeMap<String, String>) -> Self {
        Self {
            name,
            peers,
            secrets: Secrets::default(),
            node_timeout: Duration::from_secs(15),
            bootstrap_delay: Duration::ZERO,
            max_clock_difference: Duration::from_secs(300),
            formats: OLDEST_FORMAT..=FORMAT,
            max_frame: u32::MAX as usize,
            link_window: 8 << 20,
            snapshot_every: 4096,
            journal: fairlead_consensus::journal_options(),
        }
    }
}

pub(crate) fn check_peers(name: &str, peers: &BTreeMap<String, String>) -> Result<(), Error> {
    let mut texts = peers.keys().chain(peers.values());
    let fault = if !peers.contains_key(name) {
        format!("the peers do not include this node, {name:?}")
    } else if peers.len() > MAX_NODES {
        format!("there are {} peers; expected at most {MAX_NODES}", peers.len())
    } else if let Some(text) = texts.find(|text| !is_name(text)) {
        format!("{text:?} is not a valid name or address; expected 1 to {MAX_NAME} printable bytes")
    } else {
        return Ok(());
    };
    Err(Error::Options(fault))
}

/// Whether a text can be the name or the address of a node.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=MAX_NAME).contains(&text.len()) && !text.chars().any(char::is_control)
}

/// What a node works with.
pub struct Parts {
    /// Tasks, time and random numbers.
    pub runtime: Arc<dyn Runtime>,
    /// The network.
    pub transport: Arc<dyn Transport>,
    /// The folder for the node's identity and log.
    pub backend: Arc<dyn Backend>,
    /// The engine.
    pub application: Arc<dyn Application>,
    /// Called with the reason when the node cannot go on. The process has to end.
    pub fatal: Fatal,
}

//! The configuration of a cluster node.

use crate::config::yaml::node::Value;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{Parsed, address, boolean, choice, duration, text, unexpected};
use fairlead_cluster::MAX_NODES;
use fairlead_engine::cluster::Replicate;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// The longest message in a cluster, in bytes. It has to fit into one frame of a link.
const MESSAGE_MAX: u64 = 3 << 30;
/// The most addresses in `cluster.advertise`.
pub const ADVERTISED_MAX: usize = 4;
const NAME: &str = "a name of 1 to 63 letters, digits, '-', '_' and '.'";

/// This broker as a node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The name of this node.
    pub name: String,
    /// Where other nodes come in.
    pub listen: SocketAddr,
    /// `HOST:PORT` of all nodes by name, this one included.
    pub peers: BTreeMap<String, String>,
    /// `TRANSPORT:HOST:PORT` at which clients reach this node. If empty, the listeners decide.
    pub advertise: Vec<String>,
    /// The file with the shared secret.
    pub secret_file: Option<PathBuf>,
    /// The file with the secret that other nodes may still have during a rotation.
    pub previous_secret_file: Option<PathBuf>,
    /// Mutual TLS, if it is on.
    pub tls: Option<ClusterTls>,
    /// A node is given up after so long a silence.
    pub node_timeout: Duration,
    /// The node for all shared queues that are declared here.
    pub place: Option<String>,
    /// Whether the data directory of a single broker becomes that of a new cluster's first node.
    pub adopt: bool,
    /// Which new queues are replicated.
    pub replicate: Replicate,
    /// The failure domain of this node.
    pub zone: Option<String>,
    /// Whether this node leads groups while other nodes could.
    pub leads: bool,
    /// Whether the lists of connections, channels and consumers include those of the other nodes.
    pub lists_all_nodes: bool,
}

/// The files for TLS between nodes, in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTls {
    /// This node's certificate, as a server and as a client.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The authorities that sign certificates of nodes.
    pub authorities: PathBuf,
    /// Whether this node also works with nodes that have no TLS.
    pub is_optional: bool,
}

impl Cluster {
    /// Reads the section `cluster`, and checks it against the others. `None` for a single broker.
    pub(super) fn read(root: &Section, config: &super::Config) -> Option<Cluster> {
        let cluster = root.section("cluster", |section| {
            let cluster = Cluster::read_keys(section)?;
            cluster.check_peers(section);
            cluster.check_protection(section);
            cluster.check_beside(section, config);
            Some(cluster)
        })?;
        if config.data_dir.as_os_str().is_empty() {
            root.fault("data_dir", "empty, expected a directory: a cluster node stores its identity there");
        }
        Some(cluster)
    }

    fn read_keys(section: &Section) -> Option<Cluster> {
        let name = section.optional("name", node_name);
        let listen = section.optional("listen", address);
        let peers = section.free("peers", peer);
        let advertise = section.values("advertise", client_address);
        if advertise.len() > ADVERTISED_MAX {
            let count = advertise.len();
            section.fault("advertise", format!("{count} addresses, expected at most {ADVERTISED_MAX}"));
        }
        let secret_file = file(section, "secret_file");
        let previous_secret_file = file(section, "previous_secret_file");
        if previous_secret_file.is_some() && secret_file.is_none() {
            section.fault(
                "previous_secret_file",
                "set without cluster.secret_file, expected the current secret too",
            );
        }
        let zone = section.optional("zone", node_name).filter(|zone| !zone.is_empty());
        let leads = section.optional("leads", boolean).unwrap_or(true);
        let adopt = section.optional("adopt", boolean).unwrap_or_default();
        let lists_all_nodes =
            section.optional("lists", choice(&[("node", false), ("all", true)])).unwrap_or_default();
        let tls = section.section("tls", ClusterTls::read);
        let node_timeout =
            section.required("node_timeout", duration(Duration::from_secs(3)..=Duration::from_secs(3600)));
        let place = section.optional("place", node_name).filter(|name| !name.is_empty());
        let kinds = [
            ("durable", Replicate::Durable),
            ("quorum", Replicate::Quorum),
            ("none", Replicate::None),
            ("shared", Replicate::Shared),
        ];
        let replicate = section.optional("replicate", choice(&kinds)).unwrap_or_default();
        let (name, listen, peers) = (name?, listen?, BTreeMap::from_iter(peers?));
        if !name.is_empty() {
            return Some(Cluster {
                name,
                listen,
                peers,
                advertise,
                secret_file,
                previous_secret_file,
                tls,
                node_timeout,
                place,
                adopt,
                replicate,
                zone,
                leads,
                lists_all_nodes,
            });
        }
        let given = [
            ("peers", !peers.is_empty()),
            ("advertise", !advertise.is_empty()),
            ("secret_file", secret_file.is_some()),
            ("tls", tls.is_some()),
            ("place", place.is_some()),
            ("adopt", adopt),
        ];
        if let Some((key, _)) = given.into_iter().find(|(_, is_given)| *is_given) {
            section.fault(
                key,
                "set without cluster.name, expected the name of this node too, here or in --node-name",
            );
        }
        None
    }

    fn check_peers(&self, section: &Section) {
        for (key, name) in [("name", Some(&self.name)), ("place", self.place.as_ref())] {
            if let Some(name) = name.filter(|name| !self.peers.contains_key(*name)) {
                section.fault(
                    key,
                    format!("{name:?} is not in cluster.peers, expected an entry with its address"),
                );
            }
        }
        if self.peers.len() > MAX_NODES {
            section.fault("peers", format!("{} nodes, expected at most {MAX_NODES}", self.peers.len()));
        }
        let mut seen = BTreeSet::new();
        if let Some(address) = self.peers.values().find(|address| !seen.insert(*address)) {
            section.fault(
                "peers",
                format!("two nodes have the address {address}, expected a different address for each"),
            );
        }
    }

    /// Whoever is taken for a node may do everything, so other machines have to prove that they are one.
    fn check_protection(&self, section: &Section) {
        const EXPECTED: &str =
            "is not a loopback address, expected cluster.secret_file or cluster.tls to be set";
        if self.tls.as_ref().is_some_and(|tls| tls.is_optional) && self.secret_file.is_none() {
            section.fault(
                "tls",
                "optional without cluster.secret_file, expected a secret for the nodes that have no TLS",
            );
        }
        if self.is_protected() {
            return;
        }

        if !self.listen.ip().is_loopback() {
            section.fault("listen", format!("{} {EXPECTED}", self.listen));
        } else if let Some(address) = remote_address(&self.peers) {
            section.fault("peers", format!("{address} {EXPECTED}"));
        }
    }

    fn check_beside(&self, section: &Section, config: &super::Config) {
        for (key, other) in config.listeners.open() {
            if super::listeners::overlap(self.listen, other) {
                section.fault(
                    "listen",
                    format!("{} is already used by listeners.{key}, expected a different port", self.listen),
                );
            }
        }
        if config.limits.message_size > MESSAGE_MAX {
            let size = config.limits.message_size;
            section.fault(
                "name",
                format!("limits.message_size is {size} bytes, expected at most 3 GiB in a cluster"),
            );
        }
    }

    /// Checks a new list of peers against the keys that the running node keeps until it restarts.
    ///
    /// # Errors
    /// The list lacks this node, or needs a protection that the node has not started with.
    pub fn check_reloaded_peers(&self, peers: &BTreeMap<String, String>) -> Result<(), String> {
        match remote_address(peers).filter(|_| !self.is_protected()) {
            _ if !peers.contains_key(&self.name) => {
                Err(format!("expected an entry for the running node, {:?}", self.name))
            }
            Some(address) => Err(format!(
                "{address} is not a loopback address, expected a restart with cluster.secret_file or cluster.tls"
            )),
            None => Ok(()),
        }
    }

    /// Whether nodes have to prove who they are.
    pub fn is_protected(&self) -> bool {
        self.secret_file.is_some() || self.tls.is_some()
    }
}

impl ClusterTls {
    fn read(section: &Section) -> Option<ClusterTls> {
        const KEYS: [&str; 3] = ["certificate", "key", "authorities"];
        let files = KEYS.map(|key| file(section, key));
        let is_optional = section.optional("optional", boolean).unwrap_or_default();
        if is_optional && files.iter().all(Option::is_none) {
            section.fault(
                "optional",
                "set without cluster.tls.certificate, expected certificate, key and authorities",
            );
        }
        let given = files.iter().position(Option::is_some)?;
        if let Some(missing) = files.iter().position(Option::is_none) {
            let text = format!(
                "set without cluster.tls.{}, expected certificate, key and authorities",
                KEYS[missing]
            );
            section.fault(KEYS[given], text);
        }
        let [certificate, key, authorities] = files.map(Option::unwrap_or_default);
        Some(ClusterTls { certificate, key, authorities, is_optional })
    }
}

/// The first address that is not a loopback address.
fn remote_address(peers: &BTreeMap<String, String>) -> Option<&String> {
    let is_loopback =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    peers.values().find(|address| !is_loopback(host_of(address)))
}

/// The host of `HOST:PORT`, without the brackets of IPv6.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn file(section: &Section, key: &'static str) -> Option<PathBuf> {
    section.optional(key, text).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn is_name(text: &str, most: usize) -> bool {
    (1..=most).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn node_name(value: &Value) -> Parsed<String> {
    Some(text(value)?)
        .filter(|name| name.is_empty() || is_name(name, 63))
        .ok_or_else(|| unexpected(value, NAME))
}

/// Whether Qpid's clients can parse an address. They split it at colons, so the host cannot be an IPv6 address.
pub fn is_client_address(address: &str) -> bool {
    let parts: Vec<&str> = address.splitn(3, ':').collect();
    let ["tcp" | "ssl", host, port] = parts[..] else { return false };
    let is_port = port.parse().is_ok_and(|number: u16| number != 0 && number.to_string() == port);
    is_name(host, 253) && host != "0.0.0.0" && is_port
}

fn client_address(value: &Value) -> Parsed<String> {
    text(value).ok().filter(|address| is_client_address(address)).ok_or_else(|| {
        unexpected(value, "tcp:HOST:PORT or ssl:HOST:PORT, where HOST is a name or an IPv4 address")
    })
}

fn peer(name: &str, value: &Value) -> Parsed<String> {
    if !is_name(name, 63) {
        return Err(format!("invalid node name {name:?}, expected {NAME}"));
    }
    let can_be_dialled = |address: &String| match address.parse::<SocketAddr>() {
        Ok(address) => address.port() != 0 && !address.ip().is_unspecified(),
        Err(_) => address
            .rsplit_once(':')
            .is_some_and(|(host, port)| is_name(host, 253) && port.parse().is_ok_and(|port: u16| port != 0)),
    };
    text(value)
        .ok()
        .filter(can_be_dialled)
        .ok_or_else(|| unexpected(value, "HOST:PORT at which other nodes reach that node"))
}

//! The configuration. YAML files override the embedded defaults, and environment variables and flags override
//! both.
//!
//! - `sources`: finds and reads the files. `overrides`: flags and environment variables.
//! - `yaml`: turns their text into checked values, and collects all errors with their locations.
//! - `access`, `bridges`, `cluster`, `declared`, `journal`, `limits`, `listeners`, `memory`, `mqtt`, `tls`, `traces`: the sections of the
//!   configuration. The remaining sections are in this file.
//! - `rabbitmq`: translates RabbitMQ's configuration.
//! - `difference`: what a reload has changed.

mod access;
mod bridges;
mod cluster;
mod declared;
mod difference;
mod journal;
mod limits;
mod listeners;
mod memory;
mod mqtt;
mod overrides;
pub mod rabbitmq;
mod sources;
#[cfg(test)]
mod tests;
mod tls;

mod traces;
mod warnings;
mod yaml;

pub use access::{Authentication, Credential, FirstUser, Mechanism, User};
pub use bridges::Bridges;
pub use cluster::{ADVERTISED_MAX, Cluster, host_of, is_client_address};
pub use declared::Topology;
pub use declared::policies::VhostPolicy;
pub use difference::AT_RESTART;
pub use journal::Journal;
pub use limits::{Limits, Timeouts};
pub use listeners::{Listeners, Product};
pub use memory::{MemoryMarks, machine_memory, socket_statistics};
pub use mqtt::Mqtt;
pub use overrides::Overrides;
pub use sources::{FileVersion, Sources, Stamp};
pub use tls::Tls;
pub use yaml::problem::{ConfigError, Problem};
pub use yaml::text::decode;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use yaml::node::{Node, Value};
use yaml::problem::Place;
use yaml::section::{Effective, Reading, Section};
use yaml::units::show_duration;
use yaml::values::{boolean, choice, duration, integer, name, text, unexpected};

/// The configuration file with every key and its default.
pub const DEFAULTS: &str = include_str!("../../../config/broker.yaml");

/// The complete configuration. All values are within their limits.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The addresses for clients.
    pub listeners: Listeners,
    /// TLS, if it is on.
    pub tls: Option<Tls>,
    /// The issuers whose tokens are taken.
    pub token_issuers: Vec<fairlead_tokens::Issuer>,
    /// The cluster, if this broker is a node of one.
    pub cluster: Option<Cluster>,
    /// The data folder.
    pub data_dir: PathBuf,
    /// The file of definitions that is imported at a start; empty for none.
    pub definitions: PathBuf,
    /// Whether a file of definitions that has been imported before is skipped.
    pub skip_unchanged_definitions: bool,
    /// Limits for times.
    pub timeouts: Timeouts,
    /// Limits for amounts.
    pub limits: Limits,
    /// Limits for the memory of messages.
    pub memory: MemoryMarks,
    /// The layout of the journal.
    pub journal: Journal,
    /// How clients log in.
    pub authentication: Authentication,
    /// The users.
    pub users: Vec<User>,
    /// The user that a new broker starts with, instead of guest.
    pub first_user: Option<FirstUser>,
    /// How the queue type in a declaration is treated.
    pub declarations: fairlead_engine::DeclarationRules,
    /// Where passwords are checked.
    pub auth_backends: fairlead_backends::Settings,
    /// Whether a file contains users. Otherwise there is the built-in guest.
    pub users_given: bool,
    /// What is logged, and how.
    pub logging: Logging,
    /// What /metrics shows.
    pub metrics: Metrics,
    /// Traces of messages.
    pub traces: fairlead_traces::Settings,
    /// Management over HTTP, and inside AMQP 0-10.
    pub management: Management,
    /// The policies.
    pub policies: Vec<VhostPolicy>,
    /// The declared topology.
    pub topology: Topology,
    /// Whether an AMQP 1.0 address creates the queue that it names.
    pub create_queues: bool,
    /// The settings of MQTT.
    pub mqtt: Mqtt,
    /// Bridges to other brokers.
    pub bridges: Bridges,
    /// Whether it is based on RabbitMQ's configuration.
    pub is_drop_in: bool,
    /// The files that it was read from.
    pub files: Vec<FileVersion>,
    effective: Effective,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Text, with colours on a terminal.
    #[default]
    Auto,
    /// Text.
    Text,
    /// One JSON object a line.
    Json,
}

/// What is logged, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    /// How lines look.
    pub format: LogFormat,
    /// Directives that tracing-subscriber's `EnvFilter` takes.
    pub level: String,
}

/// What /metrics shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metrics {
    /// The number of queues with series of their own.
    pub queues_in_detail: u32,
    /// The address that stands in for RabbitMQ's Prometheus plugin.
    pub rabbitmq_listener: Option<SocketAddr>,
    /// Whether `/metrics` at that address has a series for each object.
    pub per_object: bool,
    /// The file with the token that a scrape needs to see the names of objects.
    pub token_file: Option<PathBuf>,
}

/// Management over HTTP, and inside AMQP 0-10.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Management {
    /// How often the state of all objects is published for consoles, in whole seconds. Zero: only when they
    /// ask.
    pub publish_interval: Duration,
    /// Whether HTTP clients on this machine may read and do some other things without a login.
    pub trust_loopback: bool,
    /// Whether HTTP clients from everywhere may read without a login.
    pub anonymous_reads: bool,
    /// Whether the web console is served.
    pub console: bool,
    /// The path of the Unix socket for the broker's own user, or `auto`. See [`Config::socket`].
    socket: Option<PathBuf>,
}

/// Reads the configuration: the defaults, the files that `overrides` names, and the other overrides. For a
/// reload, call it again with the same overrides.
///
/// # Errors
/// The error lists everything that is wrong, each with its place, or says that a file cannot be read.
pub fn load(overrides: &Overrides) -> Result<Config, ConfigError> {
    Sources::read(overrides).config(overrides)
}

fn from_tree(tree: &Node) -> Result<Config, ConfigError> {
    let (mut config, effective) = Reading::read(tree, Config::read)?;
    config.effective = effective;
    Ok(config)
}

/// Reads a YAML text that can be merged into the defaults: a mapping, or nothing.
fn parse_text(name: &Arc<str>, text: &str) -> Result<Node, Problem> {
    let node = yaml::node::parse(Some(name), text)?;
    if matches!(node.value, Value::Null | Value::Map(_)) {
        return Ok(node);
    }
    let message = unexpected(&node.value, "a mapping of keys to values");
    Err(Problem { place: node.place, key: String::new(), message })
}

impl Config {
    /// The path of the Unix socket, if there is one, and whether it is the default.
    #[must_use]
    pub fn socket(&self) -> Option<(PathBuf, bool)> {
        let path = self.management.socket.as_ref()?;
        Some(if path.as_os_str() == "auto" {
            (self.data_dir.join("fairlead.sock"), true)
        } else {
            (path.clone(), false)
        })
    }

    fn read(root: &Section) -> Config {
        let limits = root.section("limits", Limits::read);
        let bounds = limits.topology();
        let topology = root.section("topology", |section| Topology::read(section, bounds));
        let config = Config {
            cluster: None,
            listeners: root.section("listeners", Listeners::read),
            tls: root.section("tls", Tls::read),
            token_issuers: root.items("token_issuers", &["issuer"], access::token_issuers::read),
            data_dir: root.required("data_dir", text).into(),
            definitions: root.required("definitions", text).into(),
            skip_unchanged_definitions: root.required("skip_unchanged_definitions", boolean),
            timeouts: root.section("timeouts", Timeouts::read),
            bridges: root.section("bridges", |section| Bridges::read(section, limits.bridges)),
            limits,
            create_queues: root.section("amqp_1_0", |section| section.required("create_queues", boolean)),
            mqtt: root.section("mqtt", Mqtt::read),
            memory: root.section("memory", MemoryMarks::read),
            journal: root.section("journal", Journal::read),
            authentication: root.section("authentication", Authentication::read),
            users: access::read_users(root),
            declarations: root.section("declarations", |section| fairlead_engine::DeclarationRules {
                quorum_by_default: section
                    .required("default_queue_type", choice(&[("classic", false), ("quorum", true)])),
                relaxed_quorum_checks: section.required("relaxed_quorum_checks", boolean),
                rabbitmq_4_quorum_defaults: section.required("rabbitmq_4_quorum_defaults", boolean),
            }),
            first_user: root.section("first_user", FirstUser::read),
            auth_backends: root.section("auth_backends", access::backends::read),
            users_given: *root.place_of("users") != Place::BuiltIn,
            logging: root.section("logging", Logging::read),
            metrics: root.section("metrics", Metrics::read),
            traces: root.section("traces", traces::read),
            management: root.section("management", Management::read),
            policies: declared::policies::read_policies(root, &topology.vhosts),
            topology,
            is_drop_in: false,
            files: Vec::new(),
            effective: Effective::new(),
        };
        let cluster = Cluster::read(root, &config);
        if cluster.is_some() && config.first_user.is_some() {
            root.fault(
                "first_user",
                "set on a node of a cluster, expected the user in `users` or `definitions`",
            );
        }
        Config { cluster, ..config }
    }
}

impl Logging {
    fn read(section: &Section) -> Logging {
        let formats = [("text", LogFormat::Text), ("json", LogFormat::Json), ("auto", LogFormat::Auto)];
        let logging = Logging {
            format: section.required("format", choice(&formats)),
            level: section.required("level", name),
        };
        if let Err(error) = crate::logging::filter(&logging.level) {
            section.fault(
                "level",
                format!(
                    "{error}, expected a level such as info, or levels by module such as \
                     info,fairlead_engine=debug"
                ),
            );
        }
        logging
    }
}

impl Management {
    fn read(section: &Section) -> Management {
        let range = Duration::ZERO..=Duration::from_secs(3600);
        let publish_interval = section.required("publish_interval", duration(range));
        if publish_interval.subsec_nanos() != 0 {
            let text = format!("{}, expected whole seconds", show_duration(publish_interval));
            section.fault("publish_interval", text);
        }
        Management {
            publish_interval,
            trust_loopback: section.required("trust_loopback", boolean),
            anonymous_reads: section.required("anonymous_reads", boolean),
            console: section.required("console", boolean),
            socket: section.optional("socket", text).filter(|path| !path.is_empty()).map(PathBuf::from),
        }
    }
}

impl Metrics {
    fn read(section: &Section) -> Metrics {
        Metrics {
            token_file: section
                .optional("token_file", text)
                .filter(|path| !path.is_empty())
                .map(PathBuf::from),
            queues_in_detail: section.required("queues_in_detail", integer(0..=1_000_000)),
            rabbitmq_listener: listeners::optional_address(section, "rabbitmq_listener"),
            per_object: section.required("per_object", boolean),
        }
    }
}

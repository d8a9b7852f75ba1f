//! Command line flags, and environment variables with the same meaning.

use crate::config::yaml::node::Node;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use std::path::PathBuf;

/// Settings from the command line or the environment. Each overrides a key of the configuration file. An
/// empty value counts as not set.
#[derive(Args, Clone, Debug, Default)]
pub struct Overrides {
    /// Read the configuration from this YAML file, or from all YAML files in this directory; may be repeated
    #[arg(long, value_name = "PATH", env = "FAIRLEAD_CONFIG", value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub config: Vec<PathBuf>,
    /// Store the broker's data in this directory
    #[arg(long, value_name = "DIR", env = "FAIRLEAD_DATA_DIR")]
    pub data_dir: Option<String>,
    /// Listen for AMQP on this address; port 0 selects a free port
    #[arg(long, value_name = "ADDR:PORT", env = "FAIRLEAD_AMQP")]
    pub amqp: Option<String>,
    /// Listen for HTTP (metrics, health, management) on this address; port 0 selects a free port
    #[arg(long, value_name = "ADDR:PORT", env = "FAIRLEAD_HTTP")]
    pub http: Option<String>,
    /// Also listen for MQTT on this address; the AMQP port accepts it too
    #[arg(long, value_name = "ADDR:PORT", env = "FAIRLEAD_MQTT")]
    pub mqtt: Option<String>,
    /// Also listen for STOMP on this address; the AMQP port accepts it too
    #[arg(long, value_name = "ADDR:PORT", env = "FAIRLEAD_STOMP")]
    pub stomp: Option<String>,
    /// The name of this node in its cluster
    #[arg(long, value_name = "NAME", env = "FAIRLEAD_NODE_NAME")]
    pub node_name: Option<String>,
    /// The failure domain of this node, such as its availability zone
    #[arg(long, value_name = "ZONE", env = "FAIRLEAD_ZONE")]
    pub zone: Option<String>,
    /// Use at most this much memory, such as 512MiB; a container's limit is detected without it
    #[arg(long, value_name = "SIZE", env = "FAIRLEAD_MEMORY_LIMIT")]
    pub memory_limit: Option<String>,
    /// Minimum log level: error, warn, info, debug, trace, or levels by module
    #[arg(long, value_name = "LEVEL", env = "FAIRLEAD_LOG")]
    pub log: Option<String>,
    /// Log format: text, json or auto
    #[arg(long, value_name = "FORMAT", env = "FAIRLEAD_LOG_FORMAT")]
    pub log_format: Option<String>,
    /// Serve the HTTP API without a login on a Unix socket at this path, which `ctl` and rabbitmqctl then use
    #[arg(long, value_name = "PATH", env = "FAIRLEAD_SOCKET")]
    pub socket: Option<String>,
    /// Show the names of queues only to scrapes that send the token in this file
    #[arg(long, value_name = "FILE", env = "FAIRLEAD_METRICS_TOKEN_FILE")]
    pub metrics_token_file: Option<String>,
    /// RabbitMQ's configuration, which comes before all files.
    #[arg(skip)]
    pub rabbitmq: Option<super::rabbitmq::Translation>,
}

impl Overrides {
    /// The files and folders of the configuration, in order. An environment variable can name several only in
    /// one text, like `PATH`. If a path with the whole text exists, the text is one path.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        let given = self.config.iter().flat_map(|given| match given.exists() {
            true => vec![given.clone()],
            false => std::env::split_paths(given).collect(),
        });
        given.filter(|path| !path.as_os_str().is_empty()).collect()
    }

    /// Merges the given values into `tree`, so that they are checked together with it.
    pub(super) fn apply(&self, tree: &mut Node) {
        let said = [
            (&self.data_dir, &["data_dir"][..], "--data-dir or FAIRLEAD_DATA_DIR"),
            (&self.amqp, &["listeners", "amqp"], "--amqp or FAIRLEAD_AMQP"),
            (&self.http, &["listeners", "http"], "--http or FAIRLEAD_HTTP"),
            (&self.mqtt, &["listeners", "mqtt"], "--mqtt or FAIRLEAD_MQTT"),
            (&self.stomp, &["listeners", "stomp"], "--stomp or FAIRLEAD_STOMP"),
            (&self.node_name, &["cluster", "name"], "--node-name or FAIRLEAD_NODE_NAME"),
            (&self.zone, &["cluster", "zone"], "--zone or FAIRLEAD_ZONE"),
            (&self.socket, &["management", "socket"], "--socket or FAIRLEAD_SOCKET"),
            (
                &self.metrics_token_file,
                &["metrics", "token_file"],
                "--metrics-token-file or FAIRLEAD_METRICS_TOKEN_FILE",
            ),
            (&self.memory_limit, &["memory", "limit"], "--memory-limit or FAIRLEAD_MEMORY_LIMIT"),
            (&self.log, &["logging", "level"], "--log or FAIRLEAD_LOG"),
            (&self.log_format, &["logging", "format"], "--log-format or FAIRLEAD_LOG_FORMAT"),
        ];
        for (text, path, by) in said {
            if let Some(text) = text.as_ref().filter(|text| !text.is_empty()) {
                tree.set(path, Node::given(text.clone(), by));
            }
        }
    }
}

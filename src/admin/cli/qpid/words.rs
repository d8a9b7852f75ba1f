//! Command line options that several tools share.

use super::{ToolError, node};
use clap::Args;
use fairlead_client::amqp_0_10::messaging::NodeAddress;
use fairlead_kernel::Value;
use std::time::Duration;

/// Where the broker is.
#[derive(Args, Clone, Debug)]
pub struct BrokerArgument {
    /// The broker's address: [user/password@]host[:port]. For TLS, prefix it with amqps:// and optionally
    /// append ?cacertfile=FILE&certfile=FILE&keyfile=FILE
    #[arg(short, long, value_name = "BROKER", default_value = super::DEFAULT_BROKER, env = "FAIRLEAD_BROKER", hide_env_values = true)]
    pub broker: String,
}

/// The source or target address, given as a positional argument or as an option.
#[derive(Args, Clone, Debug)]
pub struct AddressArgument {
    /// NAME[/SUBJECT][; {OPTIONS}]
    #[arg(value_name = "ADDRESS", conflicts_with = "address", required_unless_present = "address")]
    place: Option<String>,
    /// The address, as an option
    #[arg(short, long, value_name = "ADDRESS")]
    address: Option<String>,
}

impl AddressArgument {
    /// Reads the address.
    pub fn node(&self) -> Result<NodeAddress, ToolError> {
        node(self.place.as_deref().or(self.address.as_deref()).unwrap_or_default())
    }
}

/// Reads `NAME=VALUE`. Without a value it is void.
pub fn name_and_value(text: &str) -> (String, Value) {
    match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), Value::Text(value.to_owned())),
        None => (text.to_owned(), Value::Void),
    }
}

/// Reads `yes` or `no`.
pub fn yes_or_no(text: &str) -> Result<bool, String> {
    match text {
        "yes" | "true" | "1" => Ok(true),
        "no" | "false" | "0" => Ok(false),
        other => Err(format!("`{other}` is neither yes nor no")),
    }
}

/// Reads a number of seconds, which may have fractions.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let number: Result<f64, _> = text.parse();
    number
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .ok_or_else(|| format!("`{text}` is not a number of seconds"))
}

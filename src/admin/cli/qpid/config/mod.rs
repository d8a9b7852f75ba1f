//! `fairlead config`: manages queues, exchanges and bindings, with the options of qpid-config.
//!
//! Creating and deleting uses the commands of AMQP 0-10, which every 0-10 broker has. Lists come from the
//! broker's management agent.

mod change;
mod list;

use super::objects::Objects;
use super::python::{self, Texts};
use super::words;
use super::{DEFAULT_BROKER, ToolError, print_line, run};
use change::{AddExchange, AddQueue, DelQueue};
use clap::{Args, Subcommand};
use fairlead_client::amqp_0_10::qmf::BROKER;
use fairlead_kernel::Value;
use std::process::ExitCode;

/// Replaces qpid-config: create, delete and list queues, exchanges and bindings
///
/// Without a command, counts exchanges and queues.
#[derive(Args, Debug)]
pub struct Config {
    /// The broker's address: [user/password@]host[:port]. For TLS, prefix it with amqps:// and optionally
    /// append ?cacertfile=FILE&certfile=FILE&keyfile=FILE
    #[arg(
        short,
        long,
        value_name = "BROKER",
        env = "FAIRLEAD_BROKER",
        hide_env_values = true,
        global = true
    )]
    broker: Option<String>,
    /// The broker's address, under the option name of older tools
    #[arg(short = 'a', long, value_name = "BROKER", global = true)]
    broker_addr: Option<String>,
    /// Connection timeout in seconds; 0 waits forever
    #[arg(short, long, value_name = "SECONDS", default_value_t = 10, global = true)]
    timeout: u64,
    /// Show bindings in the lists of queues and exchanges
    #[arg(short, long, global = true)]
    recursive: bool,
    /// Leave the default exchange out
    #[arg(long, global = true)]
    ignore_default: bool,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Count exchanges and queues
    Summary,
    /// List exchanges
    Exchanges {
        /// List only exchanges whose name contains this string
        #[arg(default_value = "")]
        filter: String,
    },
    /// List queues
    Queues {
        /// List only queues whose name contains this string
        #[arg(default_value = "")]
        filter: String,
    },
    /// Create a queue or an exchange
    #[command(subcommand)]
    Add(Add),
    /// Delete a queue or an exchange
    #[command(subcommand)]
    Del(Del),
    /// Bind a queue to an exchange
    Bind {
        /// The source exchange
        exchange: String,
        /// The destination queue
        queue: String,
        /// The binding key
        #[arg(default_value = "")]
        key: String,
        /// For a headers exchange: all or any, followed by conditions
        #[arg(value_name = "all|any NAME=VALUE")]
        conditions: Vec<String>,
    },
    /// Remove a binding
    Unbind {
        /// The source exchange
        exchange: String,
        /// The destination queue
        queue: String,
        /// The binding key
        #[arg(default_value = "")]
        key: String,
    },
    /// List the management objects of a class: queue, exchange, binding, connection, ...
    List {
        /// The class
        class: String,
        /// A property to show instead of the default properties
        #[arg(long = "show-property", value_name = "NAME")]
        properties: Vec<String>,
    },
    /// Show or set the log level
    Log {
        /// A level such as debug, or a filter in the broker's syntax
        level: Option<String>,
    },
    /// Stop the broker
    Shutdown,
}

#[derive(Debug, Subcommand)]
enum Add {
    /// Create a queue
    Queue(AddQueue),
    /// Create an exchange
    Exchange(AddExchange),
}

#[derive(Debug, Subcommand)]
enum Del {
    /// Delete a queue
    Queue(DelQueue),
    /// Delete an exchange
    Exchange {
        /// The exchange's name
        name: String,
    },
}

impl Config {
    /// Runs the tool.
    pub fn run(mut self) -> ExitCode {
        self.take_old_form();
        run("config", async move {
            let given = self.broker_addr.as_deref().or(self.broker.as_deref());
            let broker = given.filter(|broker| !broker.is_empty()).unwrap_or(DEFAULT_BROKER).to_owned();
            let patience = (self.timeout > 0).then_some(self.timeout);
            if let Some(action) = &self.action
                && let Some(change) = change::of(action)?
            {
                change.make(&broker, patience).await?;
                return Ok(ExitCode::SUCCESS);
            }
            let mut objects = Objects::open(&broker, "config", patience).await?;
            let code = self.ask(&mut objects).await?;
            objects.close().await?;
            Ok(code)
        })
    }

    /// Accepts `qpid-config -b exchanges` in its meaning of 2010, when `-b` showed bindings.
    fn take_old_form(&mut self) {
        let action = match self.broker.as_deref() {
            Some("exchanges") => Action::Exchanges { filter: String::new() },
            Some("queues") => Action::Queues { filter: String::new() },
            _ => return,
        };
        if self.action.is_none() {
            self.action = Some(action);
            self.recursive = true;
            // The option has replaced the environment variable.
            self.broker = std::env::var("FAIRLEAD_BROKER").ok();
        }
    }

    async fn ask(&self, objects: &mut Objects) -> Result<ExitCode, ToolError> {
        let list = list::List { recursive: self.recursive, ignore_default: self.ignore_default };
        let found = match &self.action {
            None | Some(Action::Summary) => {
                list::summary(objects).await?;
                true
            }
            Some(Action::Exchanges { filter }) => list.exchanges(objects, filter).await?,
            Some(Action::Queues { filter }) => list.queues(objects, filter).await?,
            Some(Action::List { class, properties }) => {
                list::class(objects, class, properties).await?;
                true
            }
            Some(Action::Log { level: None }) => {
                let level = objects.call(BROKER, "getLogLevel", Vec::new()).await?;
                let level = level.into_iter().find(|(name, _)| name == "level").map(|(_, value)| value);
                let level = python::text(&level.unwrap_or(Value::Void));
                print_line(&[b"Log level: ", &*level].concat())?;
                true
            }
            Some(Action::Log { level: Some(level) }) => {
                let level = vec![("level".to_owned(), Value::Text(level.clone()))];
                objects.call(BROKER, "setLogLevel", level).await?;
                true
            }
            Some(Action::Shutdown) => {
                objects.call(BROKER, "shutdown", Vec::new()).await?;
                true
            }
            Some(Action::Add(_) | Action::Del(_) | Action::Bind { .. } | Action::Unbind { .. }) => true,
        };
        Ok(if found { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Reads the `NAME=VALUE` of `--argument`. As in qpid-config, the value is a number if it looks like one.
fn argument(text: &str) -> (String, Value) {
    let (name, value) = words::name_and_value(text);
    let number = value.as_text().and_then(|text| text.trim().parse().ok());
    (name, number.map_or(value, Value::Int64))
}

/// Formats a value like Python's `%s`.
fn shown(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => python::repr(other, Texts::Unicode),
    }
}

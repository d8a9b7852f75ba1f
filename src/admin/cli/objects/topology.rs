//! `fairlead ctl vhosts` and `exchanges`.

use super::queues::Message;
use super::{Call, Confirmation, Filter, Kind, Named, Removal, not_empty, object, rows_of};
use crate::api::{CtlError, segment};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub enum Vhosts {
    /// List virtual hosts
    List,
    /// Create a virtual host, or change its description and tags
    Set {
        /// The virtual host's name
        #[arg(value_parser = not_empty)]
        name: String,
        /// A free-form description
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Comma-separated free-form tags
        #[arg(long)]
        tags: Option<String>,
    },
    /// Delete a virtual host with all its queues and messages
    Delete {
        /// The virtual host's name
        #[arg(value_parser = not_empty)]
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Vhosts {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Vhosts::List => call.list(Kind::Vhosts, &Filter::default()),
            Vhosts::Set { name, description, tags } => {
                let body = json!({ "description": description, "tags": tags });
                call.put(&Kind::Vhosts.path(Some(name)), &body, &format!("virtual host {name:?}"))
            }
            Vhosts::Delete { name, confirmation } => {
                confirmation.delete(call, &Kind::Vhosts.path(Some(name)), &format!("virtual host {name:?}"))
            }
        }
    }
}

/// Options for declaring both queues and exchanges.
#[derive(Args, Debug)]
pub struct Declaration {
    #[command(flatten)]
    pub(super) named: Named,
    /// Do not keep it across a restart
    #[arg(long)]
    transient: bool,
    /// Delete it when its last consumer or binding is removed
    #[arg(long)]
    auto_delete: bool,
    /// Optional arguments, as in AMQP 0-9-1
    #[arg(long, value_name = "JSON", value_parser = object)]
    arguments: Option<Value>,
}

impl Declaration {
    pub(super) fn body(&self) -> Value {
        json!({ "durable": !self.transient, "auto_delete": self.auto_delete, "arguments": self.arguments })
    }
}

/// An exchange and a key.
#[derive(Args, Debug)]
pub struct Address {
    #[command(flatten)]
    exchange: Named,
    /// The routing key
    #[arg(long, default_value = "")]
    key: String,
}

/// A binding to a queue.
#[derive(Args, Debug)]
pub struct Binding {
    #[command(flatten)]
    from: Address,
    /// The queue
    #[arg(value_parser = not_empty)]
    queue: String,
    /// The arguments of the binding
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = object)]
    arguments: Value,
}

impl Binding {
    fn path(&self) -> String {
        let Named { vhost, name } = &self.from.exchange;
        format!("bindings/{}/e/{}/q/{}", segment(vhost), segment(name), segment(&self.queue))
    }

    fn words(&self) -> String {
        self.from
            .exchange
            .words(&format!("binding {:?} to queue {:?} from exchange", self.from.key, self.queue))
    }
}

#[derive(Debug, Subcommand)]
pub enum Exchanges {
    /// List exchanges
    List(Filter),
    /// Declare an exchange, by default a durable one
    Declare {
        #[command(flatten)]
        declaration: Declaration,
        /// direct, topic, fanout, headers, x-consistent-hash, x-random or x-delayed-message
        #[arg(long = "type", value_name = "TYPE", default_value = "direct")]
        kind: String,
    },
    /// Delete an exchange with its bindings
    Delete(Removal),
    /// Bind a queue to the exchange NAME
    Bind(Binding),
    /// Delete a binding from the exchange NAME to a queue
    Unbind {
        #[command(flatten)]
        binding: Binding,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Publish a message; the exit code is 3 if it reaches no queue
    Publish {
        #[command(flatten)]
        to: Address,
        #[command(flatten)]
        message: Message,
    },
    /// List the queues that a message would reach
    Route {
        #[command(flatten)]
        to: Address,
        /// The message's headers
        #[arg(long, value_name = "JSON", value_parser = object)]
        headers: Option<Value>,
    },
}

impl Exchanges {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Exchanges::List(filter) => call.list(Kind::Exchanges, filter),
            Exchanges::Declare { declaration, kind } => {
                let (named, mut body) = (&declaration.named, declaration.body());
                body["type"] = json!(kind);
                call.put(&named.path(Kind::Exchanges), &body, &named.words("exchange"))
            }
            Exchanges::Delete(exchange) => exchange.delete(call, Kind::Exchanges, "exchange"),
            Exchanges::Bind(binding) => {
                let body = json!({ "routing_key": binding.from.key, "arguments": binding.arguments });
                call.api.post(&binding.path(), &body)?;
                Ok(call.done(&json!({}), &format!("set {}", binding.words())))
            }
            Exchanges::Unbind { binding, confirmation } => {
                let all = call.api.get(&binding.path())?;
                let found = rows_of(&all)
                    .iter()
                    .find(|it| it["routing_key"] == binding.from.key && it["arguments"] == binding.arguments);
                match found.and_then(|it| it["properties_key"].as_str()) {
                    Some(key) => {
                        confirmation.delete(call, &format!("{}/{key}", binding.path()), &binding.words())
                    }
                    None => Err(CtlError::Unmet {
                        output: String::new(),
                        reason: format!("no {}", binding.words()),
                    }),
                }
            }
            Exchanges::Publish { to, message } => message.publish(call, &to.exchange, &to.key),
            Exchanges::Route { to, headers } => {
                let body = json!({ "routing_key": to.key, "headers": headers });
                let answer = call.api.post(&format!("{}/route", to.exchange.path(Kind::Exchanges)), &body)?;
                let rows = rows_of(&answer["queues"]).iter().map(|name| json!({ "queue": name })).collect();
                Ok(call.table(&["queue"], if call.json { &answer } else { &rows }))
            }
        }
    }
}

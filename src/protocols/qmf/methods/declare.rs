//! Creates and deletes queues, exchanges and bindings for consoles, by the same rules as for any client.

use super::{Fault, Outcome, nothing};
use crate::AgentTask;
use crate::message::Fields;
use fairlead_amqp_0_10::translate::{Declared, managed_binding, managed_exchange, managed_queue};
use fairlead_bridge::definition::Component;
use fairlead_kernel::Value;
use fairlead_kernel::session::{Reply, Request};

/// Names of properties that are not passed on as arguments.
const DURABLE: &str = "durable";
const AUTO_DELETE: &str = "auto-delete";
const ALTERNATE: &str = "alternate-exchange";
const EXCHANGE_TYPE: &str = "exchange-type";

/// The type and the name of the object that a method is about.
pub fn named(arguments: &Fields) -> Result<(&str, &str), Fault> {
    let kind = arguments.text("type").ok_or_else(|| Fault::parameter("type is missing"))?;
    let name = arguments.text("name").ok_or_else(|| Fault::parameter("name is missing"))?;
    Ok((kind, name))
}

/// Splits a binding's name, `exchange/queue/key`. The key may be empty.
pub fn parts(name: &str) -> Result<(&str, &str, &str), Fault> {
    let (exchange, rest) = name.split_once('/').ok_or_else(|| {
        Fault::parameter(format!("the name of a binding is {name}, expected exchange/queue/key"))
    })?;
    let (queue, key) = rest.split_once('/').unwrap_or((rest, ""));
    Ok((exchange, queue, key))
}

fn no_type(kind: &str) -> Fault {
    Fault::parameter(format!("type is {kind}, expected queue, exchange, binding, link or bridge"))
}

fn declared(properties: &Fields) -> Declared<'_> {
    let named = [DURABLE, AUTO_DELETE, ALTERNATE, EXCHANGE_TYPE];
    let arguments = properties.0.iter().filter(|(name, _)| !named.contains(&name.as_str()));
    Declared {
        durable: properties.flag(DURABLE),
        auto_delete: properties.flag(AUTO_DELETE),
        alternate: properties.text(ALTERNATE),
        arguments: arguments.cloned().collect(),
    }
}

impl AgentTask {
    pub(super) async fn create(&mut self, arguments: &Fields) -> Outcome {
        let (kind, name) = named(arguments)?;
        let properties = arguments.map("properties");
        match kind {
            "queue" => self.create_queue(name, &properties).await,
            "exchange" | "topic" => self.create_exchange(name, &properties).await,
            "binding" => self.create_binding(parts(name)?, &properties).await,
            "link" => self
                .agent
                .federation
                .connect(self.connection.caller(), Some(name), &properties)
                .await
                .and(nothing()),
            "bridge" => {
                let link = properties.text("link").ok_or_else(|| Fault::parameter("link is missing"))?;
                self.agent
                    .federation
                    .bridge(self.connection.caller(), (link, Some(name)), &properties)
                    .await
                    .and(nothing())
            }
            other => Err(no_type(other)),
        }
    }

    async fn create_queue(&mut self, name: &str, properties: &Fields) -> Outcome {
        if name.is_empty() {
            return Err(Fault::parameter("a queue needs a name"));
        }
        let settings = managed_queue(&declared(properties)).map_err(Fault::parameter)?;
        if !self.agent.broker.reports().queue_details(&self.agent.vhost, Some(name)).is_empty() {
            return Err(Fault::failed(format!("object already exists: {name}")));
        }
        let request = Request::EnsureQueue { name: name.to_owned(), settings: Box::new(settings) };
        self.ask(request).await?;
        nothing()
    }

    async fn create_exchange(&mut self, name: &str, properties: &Fields) -> Outcome {
        let kind = properties.text(EXCHANGE_TYPE).unwrap_or("topic");
        let settings = managed_exchange(name, kind, &declared(properties)).map_err(Fault::failed)?;
        if !self.agent.broker.reports().exchange_details(&self.agent.vhost, Some(name)).is_empty() {
            return Err(Fault::failed(format!("object already exists: {name}")));
        }
        self.ask(Request::EnsureExchange { name: name.to_owned(), settings }).await?;
        nothing()
    }

    async fn create_binding(&mut self, parts: (&str, &str, &str), properties: &Fields) -> Outcome {
        let found =
            self.agent.broker.reports().exchange_details(&self.agent.vhost, Some(parts.0)).into_iter().next();
        let exchange = found.ok_or_else(|| Fault::failed(format!("no exchange '{}'", parts.0)))?;
        let binding =
            managed_binding(parts, exchange.settings.kind, &properties.0).map_err(Fault::parameter)?;
        self.ask(Request::BindKey(binding)).await?;
        nothing()
    }

    pub(super) async fn delete(&mut self, arguments: &Fields) -> Outcome {
        let (kind, name) = named(arguments)?;
        let options = arguments.map("options");
        match kind {
            "queue" => {
                if self.agent.broker.reports().queue_details(&self.agent.vhost, Some(name)).is_empty() {
                    return Err(Fault::failed(format!("no queue '{name}'")));
                }
                let (if_unused, if_empty) = (options.flag("if_unused"), options.flag("if_empty"));
                self.ask(Request::DeleteQueue {
                    name: name.to_owned(),
                    if_unused,
                    if_empty,
                    if_drained: false,
                })
                .await?;
            }
            "exchange" | "topic" => self.delete_exchange(name, options.flag("if_unused")).await?,
            "binding" => {
                let (exchange, queue, key) = parts(name)?;
                let (source, queue, key) = (exchange.to_owned(), queue.to_owned(), key.to_owned());
                self.ask(Request::UnbindKey { source, queue, key }).await?;
            }
            "link" => {
                self.agent.federation.close(self.connection.caller(), Component::QpidLink, name).await?
            }
            "bridge" => {
                self.agent.federation.close(self.connection.caller(), Component::QpidRoute, name).await?
            }
            other => return Err(no_type(other)),
        }
        nothing()
    }

    async fn delete_exchange(&mut self, name: &str, if_unused: bool) -> Result<(), Fault> {
        let name = name.to_owned();
        if self.ask(Request::IsAlternate { name: name.clone() }).await? == Reply::IsAlternate(true) {
            return Err(Fault::failed(format!(
                "cannot delete exchange '{name}': it is in use as an alternate exchange"
            )));
        }
        self.ask(Request::DeleteExchange { name, if_unused }).await?;
        Ok(())
    }
}

/// Reads a filter for messages: a header and the value that it must have.
pub fn condition(arguments: &Fields) -> Result<Option<(String, Value)>, Fault> {
    let filter = arguments.map("filter");
    if filter.0.is_empty() {
        return Ok(None);
    }
    match filter.text("filter_type") {
        Some("header_match_str") => {}
        other => {
            return Err(Fault::parameter(format!("filter_type is {other:?}, expected header_match_str")));
        }
    }
    let given = filter.map("filter_params");
    let key = given.text("header_key").ok_or_else(|| Fault::parameter("header_key is missing"))?;
    let value = given.get("header_value").ok_or_else(|| Fault::parameter("header_value is missing"))?;
    Ok(Some((key.to_owned(), value.clone())))
}

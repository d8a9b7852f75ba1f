//! Methods that consoles call on the broker, on queues and on connections.
//!
//! - `declare`: creates and deletes objects.
//! - `messages`: purges, moves and reroutes messages.

mod declare;
mod messages;

use super::encode::map_body;
use super::message::{Fields, ReplyTo, Request};
use super::objects::{BROKER, Object};
use super::schema::Method;
use super::{Agent, AgentTask};
use fairlead_bridge::definition::Component;
use fairlead_engine::counters::Counter;
use fairlead_engine::details::GroupDetails;
use fairlead_kernel::{Refusal, Value};

/// Why a method failed, with the error code that consoles know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// 1: no such object, 2: no such method, 3: not implemented, 4: bad parameter, 6: forbidden, 7: anything
    /// else.
    pub code: u32,
    /// The explanation for people.
    pub text: String,
}

impl Fault {
    fn new(code: u32, text: impl Into<String>) -> Fault {
        Fault { code, text: text.into() }
    }

    /// An error about a wrong parameter.
    pub fn parameter(text: impl Into<String>) -> Fault {
        Fault::new(4, text)
    }

    fn failed(text: impl Into<String>) -> Fault {
        Fault::new(7, text)
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Fault {
        match refusal {
            // STATUS_FORBIDDEN of QMF.
            Refusal::Forbidden(_) => Fault::new(6, format!("unauthorized-access: {refusal}")),
            other => Fault::failed(other.to_string()),
        }
    }
}

/// The values that a method returns, or why it failed.
pub type Outcome = Result<Vec<(String, Value)>, Fault>;

fn nothing() -> Outcome {
    Ok(Vec::new())
}

fn one(name: &str, value: Value) -> Outcome {
    Ok(vec![(name.to_owned(), value)])
}

impl Agent {
    /// Counts a refused request, and answers with the error if the request has an address for answers.
    pub fn refuse(&self, to: Option<&ReplyTo>, fault: &Fault) {
        self.broker.counters().add(Counter::ManagementRefused, 1);
        let Some(to) = to else { return };
        let body = map_body(|map| {
            map.map("_values", |map| {
                map.number32("error_code", fault.code.into());
                map.text("error_text", &fault.text);
            });
        });
        self.answer(to, "_exception", body);
    }
}

impl AgentTask {
    /// Carries out a method, and answers if the request has an address for answers.
    pub async fn method(&mut self, request: &Request, to: Option<&ReplyTo>) {
        let outcome = match request.map() {
            Err(bad) => Err(Fault::parameter(bad.to_string())),
            Ok(fields) => {
                let object = fields.map("_object_id").text("_object_name").unwrap_or_default().to_owned();
                let method = fields.text("_method_name").unwrap_or_default().to_owned();
                self.call(&object, &method, fields.map("_arguments")).await
            }
        };
        match (outcome, to) {
            (Err(fault), to) => self.agent.refuse(to, &fault),
            (Ok(_), None) => {}
            (Ok(values), Some(to)) => {
                let body = map_body(|map| {
                    map.values("_arguments", values.iter().map(|(name, value)| (name.as_str(), value)));
                });
                self.agent.answer(to, "_method_response", body);
            }
        }
    }

    async fn call(&mut self, object: &str, method: &str, arguments: Fields) -> Outcome {
        let Some(object) = self.agent.object(object).await else {
            return Err(Fault::new(1, format!("No object found: {object}")));
        };
        let Some(known) = object.class.methods.iter().find(|known| known.name == method) else {
            return Err(Fault::new(2, format!("{} has no method {method}", object.class.name)));
        };
        self.carry_out(&object, known, arguments).await
    }

    /// Carries out a method that the object's class has.
    pub async fn carry_out(&mut self, object: &Object, method: &Method, arguments: Fields) -> Outcome {
        let outcome = match (object.class.name, method.name) {
            ("broker", name) => self.of_broker(name, arguments).await,
            ("queue", "purge") => self.purge(&object.key, &arguments).await,
            ("queue", "reroute") => self.reroute(&object.key, &arguments).await,
            ("connection", "close") => self.close(object),
            ("link", "bridge") => self
                .agent
                .federation
                .bridge(self.connection.caller(), (&object.key, None), &arguments)
                .await
                .and(nothing()),
            ("link", "close") => self
                .agent
                .federation
                .close(self.connection.caller(), Component::QpidLink, &object.key)
                .await
                .and(nothing()),
            ("bridge", "close") => self
                .agent
                .federation
                .close(self.connection.caller(), Component::QpidRoute, &object.key)
                .await
                .and(nothing()),
            (class, name) => Err(Fault::new(3, format!("{class}.{name} is not implemented"))),
        };
        let (class, key, name) = (object.class.name, object.key.as_str(), method.name);
        match &outcome {
            Ok(_) => tracing::debug!(class, key, method = name, "management method"),
            Err(fault) => {
                tracing::debug!(
                    class,
                    key,
                    method = name,
                    code = fault.code,
                    text = fault.text,
                    "management method"
                );
            }
        }
        outcome
    }

    async fn of_broker(&mut self, method: &str, arguments: Fields) -> Outcome {
        match method {
            "echo" => Ok(arguments.0),
            "connect" => {
                self.agent.federation.connect(self.connection.caller(), None, &arguments).await.and(nothing())
            }
            "create" => self.create(&arguments).await,
            "delete" => self.delete(&arguments).await,
            "query" => self.look_up(&arguments).await,
            "queueMoveMessages" => self.move_messages(&arguments).await,
            "getLogLevel" => one("level", Value::Text(self.agent.logging.level())),
            "setLogLevel" => {
                self.connection.caller().permit_operation(method)?;
                let level = arguments.text("level").unwrap_or_default();
                // This comes first, because the new level may hide it.
                self.connection.caller().audit_change(level, "log level set by a management console");
                self.agent.logging.set_level(level).map_err(Fault::parameter)?;
                nothing()
            }
            "getTimestampConfig" => one("receive", Value::Boolean(self.agent.broker.stamps_messages())),
            "setTimestampConfig" => {
                self.connection.caller().permit_operation(method)?;
                self.connection.caller().audit_change(method, "timestamping set by a management console");
                self.agent.broker.stamp_messages(arguments.flag("receive"));
                nothing()
            }
            "getLogHiresTimestamp" => one("logHires", Value::Boolean(true)),
            // Times in the log always have the finest resolution.
            "setLogHiresTimestamp" if arguments.flag("logHires") => nothing(),
            name => Err(Fault::new(3, format!("broker.{name} is not implemented"))),
        }
    }

    /// Returns the values of a queue, an exchange or a binding.
    async fn look_up(&mut self, arguments: &Fields) -> Outcome {
        let (class, name) = declare::named(arguments)?;
        let key = match class {
            "binding" => {
                let (exchange, queue, key) = declare::parts(name)?;
                super::objects::binding_key(exchange, queue, key)
            }
            "broker" if name.is_empty() => BROKER.to_owned(),
            _ => name.to_owned(),
        };
        let found = self.agent.objects(class, Some(&key)).await.into_iter().next();
        let object = found.ok_or_else(|| Fault::new(1, format!("No object found: {class} {name}")))?;
        let body = map_body(|map| object.write(&self.agent, map));
        let values = fairlead_amqp_0_10::codec::Map::from_content(body.get(4..).unwrap_or_default());
        let mut values = fairlead_amqp_0_10::translate::to_properties(values);
        if class == "queue"
            && let Some(look) = self.agent.broker.operations().group_details(&self.agent.vhost, name).await
        {
            values.push(("qpid.message_group_queue".to_owned(), groups(look)));
        }
        one("results", Value::Map(values))
    }

    fn close(&self, object: &Object) -> Outcome {
        self.connection.caller().permit_operation("closing a connection")?;
        let name = object.connection_name().unwrap_or_default();
        match self.agent.broker.operations().close_connection(name, "by management") {
            true => {
                self.connection.caller().audit_change(name, "connection closed by a management console");
                nothing()
            }
            false => Err(Fault::new(1, format!("No object found: connection {}", object.key))),
        }
    }
}

/// Describes message groups in the form of Apache qpidd. The arrival time of a group's first message is not
/// known, so it is 0.
fn groups(look: GroupDetails) -> Value {
    let state = look.groups.into_iter().map(|(name, group)| {
        let owner = group.owner.map_or(String::new(), |place| format!("consumer {place}"));
        Value::Map(vec![
            ("group_id".to_owned(), Value::Text(String::from_utf8_lossy(&name).into_owned())),
            ("msg_count".to_owned(), Value::UInt64(group.messages)),
            ("timestamp".to_owned(), Value::UInt64(0)),
            ("consumer".to_owned(), Value::Text(owner)),
        ])
    });
    Value::Map(vec![
        ("group_header_key".to_owned(), Value::Text(look.header)),
        ("group_state".to_owned(), Value::List(state.collect())),
    ])
}

//! QMF2: requests to a broker's management agent, and its responses.
//!
//! ```text
//! request: qmf.default.direct, key `broker`, headers qmf.opcode and method, body amqp/map, reply-to
//! answer:  qmf.default.topic, key `direct.<uuid>` -> our queue; many objects come in several messages
//! ```

use super::connection::random_uuid;
use super::{Binding, Connection, Credit, Delivery, Error, Message, Queue, ReplyTo, Session, Subscription};
use super::{SessionEnd, UNLIMITED};
use fairlead_kernel::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The object whose methods are the broker's.
pub const BROKER: &str = "org.apache.qpid.broker:broker:amqp-broker";

const REQUESTS: &str = "qmf.default.direct";
const ANSWERS: &str = "qmf.default.topic";
const DESTINATION: &str = "qmf";

/// A map as it is in messages.
pub type Values = Vec<(String, Value)>;

/// A managed object.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// `org.apache.qpid.broker:queue:NAME`.
    pub id: String,
    /// Its properties and statistics.
    pub values: Values,
    /// When it came to be, in nanoseconds since the Unix epoch.
    pub created: u64,
    /// When these values were so.
    pub updated: u64,
}

impl Object {
    /// A property or statistic.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        find(&self.values, name)
    }
}

/// A session with the agent of a broker.
#[derive(Debug)]
pub struct Agent {
    session: Session,
    reply_to: ReplyTo,
    asked: u64,
    patience: Duration,
}

impl Agent {
    /// Attaches a session and makes the queue for answers. An answer is waited for so long.
    pub async fn open(connection: &mut Connection, patience: Duration) -> Result<Agent, Error> {
        // Both named as qpid.messaging does it, so that a list in which they stand is as wide.
        let session = format!("{}:0", random_uuid()?);
        let name = format!("{session}.0");
        let session = connection.attach(session.as_bytes()).await?;
        let key = format!("direct.{}", random_uuid()?);
        let queue = Queue { name: name.clone(), exclusive: true, auto_delete: true, ..Queue::default() };
        connection.declare_queue(session, &queue).await?;
        let binding = Binding {
            exchange: ANSWERS.to_owned(),
            queue: name.clone(),
            key: key.clone(),
            arguments: Vec::new(),
        };
        match connection.bind(session, &binding).await {
            Err(Error::Session(SessionEnd::Exception { code: 404, .. })) => {
                return Err(Error::NoAgent("there is no exchange qmf.default.topic"));
            }
            other => other?,
        }
        let subscription =
            Subscription { queue: name, destination: DESTINATION.to_owned(), ..Subscription::default() };
        connection.subscribe(session, &subscription).await?;
        let credit = Credit { messages: UNLIMITED, bytes: UNLIMITED };
        connection.grant(session, DESTINATION, credit).await?;
        let reply_to = ReplyTo { exchange: ANSWERS.to_owned(), routing_key: key };
        Ok(Agent { session, reply_to, asked: 0, patience })
    }

    /// All objects of a class: `queue`, `exchange`, ...
    pub async fn objects(&mut self, connection: &mut Connection, class: &str) -> Result<Vec<Object>, Error> {
        let schema = Value::Map(vec![entry("_class_name", text(class))]);
        let query = vec![entry("_what", text("OBJECT")), entry("_schema_id", schema)];
        self.query(connection, &query).await
    }

    /// The object of that name, `org.apache.qpid.broker:queue:NAME`.
    pub async fn object(&mut self, connection: &mut Connection, id: &str) -> Result<Option<Object>, Error> {
        let name = Value::Map(vec![entry("_object_name", text(id))]);
        let query = vec![entry("_what", text("OBJECT")), entry("_object_id", name)];
        Ok(self.query(connection, &query).await?.pop())
    }

    /// Calls a method of an object; gives what it returns.
    ///
    /// # Errors
    /// [`Error::Management`] when the agent refuses.
    pub async fn call(
        &mut self,
        connection: &mut Connection,
        object: &str,
        method: &str,
        arguments: Values,
    ) -> Result<Values, Error> {
        let name = Value::Map(vec![entry("_object_name", text(object))]);
        let request = vec![
            entry("_object_id", name),
            entry("_method_name", text(method)),
            entry("_arguments", Value::Map(arguments)),
        ];
        let until = self.ask(connection, "_method_request", &request).await?;
        let answer = self.answer(connection, until).await?;
        let body = match decode_body(&answer.message)? {
            Value::Map(body) => body,
            _ => return Err(unexpected(&answer.message)),
        };
        match opcode(&answer.message) {
            Some("_method_response") => Ok(map_in(body, "_arguments")),
            _ => Err(unexpected(&answer.message)),
        }
    }

    async fn query(&mut self, connection: &mut Connection, query: &Values) -> Result<Vec<Object>, Error> {
        let until = self.ask(connection, "_query_request", query).await?;
        let mut objects = Vec::new();
        loop {
            let answer = self.answer(connection, until).await?;
            let Value::List(found) = decode_body(&answer.message)? else {
                return Err(unexpected(&answer.message));
            };
            objects.extend(found.into_iter().filter_map(object));
            if answer.message.header("partial").is_none() {
                return Ok(objects);
            }
        }
    }

    /// Sends a request; gives the time at which its answer is late.
    async fn ask(
        &mut self,
        connection: &mut Connection,
        opcode: &str,
        content: &Values,
    ) -> Result<Instant, Error> {
        self.asked += 1;
        let mut message = Message {
            routing_key: Some("broker".to_owned()),
            correlation_id: Some(self.asked.to_string().into_bytes()),
            reply_to: Some(self.reply_to.clone()),
            app_id: Some(b"qmf2".to_vec()),
            headers: Some(vec![
                entry("method", text("request")),
                entry("qmf.opcode", text(opcode)),
                entry("qpid.subject", text("broker")),
            ]),
            ..Message::default()
        };
        message.set_map(content);
        connection.transfer(self.session, REQUESTS, &message, true).await?;
        Ok(Instant::now() + self.patience)
    }

    /// The next answer to the last question; the agent's exception is an error.
    async fn answer(&self, connection: &mut Connection, until: Instant) -> Result<Delivery, Error> {
        loop {
            let Ok(delivery) = timeout_at(until, connection.receive(self.session)).await else {
                return Err(Error::NoAgent("timed out"));
            };
            let delivery = delivery?;
            connection.complete(self.session, &[delivery.number]).await?;
            // What comes late, after its question was given up, is passed over.
            if delivery.message.correlation_id.as_deref() != Some(self.asked.to_string().as_bytes()) {
                continue;
            }
            if opcode(&delivery.message) == Some("_exception") {
                return Err(exception(&delivery.message)?);
            }
            return Ok(delivery);
        }
    }
}

fn exception(message: &Message) -> Result<Error, Error> {
    let Value::Map(body) = decode_body(message)? else { return Err(unexpected(message)) };
    let values = map_in(body, "_values");
    let code = find(&values, "error_code").and_then(Value::as_integer);
    let text = find(&values, "error_text").and_then(Value::as_bytes).unwrap_or(b"no reason given");
    Ok(Error::Management {
        code: code.and_then(|code| u32::try_from(code).ok()).unwrap_or_default(),
        text: String::from_utf8_lossy(text).into_owned(),
    })
}

fn object(value: Value) -> Option<Object> {
    let Value::Map(mut entries) = value else { return None };
    let time =
        |name: &str| find(&entries, name).and_then(Value::as_integer).and_then(|n| u64::try_from(n).ok());
    let (created, updated) = (time("_create_ts").unwrap_or(0), time("_update_ts").unwrap_or(0));
    let id = match find(&entries, "_object_id") {
        Some(Value::Map(id)) => find(id, "_object_name").and_then(Value::as_bytes).map(<[u8]>::to_vec),
        _ => None,
    };
    let at = entries.iter().position(|(name, _)| name == "_values")?;
    let Value::Map(values) = entries.swap_remove(at).1 else { return None };
    let id = String::from_utf8_lossy(&id.unwrap_or_default()).into_owned();
    Some(Object { id, values, created, updated })
}

fn opcode(message: &Message) -> Option<&str> {
    let found = message.header("qmf.opcode").and_then(Value::as_bytes)?;
    std::str::from_utf8(found).ok()
}

fn decode_body(message: &Message) -> Result<Value, Error> {
    message.structured()?.ok_or_else(|| unexpected(message))
}

fn unexpected(message: &Message) -> Error {
    let kind = message.content_type.as_deref().unwrap_or("no type");
    let found =
        format!("{} with a body of {kind}", opcode(message).unwrap_or("a message without qmf.opcode"));
    Error::Unexpected { found, expected: "the agent's answer" }
}

fn find<'a>(values: &'a [(String, Value)], name: &str) -> Option<&'a Value> {
    values.iter().find(|(found, _)| found == name).map(|(_, value)| value)
}

fn map_in(mut values: Values, name: &str) -> Values {
    match values.iter().position(|(found, _)| found == name).map(|at| values.swap_remove(at).1) {
        Some(Value::Map(found)) => found,
        _ => Vec::new(),
    }
}

fn entry(name: &str, value: Value) -> (String, Value) {
    (name.to_owned(), value)
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

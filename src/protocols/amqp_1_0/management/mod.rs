//! RabbitMQ's management node, through which clients declare queues, exchanges and bindings, and renew tokens.
//!
//! A request message has an HTTP method in `subject` and a path in `to`. It becomes one or more engine requests, which
//! run with the connection's permissions. The response has an HTTP status in `subject`.

mod bindings;
mod body;
mod exchanges;
mod names;
mod queues;
mod response;

use crate::codec::{DecodeError, Encoded, Reader, Value};
use crate::spec::{Properties, descriptor};
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::{ConnectionId, Refusal};
use response::Response;

/// The size limit of a request message. It equals the default frame size, which limits AMQP 0-9-1 declarations.
pub const MAX_REQUEST_BYTES: usize = 128 << 10;

/// The connection on which a request has arrived.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The connection's virtual host.
    pub vhost: &'a str,
    /// This node's name, as in the `node` property of `open`.
    pub node: &'a str,
    /// The connection's id.
    pub connection: ConnectionId,
    /// The name for a queue that is declared without one. Only [`Call::start`] reads it.
    pub generated_name: &'a str,
}

/// What the adapter has to do next.
#[derive(Debug)]
pub enum Step {
    /// Send the request to the engine, and pass its result to [`Call::resume`].
    Request(Box<Call>, Request),
    /// Send this encoded message to the client.
    Respond(Vec<u8>),
}

/// A management request that waits for the engine.
#[derive(Debug)]
pub struct Call {
    /// The encoded id of the request message.
    message_id: Option<Box<[u8]>>,
    pending: Pending,
}

/// The purpose of the engine request in flight.
#[derive(Debug)]
enum Pending {
    /// The reply decides the response.
    Change,
    /// Like `Change`, but a missing queue counts as deleted.
    QueueDeletion,
    Queue(queues::Lookup),
    BindingList,
    /// The bindings are listed to find the one whose arguments have this digest.
    BindingDeletion(String),
}

/// The next engine request, or the response that ends the call, whatever its status.
type Progress = Result<(Pending, Request), Response>;

impl Call {
    /// Handles a complete request message.
    #[must_use]
    pub fn start(message: &[u8], context: &Context<'_>) -> Step {
        let mut properties = Properties::default();
        let progress = match read_sections(message, &mut properties) {
            Err(error) => Err(Response::bad_request(format!("malformed request: {error}"))),
            Ok(_) if message.len() > MAX_REQUEST_BYTES => Err(Response::bad_request(format!(
                "the request has {} bytes, expected at most {MAX_REQUEST_BYTES}",
                message.len()
            ))),
            Ok(body) => route(&properties, body, context),
        };
        let message_id = properties.message_id.filter(|id| id.0.len() <= MAX_REQUEST_BYTES);
        Call::step(message_id.map(|id| id.0.into()), progress)
    }

    /// Handles the result of a [`Step::Request`].
    #[must_use]
    pub fn resume(self, result: Result<Reply, Refusal>, context: &Context<'_>) -> Step {
        let progress = match (self.pending, result) {
            (Pending::Queue(lookup), result) => lookup.resume(result, context),
            (Pending::QueueDeletion, Err(Refusal::NotFound(..))) => Err(queues::removed(0)),
            (_, Err(refusal)) => Err(Response::refused(&refusal, context.vhost)),
            (Pending::BindingList, Ok(Reply::Bindings(found))) => Err(bindings::describe(&found)),
            (Pending::BindingDeletion(digest), Ok(Reply::Bindings(found))) => {
                bindings::unbind(found, &digest)
            }
            (_, Ok(Reply::Removed { messages })) => Err(queues::removed(messages)),
            (_, Ok(_)) => Err(Response::no_content()),
        };
        Call::step(self.message_id, progress)
    }

    fn step(message_id: Option<Box<[u8]>>, progress: Progress) -> Step {
        match progress {
            Ok((pending, request)) => Step::Request(Box::new(Call { message_id, pending }), request),
            Err(response) => Step::Respond(response.encode(message_id.as_deref().map(Encoded))),
        }
    }
}

/// Returns the body, and stores the properties even if a later section is malformed, so that the error response can be
/// correlated. Any order is accepted, because RabbitMQ's Python client sends some bodies first.
fn read_sections<'a>(message: &'a [u8], properties: &mut Properties<'a>) -> Result<Encoded<'a>, DecodeError> {
    let (mut reader, mut body) = (Reader::new(message), Encoded::NULL);
    while !reader.rest().is_empty() {
        match reader.descriptor()? {
            descriptor::PROPERTIES => *properties = reader.fields()?,
            descriptor::AMQP_VALUE | descriptor::DATA | descriptor::AMQP_SEQUENCE => {
                body = reader.encoded()?
            }
            _ => {
                reader.skip()?;
            }
        }
    }
    Ok(body)
}

fn route(properties: &Properties<'_>, body: Encoded<'_>, context: &Context<'_>) -> Progress {
    let (Some(method), Some(target)) = (properties.subject, properties.to) else {
        return Err(Response::bad_request("expected a method in 'subject' and a path in 'to'"));
    };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let segments: Vec<&str> = path.splitn(5, '/').collect();
    if !query.is_empty() && (method, path) != ("GET", "/bindings") {
        // Ignoring a condition such as `if-empty` would delete messages.
        return Err(Response::bad_request(format!("unsupported query '{query}', expected none")));
    }
    match (method, &segments[..]) {
        ("GET", ["", "queues", name]) => Ok(queues::get(names::decode(name)?)),
        ("PUT", ["", "queues", name]) => queues::declare(names::decode(name)?, body, context),
        ("DELETE", ["", "queues", name]) => {
            let name = names::decode(name)?;
            Ok((
                Pending::QueueDeletion,
                Request::DeleteQueue { name, if_unused: false, if_empty: false, if_drained: false },
            ))
        }
        ("DELETE", ["", "queues", name, "messages"]) => {
            Ok((Pending::Change, Request::PurgeQueue { name: names::decode(name)? }))
        }
        ("PUT", ["", "exchanges", name]) => exchanges::declare(names::decode(name)?, body, context),
        ("DELETE", ["", "exchanges", name]) => {
            Ok((Pending::Change, Request::DeleteExchange { name: names::decode(name)?, if_unused: false }))
        }
        ("GET", ["", "bindings"]) => bindings::list(query),
        ("POST", ["", "bindings"]) => bindings::bind(body),
        ("DELETE", ["", "bindings", location]) => bindings::delete(location),
        ("PUT", ["", "auth", "tokens"]) => match body.value() {
            Value::Binary(token) => Ok((Pending::Change, Request::UpdateSecret { secret: token.to_vec() })),
            _ => Err(Response::bad_request("expected the token as a binary value")),
        },
        _ => Err(Response::bad_request(format!("unsupported request '{method} {path}', expected {ROUTES}"))),
    }
}

const ROUTES: &str = "GET, PUT or DELETE /queues/NAME, DELETE /queues/NAME/messages, PUT or DELETE /exchanges/NAME, \
    GET or POST /bindings, DELETE /bindings/LOCATION, or PUT /auth/tokens";

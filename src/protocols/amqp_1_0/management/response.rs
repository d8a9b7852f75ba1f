//! Responses of the management node.

use crate::codec::{Encoded, Writer};
use crate::spec::{Properties, descriptor};
use fairlead_arguments::declare::{inequivalent, locked};
use fairlead_kernel::Refusal;

/// An HTTP status code.
#[derive(Clone, Copy, Debug)]
pub(super) enum Status {
    Ok = 200,
    Created = 201,
    NoContent = 204,
    BadRequest = 400,
    Forbidden = 403,
    NotFound = 404,
    Conflict = 409,
    Unavailable = 503,
}

/// A status with one encoded value.
#[derive(Debug)]
pub(super) struct Response {
    status: Status,
    body: Vec<u8>,
}

impl Response {
    pub(super) fn new(status: Status, write: impl FnOnce(&mut Writer<'_>)) -> Response {
        Response { status, body: Writer::collect(write) }
    }

    pub(super) fn no_content() -> Response {
        Response::new(Status::NoContent, |body| body.null())
    }

    pub(super) fn text(status: Status, text: impl AsRef<str>) -> Response {
        Response::new(status, |body| body.string(text.as_ref()))
    }

    pub(super) fn bad_request(text: impl AsRef<str>) -> Response {
        Response::text(Status::BadRequest, text)
    }

    /// The response to a refusal of the engine. RabbitMQ's clients recognise some errors by their text.
    pub(super) fn refused(refusal: &Refusal, vhost: &str) -> Response {
        let (status, text) = match refusal {
            Refusal::NotFound(resource, name) => {
                (Status::NotFound, format!("no {resource} '{name}' in vhost '{vhost}'"))
            }
            Refusal::Inequivalent { resource, name, difference } => {
                (Status::Conflict, inequivalent(*resource, name, difference, vhost))
            }
            Refusal::NeedsQuorum(text) => (Status::BadRequest, text.clone()),
            Refusal::Locked(name) => (Status::BadRequest, locked(name, vhost)),
            Refusal::LoginRefused => {
                (Status::Forbidden, "the token was refused; the broker's log has the reason".to_owned())
            }
            Refusal::Forbidden(_)
            | Refusal::ForbiddenHost(_)
            | Refusal::NoPermissions(_)
            | Refusal::SystemExchange(_)
            | Refusal::DefaultExchange
            | Refusal::TooMany { .. } => (Status::Forbidden, refusal.to_string()),
            _ if refusal.is_outage() => (Status::Unavailable, refusal.to_string()),
            _ => (Status::BadRequest, refusal.to_string()),
        };
        Response::text(status, text)
    }

    /// The complete message.
    pub(super) fn encode(&self, correlation_id: Option<Encoded<'_>>) -> Vec<u8> {
        let status = (self.status as u16).to_string();
        Writer::collect(|message| {
            message.composite(&Properties {
                subject: Some(&status),
                correlation_id,
                ..Properties::default()
            });
            message.descriptor(descriptor::APPLICATION_PROPERTIES);
            message.map(|map| entry(map, "http:response").string("1.1"));
            message.descriptor(descriptor::AMQP_VALUE);
            message.encoded(Encoded(&self.body));
        })
    }
}

/// Writes the key of a map entry, and returns the writer for its value.
pub(super) fn entry<'w, 'b>(map: &'w mut Writer<'b>, key: &str) -> &'w mut Writer<'b> {
    map.string(key);
    map
}

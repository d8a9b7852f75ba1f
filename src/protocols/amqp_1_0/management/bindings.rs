//! Creates, lists and deletes bindings.
//!
//! A binding's location is `/bindings/src=E;dstq=Q;key=K;args=DIGEST`. The digest of no arguments is empty, so a client
//! has to list the bindings first only if it deletes one with arguments.

use super::body::{Body, write_arguments};
use super::response::{Response, Status, entry};
use super::{Pending, Progress, names};
use crate::codec::{Encoded, Writer};
use fairlead_arguments::declare::match_mode;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Binding, Destination};
use xxhash_rust::xxh3::xxh3_128;

pub(super) fn bind(body: Encoded<'_>) -> Progress {
    let body = Body::new(
        body,
        &["source", "destination_queue", "destination_exchange", "binding_key", "arguments"],
    )?;
    let destination = destination(body.text("destination_queue")?, body.text("destination_exchange")?);
    let (Some(source), Some(destination)) = (body.text("source")?, destination) else {
        return Err(Response::bad_request(
            "expected 'source', and either 'destination_queue' or 'destination_exchange'",
        ));
    };
    let (key, arguments) = (body.text("binding_key")?.unwrap_or_default(), body.arguments()?);
    let match_mode = match_mode(&arguments).map_err(Response::bad_request)?;
    Ok((Pending::Change, Request::Bind(Binding { source, destination, key, match_mode, arguments })))
}

pub(super) fn list(query: &str) -> Progress {
    // A plus sign stands for a space in a query, but not in a path.
    let (request, _) = parse_parameters(&query.replace('+', " "), '&')?;
    Ok((Pending::BindingList, request))
}

pub(super) fn delete(location: &str) -> Progress {
    let (request, digest) = parse_parameters(location, ';')?;
    Ok((Pending::BindingDeletion(digest), request))
}

/// Deletes the binding whose arguments have this digest. A missing binding counts as deleted.
pub(super) fn unbind(candidates: Vec<Binding>, wanted: &str) -> Progress {
    let binding =
        candidates.into_iter().find(|binding| digest(binding) == wanted).ok_or_else(Response::no_content)?;
    Ok((Pending::Change, Request::Unbind(binding)))
}

pub(super) fn describe(bindings: &[Binding]) -> Response {
    Response::new(Status::Ok, |body| {
        body.list(|list| bindings.iter().for_each(|binding| list.map(|map| write_binding(map, binding))))
    })
}

fn write_binding(map: &mut Writer<'_>, binding: &Binding) {
    let (field, parameter, destination) = match &binding.destination {
        Destination::Queue(name) => ("destination_queue", "dstq", name),
        Destination::Exchange(name) => ("destination_exchange", "dste", name),
    };
    entry(map, "source").string(&binding.source);
    entry(map, field).string(destination);
    entry(map, "binding_key").string(&binding.key);
    write_arguments(entry(map, "arguments"), &binding.arguments);
    let [source, destination, key] =
        [&binding.source, destination, &binding.key].map(|name| names::encode(name));
    let location =
        format!("/bindings/src={source};{parameter}={destination};key={key};args={}", digest(binding));
    entry(map, "location").string(&location);
}

fn digest(binding: &Binding) -> String {
    if binding.arguments.is_empty() {
        return String::new();
    }
    format!("{:032x}", xxh3_128(&Writer::collect(|writer| write_arguments(writer, &binding.arguments))))
}

fn destination(queue: Option<String>, exchange: Option<String>) -> Option<Destination> {
    queue.map(Destination::Queue).xor(exchange.map(Destination::Exchange))
}

/// Returns the request that lists the named bindings, and the digest of the arguments.
fn parse_parameters(parameters: &str, separator: char) -> Result<(Request, String), Response> {
    const NAMES: [&str; 5] = ["src", "dstq", "dste", "key", "args"];
    let invalid = || {
        Response::bad_request(format!(
            "invalid binding '{parameters}', expected src, either dstq or dste, and key"
        ))
    };
    let mut values = [const { None }; NAMES.len()];
    for parameter in parameters.split(separator) {
        let (name, value) = parameter.split_once('=').ok_or_else(invalid)?;
        values[NAMES.iter().position(|known| *known == name).ok_or_else(invalid)?] =
            Some(names::decode(value)?);
    }
    let [Some(source), queue, exchange, Some(key), digest] = values else { return Err(invalid()) };
    let destination = destination(queue, exchange).ok_or_else(invalid)?;
    Ok((Request::ListBindings { source, destination, key }, digest.unwrap_or_default()))
}

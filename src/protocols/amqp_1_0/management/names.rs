//! Names and keys in management requests.

use super::response::{Response, Status};
use fairlead_arguments::declare::{PREDECLARED_EXCHANGES, RESERVED_PREFIX};
use fairlead_kernel::refusal::Resource;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, percent_decode_str, utf8_percent_encode};

/// The older protocols cannot carry longer names and keys.
const MAX_NAME_BYTES: usize = 255;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Copies a name or key, unless it is too long.
pub(super) fn bounded(name: &str) -> Result<String, Response> {
    if name.len() > MAX_NAME_BYTES {
        return Err(Response::bad_request(format!(
            "a name or key has {} bytes, expected at most {MAX_NAME_BYTES}",
            name.len()
        )));
    }
    Ok(name.to_owned())
}

pub(super) fn decode(encoded: &str) -> Result<String, Response> {
    let invalid =
        |_| Response::bad_request(format!("invalid name '{encoded}', expected percent-encoded UTF-8"));
    bounded(&percent_decode_str(encoded).decode_utf8().map_err(invalid)?)
}

pub(super) fn encode(name: &str) -> PercentEncode<'_> {
    utf8_percent_encode(name, ESCAPED)
}

/// Checks that a client may declare a queue or exchange with this name.
pub(super) fn check_declarable(resource: Resource, name: &str) -> Result<(), Response> {
    if name.contains(['\r', '\n']) {
        return Err(Response::bad_request(format!(
            "invalid {resource} name {name:?}, expected no line breaks"
        )));
    }
    let is_predeclared = resource == Resource::Exchange && PREDECLARED_EXCHANGES.contains(&name);
    if name.starts_with(RESERVED_PREFIX) && !is_predeclared {
        return Err(Response::text(
            Status::Forbidden,
            format!("{resource} name '{name}' has the reserved prefix '{RESERVED_PREFIX}'"),
        ));
    }
    Ok(())
}

//! Prefixed names. Browsers resolve the path segments `.` and `..` even if they are encoded, so a client may put `~` before
//! each name in a path. The prefix is removed here, before routing.

use crate::answers::{Answer, Fault};
use axum::extract::Request;
use axum::http::{Uri, header};
use axum::middleware::Next;
use percent_encoding::percent_encode_byte;

const NAMES: &str = "x-fairlead-names";

/// The URL as the client sent it, if it was rewritten.
#[derive(Clone)]
pub(crate) struct SentUri(pub(crate) Uri);

/// Middleware that handles requests with `X-Fairlead-Names: prefixed`.
pub(super) async fn remove_prefixes(mut request: Request, next: Next) -> Answer {
    let Some(form) = request.headers().get(NAMES) else { return Ok(next.run(request).await) };
    if form != "prefixed" {
        return Err(Fault::Address("invalid X-Fairlead-Names header: expected 'prefixed'".to_owned()));
    }
    let sent = request.uri().clone();
    let path = sent.path().split('/').map(without_prefix).collect::<Vec<_>>().join("/");
    let query = sent.query().map(|query| format!("?{query}")).unwrap_or_default();
    *request.uri_mut() =
        (path + &query).parse().map_err(|error| Fault::Address(format!("invalid path: {error}")))?;
    request.extensions_mut().insert(SentUri(sent));
    let mut response = next.run(request).await;
    // The challenge would open the browser's own login dialog over the console.
    response.headers_mut().remove(header::WWW_AUTHENTICATE);
    Ok(response)
}

/// The router compares fixed segments before it decodes them. With its first letter encoded, a name such as `detailed`
/// can therefore only match a parameter.
fn without_prefix(segment: &str) -> String {
    let Some(name) = segment.strip_prefix('~') else { return segment.to_owned() };
    match name.bytes().next().filter(u8::is_ascii_alphabetic) {
        Some(letter) => format!("{}{}", percent_encode_byte(letter), &name[1..]),
        None => name.to_owned(),
    }
}

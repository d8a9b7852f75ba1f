//! Refuses a `dry_run` or `confirm` that would be ignored, because the request would then make its change unchecked.
//!
//! Other unknown parameters and fields stay allowed, since RabbitMQ's clients send some.

use crate::answers::{Answer, Fault};
use crate::api::fields::BODY_BYTES;
use crate::port::request_body::RequestBody;
use axum::extract::{Query, Request};
use axum::http::Method;
use axum::middleware::Next;

/// Whether a name is that of an option, apart from case, separators and one typing error.
fn resembles_option(name: &str) -> bool {
    let letters: String = name.chars().filter(char::is_ascii_alphanumeric).take(16).collect();
    ["dryrun", "confirm"].iter().any(|option| strsim::osa_distance(option, &letters.to_lowercase()) <= 1)
}

/// Refuses a request body that has one of the options as a field.
pub(crate) fn refuse_in_body<'n>(mut names: impl Iterator<Item = &'n str>) -> Result<(), Fault> {
    names.find(|name| resembles_option(name)).map_or(Ok(()), |name| {
        Err(Fault::Body(format!(
            "the body has the field '{name:.40}', expected dry_run or confirm in the query; nothing was changed"
        )))
    })
}

/// Middleware that refuses misspelt and misplaced options, and options on the routes that have no preview.
pub(crate) async fn refuse_unsupported(body: RequestBody, request: Request, next: Next) -> Answer {
    if !request.method().is_safe() {
        check_query(&request)?;
    }
    // No handler reads the body of a deletion, so it may be JSON, mistyped JSON, or the form that `curl -d` sends.
    if request.method() == Method::DELETE {
        let bytes = body.read(BODY_BYTES, 1).await?;
        let fields = str::from_utf8(&bytes).unwrap_or_default().split(['{', ',', '&']);
        let names = fields.filter_map(|field| field.split([':', '=']).next());
        refuse_in_body(names.map(|name| name.trim().trim_matches(['"', '\''])))?;
    }
    Ok(next.run(request).await)
}

fn check_query(request: &Request) -> Result<(), Fault> {
    let Query(parameters) = Query::<Vec<(String, String)>>::try_from_uri(request.uri()).unwrap_or_default();
    let is_given =
        |name: &str, value: &str| name == "confirm" || (resembles_option(name) && value != "false");
    for (name, _) in parameters.iter().filter(|(name, value)| is_given(name, value)) {
        let problem = if !has_preview(request) {
            "is only supported for policies, imports, purges, changes of queues, and deletions of queues, exchanges, bindings, bridges and virtual hosts"
        } else if !["dry_run", "dry-run", "confirm"].contains(&&**name) {
            "is an unknown parameter, expected dry_run or confirm"
        } else {
            continue;
        };
        return Err(Fault::Address(format!("{name:.40} {problem}; nothing was changed")));
    }
    Ok(())
}

fn has_preview(request: &Request) -> bool {
    let segments: Vec<_> = request.uri().path().split('/').skip(2).collect();
    matches!(
        (request.method().as_str(), &segments[..]),
        ("POST", ["definitions", ..])
            | ("PUT" | "DELETE", ["policies" | "operator-policies", _, _])
            | ("DELETE", ["bridges", _, _] | ["shovels", "vhost", _, _] | ["bindings", _, "e", _, _, _, _])
            | ("PATCH", ["queues", _, _])
            | (
                "DELETE",
                ["vhosts", _] | ["queues" | "exchanges", _, _] | ["queues", _, _, "contents" | "keys"]
            )
    )
}

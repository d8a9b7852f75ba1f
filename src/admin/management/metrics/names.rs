//! Keeps the names of virtual hosts and of their objects from scrapes that lack the token of `metrics.token_file`.

use crate::AppState;
use crate::answers::Fault;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header;
use axum::middleware::Next;
use axum::response::Response;
use fairlead_engine::auth::Secret;

const LABEL: &str = "vhost=\"";

/// Every series with the name of an object also has its virtual host. Quotes within values are escaped.
fn names_host(series: &str) -> bool {
    series
        .match_indices(LABEL)
        .any(|(at, _)| series[..at].ends_with(['{', ',']) && !series[at + LABEL.len()..].starts_with('"'))
}

/// Middleware for the routes of the metrics. The file is read for each scrape, so that a new token needs no reload.
pub(crate) async fn withhold(
    State(state): State<AppState>,
    request: Request,
    next: Next,
) -> Result<Response, Fault> {
    let Some(file) = &state.options.metrics_token_file else { return Ok(next.run(request).await) };
    let text = std::fs::read_to_string(file).map_err(Fault::MetricsToken)?;
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.is_empty() {
        return Ok(next.run(request).await);
    }
    if let Some(given) = request.headers().get(header::AUTHORIZATION) {
        let (scheme, given) = given.to_str().unwrap_or_default().split_once(' ').unwrap_or_default();
        let is_right = scheme.eq_ignore_ascii_case("bearer")
            && Secret::Password(token.into()).is(given.trim().as_bytes());
        return if is_right { Ok(next.run(request).await) } else { Err(Fault::TokenRefused) };
    }
    let (mut head, body) = next.run(request).await.into_parts();
    let all = to_bytes(body, usize::MAX).await.map_err(|_| Fault::Ending)?;
    let shown: String =
        String::from_utf8_lossy(&all).split_inclusive('\n').filter(|it| !names_host(it)).collect();
    head.headers.remove(header::CONTENT_LENGTH);
    Ok(Response::from_parts(head, Body::from(shown)))
}

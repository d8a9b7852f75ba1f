//! Pages, order and columns for short lists whose routes answer with plain JSON, so that no list lacks them.

use crate::answers::{Answer, Fault};
use crate::api::pages::Paging;
use axum::body::{Body, to_bytes};
use axum::extract::{Query, Request};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use serde_json::Value;

/// Marks an answer that is as the request's parameters want it.
#[derive(Clone, Copy)]
pub(super) struct Shaped;

/// Middleware that applies a request's parameters to a list, unless its route has done so.
pub(crate) async fn shape(request: Request, next: Next) -> Answer {
    let (reads, uri) = (request.method() == Method::GET, request.uri().clone());
    let answer = next.run(request).await;
    if !reads || uri.query().is_none() || answer.extensions().get::<Shaped>().is_some() {
        return Ok(answer);
    }
    let (head, body) = answer.into_parts();
    // All answers are completely in memory already.
    let body = to_bytes(body, usize::MAX).await.map_err(|_| Fault::Ending)?;
    let Ok(items) = serde_json::from_slice::<Vec<Value>>(&body) else {
        return Ok(Response::from_parts(head, Body::from(body)));
    };
    let paging = Query::<Paging>::try_from_uri(&uri).map_err(|error| Fault::Address(error.body_text()))?;
    paging.list(&items, name, |item, object| object.members(item))
}

fn name(item: &Value) -> &str {
    ["name", "user", "vhost"].iter().find_map(|member| item[member].as_str()).unwrap_or_default()
}

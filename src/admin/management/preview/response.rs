//! Puts the preview of an executed action into its response.
//!
//! RabbitMQ's clients expect status 204, which cannot have a body. The totals and warnings are therefore in headers, and
//! a client gets status 200 with the whole preview only if it sends `Prefer: return=representation` (RFC 7240).

use crate::api::changes::Stored;
use crate::openapi::{Operation, Output};
use axum::Json;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, NoContent, Response};
use fairlead_api::preview::{Preview, Previewed};
use std::sync::Arc;

const TOTALS: &str = "x-fairlead-preview";
const WARNING: &str = "x-fairlead-warning";

/// The usual response of a route, which has no body, or that of its dry run.
pub(crate) enum OrPreview<T> {
    Done(T, Option<Box<Preview>>),
    Preview(Box<Preview>),
}

impl<T: IntoResponse> IntoResponse for OrPreview<T> {
    fn into_response(self) -> Response {
        match self {
            OrPreview::Done(done, preview) => {
                let mut response = done.into_response();
                if let Some(preview) = preview {
                    response.extensions_mut().insert(Arc::new(Previewed { preview }));
                }
                response
            }
            OrPreview::Preview(preview) => Json(Previewed { preview }).into_response(),
        }
    }
}

impl Output for OrPreview<NoContent> {
    fn describe(operation: &mut Operation<'_>) {
        operation.json_response::<Previewed>(StatusCode::OK);
        operation.empty_response(StatusCode::NO_CONTENT);
        operation.response_header(StatusCode::NO_CONTENT, TOTALS, "The totals of the preview that are not 0");
        operation.response_header(StatusCode::NO_CONTENT, WARNING, "A warning of the preview");
    }
}

impl Output for OrPreview<Stored> {
    fn describe(operation: &mut Operation<'_>) {
        OrPreview::<NoContent>::describe(operation);
        operation.json_response::<Previewed>(StatusCode::CREATED);
    }
}

pub(super) fn wants_preview(headers: &HeaderMap) -> bool {
    let lists = headers.get_all("prefer").iter().filter_map(|it| it.to_str().ok());
    lists.flat_map(|it| it.split([',', ';'])).any(|it| it.trim() == "return=representation")
}

/// Middleware that adds the preview of an executed action to its response.
pub(crate) async fn add_preview(request: Request, next: Next) -> Response {
    let wants_body = wants_preview(request.headers());
    let mut response = next.run(request).await;
    let Some(previewed) = response.extensions_mut().remove::<Arc<Previewed>>() else { return response };
    if response.status() == StatusCode::CREATED {
        response = (StatusCode::CREATED, Json(&*previewed)).into_response();
    } else if wants_body {
        response = Json(&*previewed).into_response();
    }
    let totals = totals(&previewed.preview);
    let warnings = previewed.preview.warnings.iter().map(|it| (WARNING, it));
    for (name, text) in [(TOTALS, &totals)].into_iter().chain(warnings).filter(|(_, text)| !text.is_empty()) {
        if let Ok(value) = HeaderValue::from_str(text) {
            response.headers_mut().append(name, value);
        }
    }
    response
}

/// The totals that are not 0, as a dictionary of RFC 8941.
fn totals(preview: &Preview) -> String {
    let totals = [
        ("queue_count", preview.queue_count as u64),
        ("would_lose", preview.would_lose),
        ("would_dead_letter", preview.would_dead_letter),
        ("would_expire", preview.would_expire),
        ("would_delete", preview.would_delete),
        ("lose_dead_lettering", preview.lose_dead_lettering),
        ("lose_dead_lettering_by_tie", preview.lose_dead_lettering_by_tie),
        ("without_effect", preview.without_effect),
        ("uncounted", preview.uncounted),
        ("lose_alternate", preview.lose_alternate.len() as u64),
        ("bridges", preview.bridges.len() as u64),
    ];
    let given = totals.iter().filter(|(_, total)| *total > 0);
    given.map(|(name, total)| format!("{name}={total}")).collect::<Vec<_>>().join(", ")
}

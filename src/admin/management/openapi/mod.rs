//! Generates the OpenAPI 3.1 document that `/api/openapi.json` serves.
//!
//! [`Routes`] adds a handler to the router and to the document in one call. The parameters, request body and responses of
//! an operation come from the signature of its handler.
//!
//! - `operation`: what each extractor and each response type contributes to an operation.
//! - `schemas`: collects the JSON Schemas of these types.

mod operation;
pub(crate) mod schemas;

pub(crate) use operation::{Input, Operation, Output};

use crate::access::Guard;
use crate::model::Table;
use crate::{AppState, sessions};
use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodRouter};
use fairlead_api::ErrorBody;
use operation::Documented;
use schemas::Schemas;
use serde_json::{Value, json};
use std::pin::Pin;
use std::sync::{Arc, LazyLock};

/// The error statuses that any route under `/api` can return.
const COMMON_ERRORS: [StatusCode; 6] = [
    StatusCode::BAD_REQUEST,
    StatusCode::UNAUTHORIZED,
    StatusCode::FORBIDDEN,
    StatusCode::NOT_FOUND,
    StatusCode::TOO_MANY_REQUESTS,
    StatusCode::SERVICE_UNAVAILABLE,
];

/// One or more paths that share a handler.
type Paths = &'static [&'static str];

/// A router together with the descriptions of its routes.
#[derive(Default)]
pub(crate) struct Routes {
    router: Router<AppState>,
    described: Vec<Route>,
}

/// The description of one method on one or more paths.
pub(crate) struct Route {
    method: &'static str,
    paths: Paths,
    summary: &'static str,
    describe: fn(&mut Operation<'_>),
    extra_error: Option<StatusCode>,
}

type Responding = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A handler without its type, so that the router's generic code is compiled once instead of once per route.
#[derive(Clone)]
struct Erased(Arc<dyn Fn(Request, AppState) -> Responding + Send + Sync>);

#[derive(Clone)]
struct Guarded(Guard, Erased);

impl Handler<(), AppState> for Guarded {
    type Future = Responding;

    fn call(self, request: Request, state: AppState) -> Responding {
        let Guarded(guard, Erased(handler)) = self;
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            match guard.check(&state, &mut parts).await {
                Ok(()) => handler(Request::from_parts(parts, body), state).await,
                Err(fault) => fault.into_response(),
            }
        })
    }
}

macro_rules! methods {
    ($($method:ident),*) => {$(
        /// Routes this method to `handler` for the clients that pass `guard`, and adds one operation per path to the document.
        pub(crate) fn $method<H, T>(&mut self, guard: Guard, paths: Paths, handler: H, summary: &'static str) -> &mut Route
        where
            H: Handler<T, AppState> + Documented<T>,
            T: 'static,
        {
            let route = Route { method: stringify!($method), paths, summary, describe: H::describe, extra_error: None };
            let erased = Erased(Arc::new(move |request, state| Box::pin(handler.clone().call(request, state))));
            self.add(route, &routing::$method(Guarded(guard, erased)))
        }
    )*};
}

impl Routes {
    methods!(get, put, patch, post, delete);

    fn add(&mut self, route: Route, handler: &MethodRouter<AppState>) -> &mut Route {
        for path in route.paths {
            self.router = std::mem::take(&mut self.router).route(path, handler.clone());
        }
        self.described.push_mut(route)
    }

    pub(crate) fn into_router(self) -> Router<AppState> {
        self.router
    }
}

impl Route {
    /// Documents an error status in addition to those that all routes have.
    pub(crate) fn may_fail_with(&mut self, status: StatusCode) {
        self.extra_error = Some(status);
    }

    fn operation(&self, path: &str, schemas: &mut Schemas) -> Value {
        let needs_login = path.starts_with("/api/");
        let mut operation = Operation::new(schemas);
        let errors = if needs_login { &COMMON_ERRORS[..] } else { &[StatusCode::SERVICE_UNAVAILABLE] };
        for status in errors.iter().chain(&self.extra_error) {
            operation.json_response::<ErrorBody>(*status);
        }
        (self.describe)(&mut operation);
        let mut operation = operation.finish(path);
        if sessions::is_public(path) {
            operation["security"] = json!([{}, { "password": [] }, { "token": [] }, { "session": [] }]);
        }
        // Generated clients derive their class and method names from the tag and the id.
        let path = path.trim_start_matches("/api");
        let name = path.replace('{', "by_").replace('}', "").replace(['/', '-', '.'], "_");
        operation["operationId"] = format!("{}{name}", self.method).into();
        operation["tags"] = json!([path.split('/').nth(1)]);
        operation["summary"] = self.summary.into();
        if !needs_login {
            operation["security"] = json!([]);
        }
        operation
    }
}

/// The OpenAPI document of all routes.
#[must_use]
pub fn document() -> Value {
    let (mut schemas, mut paths) = (Schemas::new(), json!({}));
    let groups = [crate::routes::probes(), crate::routes::metrics(), crate::routes::api()];
    for route in groups.iter().flat_map(|routes| &routes.described) {
        for path in route.paths {
            paths[path][route.method] = route.operation(path, &mut schemas);
        }
    }
    let description = "Compatible with RabbitMQ's management API. Later versions may add fields to responses. \
        With the header `X-Fairlead-Names: prefixed`, a `~` before a name in a path is removed.";
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Fairlead", "version": env!("CARGO_PKG_VERSION"), "description": description },
        "security": [{ "password": [] }, { "token": [] }, { "session": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas.finish(),
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic" },
                "token": { "type": "http", "scheme": "bearer" },
                "session": {
                    "type": "apiKey",
                    "in": "header",
                    "name": sessions::HEADER,
                    "description": "The secret from POST /api/session. The cookie of that response is also required.",
                },
            },
        },
    })
}

/// The OpenAPI document as JSON.
pub(crate) struct Document(&'static str);

impl IntoResponse for Document {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], self.0).into_response()
    }
}

impl Output for Document {
    fn describe(operation: &mut Operation<'_>) {
        operation.json_response::<Table>(StatusCode::OK);
    }
}

/// Returns the document. It is generated on the first request, so that it does not delay startup.
pub(crate) async fn show() -> Document {
    static TEXT: LazyLock<String> = LazyLock::new(|| document().to_string());
    Document(&TEXT)
}

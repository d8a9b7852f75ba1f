//! Derives an OpenAPI operation from the signature of a handler.
//!
//! Every parameter type of a handler implements [`Input`], and its return type implements [`Output`]. Untyped responses
//! such as `Response` and `StatusCode` deliberately do not, so a handler that returns one cannot be routed.

use super::schemas::Schemas;
use crate::AppState;
use crate::access::{BridgeOwner, By, Caller, Visible};
use crate::api::pages::Paging;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::NoContent;
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde_json::{Value, json};

/// An extractor. By default it adds nothing to the document.
pub(crate) trait Input {
    fn describe(_: &mut Operation<'_>) {}
}

/// The return type of a handler.
pub(crate) trait Output {
    fn describe(operation: &mut Operation<'_>);
}

/// A handler whose parameters and result can be described. `T` is axum's tuple of a marker and the parameter types.
pub(crate) trait Documented<T> {
    fn describe(operation: &mut Operation<'_>);
}

macro_rules! documented {
    ($($input:ident),*) => {
        impl<Function, Reply, Marker, $($input: Input),*> Documented<(Marker, $($input,)*)> for Function
        where
            Function: FnOnce($($input),*) -> Reply,
            Reply: Future<Output: Output>,
        {
            fn describe(operation: &mut Operation<'_>) {
                $($input::describe(operation);)*
                <Reply::Output as Output>::describe(operation);
            }
        }
    };
}

documented!();
documented!(A);
documented!(A, B);
documented!(A, B, C);
documented!(A, B, C, D);
documented!(A, B, C, D, E);
documented!(A, B, C, D, E, F);

/// An operation that is being described.
pub(crate) struct Operation<'a> {
    pub(crate) schemas: &'a mut Schemas,
    query: Vec<Value>,
    last_query: Vec<Value>,
    object: Value,
}

impl<'a> Operation<'a> {
    pub(super) fn new(schemas: &'a mut Schemas) -> Self {
        Operation { schemas, query: Vec::new(), last_query: Vec::new(), object: json!({}) }
    }

    /// Appends the fields of `T` to the query parameters.
    pub(crate) fn query<T: JsonSchema>(&mut self) {
        self.query.extend(query_parameters(&self.schemas.request_definition::<T>()));
    }

    /// Inserts the fields of `T` before the other query parameters. Generated clients may pass parameters by position.
    pub(crate) fn query_first<T: JsonSchema>(&mut self) {
        self.query.splice(..0, query_parameters(&self.schemas.request_definition::<T>()));
    }

    /// Puts the fields of `T` after all other query parameters, so that those keep their positions.
    pub(crate) fn query_last<T: JsonSchema>(&mut self) {
        self.last_query.extend(query_parameters(&self.schemas.request_definition::<T>()));
    }

    /// Sets the request body. It may be omitted if `T` has no required field.
    pub(crate) fn body<T: JsonSchema>(&mut self) {
        let required = self.schemas.request_definition::<T>().get("required").is_some();
        let schema = self.schemas.request::<T>();
        self.body_with_schema(&schema, required);
    }

    pub(crate) fn body_with_schema(&mut self, schema: &Value, required: bool) {
        self.object["requestBody"] =
            json!({ "required": required, "content": { "application/json": { "schema": schema } } });
    }

    pub(crate) fn empty_response(&mut self, status: StatusCode) {
        self.object["responses"][status.as_str()] = json!({ "description": status.canonical_reason() });
    }

    pub(crate) fn response(&mut self, status: StatusCode, media_type: &str, schema: &Value) {
        self.empty_response(status);
        self.object["responses"][status.as_str()]["content"] = json!({ media_type: { "schema": schema } });
    }

    /// Adds an optional header to a response that is already described.
    pub(crate) fn response_header(&mut self, status: StatusCode, name: &str, description: &str) {
        self.object["responses"][status.as_str()]["headers"][name] =
            json!({ "description": description, "schema": { "type": "string" } });
    }

    pub(crate) fn json_response<T: JsonSchema>(&mut self, status: StatusCode) {
        let schema = self.schemas.response::<T>();
        self.response(status, "application/json", &schema);
    }

    /// Returns the operation object, with a parameter for each placeholder in `path`.
    pub(super) fn finish(mut self, path: &str) -> Value {
        let segments = self.schemas.request_definition::<crate::routes::Segments>();
        let names = path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let in_path = names.map(|name| {
            let schema =
                segments["properties"].get(name).cloned().unwrap_or_else(|| json!({ "type": "string" }));
            json!({ "name": name, "in": "path", "required": true, "schema": schema })
        });
        self.object["parameters"] = in_path.chain(self.query).chain(self.last_query).collect();
        self.object
    }
}

fn query_parameters(group: &Value) -> Vec<Value> {
    let parameter = |(name, schema): (&String, &Value)| {
        let required = group["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        let description = schema.get("description").unwrap_or(&group["description"]);
        json!({ "name": name, "in": "query", "required": required, "schema": schema, "description": description })
    };
    group["properties"].as_object().into_iter().flatten().map(parameter).collect()
}

impl Input for State<AppState> {}
impl Input for Method {}
impl Input for HeaderMap {}
impl<T> Input for Extension<T> {}
impl<T> Input for Option<Extension<T>> {}
// Path parameters are taken from the path of the route.
impl<T> Input for Path<T> {}
impl<T> Input for Option<Path<T>> {}
// The response type determines which of these parameters apply.
impl Input for Paging {}
impl Input for BridgeOwner {}
impl Input for By {}
impl Input for Caller {}
impl Input for Visible {}

impl<T: JsonSchema> Input for Query<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.query::<T>();
    }
}

impl<T: JsonSchema> Output for Json<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.json_response::<T>(StatusCode::OK);
    }
}

impl Output for NoContent {
    fn describe(operation: &mut Operation<'_>) {
        operation.empty_response(StatusCode::NO_CONTENT);
    }
}

// All errors have the same body, and the route documents their statuses.
impl<T: Output, E> Output for Result<T, E> {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
    }
}

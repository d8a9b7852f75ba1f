//! Typed request bodies.
//!
//! Request types implement [`FromFields`] instead of `Deserialize`. They need RabbitMQ's lenient conversions, errors
//! that never repeat a password, and the memory accounting of [`Fields`].

use super::{BODY_BYTES, Fields};
use crate::answers::Fault;
use crate::openapi::{Input, Operation};
use crate::port::request_body::RequestBody;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use schemars::JsonSchema;
use std::marker::PhantomData;

/// The type of a request body.
pub(crate) trait FromFields: JsonSchema + Sized {
    /// Validates the fields. The error names the first invalid field.
    fn read(fields: &Fields) -> Result<Self, Fault>;
}

/// A JSON body that has been received but not validated. The handler calls [`Body::parse`] after it has checked the
/// path, so that a missing virtual host is reported before an invalid field.
pub(crate) struct Body<T>(Fields, PhantomData<fn() -> T>);

impl<T: FromFields> Body<T> {
    pub(crate) fn new(fields: Fields) -> Self {
        Body(fields, PhantomData)
    }

    pub(crate) fn parse(self) -> Result<T, Fault> {
        T::read(&self.0)
    }

    /// The fields, for validation that depends on more than the body.
    pub(crate) fn fields(&self) -> &Fields {
        &self.0
    }
}

impl<S: Sync, T: FromFields> FromRequestParts<S> for Body<T> {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Fault> {
        Fields::read(&RequestBody::from_request_parts(parts, state).await?, BODY_BYTES).await.map(Body::new)
    }
}

impl<T: FromFields> Input for Body<T> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<T>();
    }
}

/// A body of type `T` that the handler receives itself, because it may exceed [`BODY_BYTES`].
pub(crate) struct LargeBody<T>(pub(crate) RequestBody, pub(crate) PhantomData<fn() -> T>);

impl<S: Sync, T> FromRequestParts<S> for LargeBody<T> {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Fault> {
        Ok(LargeBody(RequestBody::from_request_parts(parts, state).await?, PhantomData))
    }
}

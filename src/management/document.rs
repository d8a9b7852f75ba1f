//! Bodies that hold free JSON beside their fields: the value of a parameter, the headers of a message.

use crate::answers::Fault;
use crate::api::{Fields, read_body};
use axum::extract::{FromRequest, Request};
use serde_json::Value;

/// The largest body that is read, in bytes.
const BODY_BYTES: usize = 1 << 20;

/// A JSON object, by its fields and as it is.
pub(crate) struct Document {
    pub(crate) fields: Fields,
    pub(crate) json: Value,
}

impl Document {
    pub(crate) fn parse(body: &[u8]) -> Result<Document, Fault> {
        let fields = Fields::parse(body)?;
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        // Only an empty body can fail here.
        Ok(Document { fields, json: serde_json::from_slice(body).unwrap_or_default() })
    }
}

impl<S: Sync> FromRequest<S> for Document {
    type Rejection = Fault;

    async fn from_request(request: Request, _: &S) -> Result<Document, Fault> {
        Document::parse(&read_body(request, BODY_BYTES).await?)
    }
}

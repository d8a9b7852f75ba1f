//! The JSON types of the API's responses. Handlers return them, and the OpenAPI document is derived from them.
//!
//! The name of a type is its schema name, which generated clients depend on. Doc comments on types and fields become
//! descriptions in the document. Request types, and response types that only one module uses, are next to their handlers.
//! The types that the operator and the command line share are in `fairlead_api`.
//!
//! - `access`: users, permissions and limits.
//! - `broker`: the overview and nodes.
//! - `clients`: connections, channels and consumers.
//! - `cluster`: the cluster status.
//! - `definitions`: the objects of an export.
//! - `health`: probes and health checks.
//! - `policies`: policies and parameters.
//! - `statistics`: counters with their rates and samples.
//! - `topology`: virtual hosts, queues, exchanges and bindings.

pub(crate) mod access;
pub(crate) mod broker;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod definitions;
pub(crate) mod exports;
pub(crate) mod health;
pub(crate) mod policies;
pub(crate) mod statistics;
pub(crate) mod topology;

use crate::answers::Fault;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::marker::PhantomData;

/// An object with arbitrary keys, such as an AMQP field table.
pub(crate) type Table = serde_json::Map<String, serde_json::Value>;

/// An empty object.
#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct Empty {}

/// A `T` that has been serialised already. Long responses hold their items in this form, because a field table takes
/// many times more memory as a tree than as JSON.
pub(crate) struct Serialised<T> {
    json: Box<RawValue>,
    of: PhantomData<fn() -> T>,
}

impl<T> Serialize for Serialised<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<T: JsonSchema> JsonSchema for Serialised<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        T::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}

impl<T: Serialize> Serialised<T> {
    pub(crate) fn new(value: &T) -> Result<Self, Fault> {
        Ok(Serialised {
            json: serde_json::value::to_raw_value(value).map_err(Fault::Serialise)?,
            of: PhantomData,
        })
    }

    /// Serialises the items one at a time.
    pub(crate) fn all(items: impl IntoIterator<Item = T>) -> Result<Vec<Self>, Fault> {
        items.into_iter().map(|item| Serialised::new(&item)).collect()
    }

    /// The length of the JSON, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.json.get().len()
    }
}

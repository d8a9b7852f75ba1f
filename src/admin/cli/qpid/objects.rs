//! Reads the broker's managed objects for the tools.

use super::{ToolError, connect};
use fairlead_client::amqp_0_10::Connection;
use fairlead_client::amqp_0_10::qmf::{Agent, Object, Values};
use fairlead_kernel::Value;
use std::time::Duration;

/// How long to wait for an answer of the agent. The same as in qpidtoollibs.
const PATIENCE: Duration = Duration::from_secs(10);

/// A connection to a broker's management agent.
pub struct Objects {
    connection: Connection,
    agent: Agent,
}

impl Objects {
    /// Connects to the broker.
    pub async fn open(broker: &str, tool: &str, patience: Option<u64>) -> Result<Objects, ToolError> {
        let mut connection = connect(broker, tool, patience).await?;
        let agent = Agent::open(&mut connection, PATIENCE).await?;
        Ok(Objects { connection, agent })
    }

    /// Returns all objects of a class.
    pub async fn all(&mut self, class: &str) -> Result<Vec<Object>, ToolError> {
        Ok(self.agent.objects(&mut self.connection, class).await?)
    }

    /// Returns the first object of a class, which is often the only one.
    pub async fn first(&mut self, class: &str) -> Result<Option<Object>, ToolError> {
        Ok(self.all(class).await?.into_iter().next())
    }

    /// Returns the object with this name.
    pub async fn named(&mut self, id: &str) -> Result<Option<Object>, ToolError> {
        Ok(self.agent.object(&mut self.connection, id).await?)
    }

    /// Calls a method.
    pub async fn call(&mut self, object: &str, method: &str, arguments: Values) -> Result<Values, ToolError> {
        Ok(self.agent.call(&mut self.connection, object, method, arguments).await?)
    }

    /// Closes the connection.
    pub async fn close(self) -> Result<(), ToolError> {
        Ok(self.connection.close().await?)
    }
}

/// Returns a property or statistic; void if it does not exist. A reference becomes the name that it refers
/// to.
pub fn value(object: &Object, name: &str) -> Value {
    object.get(name).map_or(Value::Void, referred)
}

/// Returns the value. A reference becomes the name that it refers to, without package and class.
pub fn referred(value: &Value) -> Value {
    let Value::Map(entries) = value else { return value.clone() };
    let name = entries.iter().find(|(name, _)| name == "_object_name");
    let Some(name) = name.and_then(|(_, value)| value.as_bytes()) else { return value.clone() };
    let name = String::from_utf8_lossy(name);
    Value::Text(name.splitn(3, ':').last().unwrap_or_default().to_owned())
}

/// Returns a property as text; empty if it is no text.
pub fn text(object: &Object, name: &str) -> String {
    match value(object, name) {
        Value::Text(text) => text,
        Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        _ => String::new(),
    }
}

/// Whether the value is true for Python.
pub fn is_true(value: &Value) -> bool {
    match value {
        Value::Void => false,
        Value::Boolean(value) => *value,
        Value::Text(text) => !text.is_empty(),
        Value::Bytes(bytes) => !bytes.is_empty(),
        Value::List(values) => !values.is_empty(),
        Value::Map(entries) => !entries.is_empty(),
        Value::Float32(number) => *number != 0.0,
        Value::Float64(number) => *number != 0.0,
        Value::Timestamp(seconds) => *seconds != 0,
        Value::UInt64(number) => *number != 0,
        Value::Decimal { mantissa, .. } => *mantissa != 0,
        Value::Int8(_)
        | Value::UInt8(_)
        | Value::Int16(_)
        | Value::UInt16(_)
        | Value::Int32(_)
        | Value::UInt32(_)
        | Value::Int64(_) => value.as_integer() != Some(0),
    }
}

/// The arguments of a queue, exchange or binding, in Python's order.
pub fn arguments(object: &Object) -> Values {
    let Some(Value::Map(entries)) = object.get("arguments") else { return Vec::new() };
    let keys: Vec<&str> = entries.iter().map(|(name, _)| &**name).collect();
    super::python::order(&keys).into_iter().map(|at| entries[at].clone()).collect()
}

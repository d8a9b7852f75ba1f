//! Resolves a will that stored data has in a queue of its own, instead of a record of the [owner](crate::owner).
//!
//! That queue has the MQTT exchange as its alternate, so it publishes the will when it expires or is deleted.

use super::Engine;
use crate::Fault;
use crate::session::queues::{Part, WILL_DELAY, WILL_KEY, argument_of};
use fairlead_kernel::session::Request;
use fairlead_kernel::{Refusal, Value};

/// Deletes the will without publishing it.
async fn discard(engine: &Engine) -> Result<(), Refusal> {
    let name = engine.name(Part::Will);
    match engine.ask(Request::PurgeQueue { name: name.clone() }).await {
        Ok(_) => engine.delete(&name, false).await,
        Err(Refusal::NotFound(..)) => Ok(()),
        Err(refusal) => Err(refusal),
    }
}

/// Checks that the user may publish the will that an earlier connection has left. A takeover publishes or discards it.
pub(super) async fn check(engine: &Engine) -> Result<(), Refusal> {
    let Some(queue) = engine.describe(&engine.name(Part::Will)).await? else { return Ok(()) };
    // Without a recorded key, it could be any.
    engine.check_publish(argument_of(&queue.settings, WILL_KEY).and_then(Value::as_text).unwrap_or("#")).await
}

/// Publishes the will that an earlier connection has left, unless it has a delay and the session is resumed.
pub(super) async fn resolve(engine: &Engine, is_resumed: bool) -> Result<(), Fault> {
    let name = engine.name(Part::Will);
    let Some(queue) = engine.describe(&name).await? else { return Ok(()) };
    let has_delay = argument_of(&queue.settings, WILL_DELAY).and_then(Value::as_integer) > Some(0);
    Ok(if has_delay && is_resumed { discard(engine).await } else { engine.delete(&name, false).await }?)
}

//! Publishes wills while a cluster has nodes that do not know the [owner](crate::owner), and resolves those that are left
//! from that time.
//!
//! The will of a stored session is also parked in a queue that has the MQTT exchange as its alternate. If the broker
//! crashes, or the will has a delay, that queue expires and thereby publishes it.

use super::{Engine, for_storage, retained};
use crate::Fault;
use crate::session::queues::{self, Part, RETAINED, RETAINING_EXCHANGE, WILL_DELAY, WILL_KEY, argument_of};
use crate::session::{WILL_KEEPER, Will};
use fairlead_kernel::session::{OwnedPublish, Request};
use fairlead_kernel::settings::{Destination, ExchangeKind};
use fairlead_kernel::{Refusal, Value};

/// How many seconds after a crash a will without a delay is published. The queue must not expire before it has its consumer.
const AFTER_CRASH: u32 = 5;

pub(super) async fn park(engine: &Engine, will: &mut Will) -> Result<(), Fault> {
    let (queue, expiry) = (engine.name(Part::Will), engine.with(|state| state.expiry));
    let mut exchange = engine.settings.exchange.as_str();
    if will.retain {
        retained::ensure_queue(engine).await?;
        engine.ask(queues::ensure_exchange(RETAINING_EXCHANGE, ExchangeKind::Fanout)).await?;
        for destination in
            [Destination::Queue(RETAINED.to_owned()), Destination::Exchange(exchange.to_owned())]
        {
            engine.ask(Request::Bind(queues::binding(RETAINING_EXCHANGE, destination, ""))).await?;
        }
        exchange = RETAINING_EXCHANGE;
    }
    // A will whose session has expired may still be waiting.
    engine.delete(&queue, false).await?;
    let seconds = if will.delay == 0 { AFTER_CRASH } else { will.delay.min(expiry) };
    engine.ensure(&queue, queues::for_will(exchange, seconds, will)).await?;
    engine.keep(WILL_KEEPER, &queue).await?;
    will.is_parked = true;
    // Its time to live begins when it is published.
    engine.publish(Some(&queue), OwnedPublish { time_to_live: None, ..for_storage(&will.publish) }).await
}

/// Deletes the parked will without publishing it.
pub(super) async fn discard(engine: &Engine) -> Result<(), Refusal> {
    let name = engine.name(Part::Will);
    match engine.ask(Request::PurgeQueue { name: name.clone() }).await {
        Ok(_) => engine.delete(&name, false).await,
        Err(Refusal::NotFound(..)) => Ok(()),
        Err(refusal) => Err(refusal),
    }
}

/// Checks that the user may publish the will that an earlier connection has left. A takeover publishes or discards it.
pub(super) async fn check_earlier(engine: &Engine) -> Result<(), Refusal> {
    let Some(queue) = engine.describe(&engine.name(Part::Will)).await? else { return Ok(()) };
    // Earlier versions did not record the key, so it could be any.
    engine.check_publish(argument_of(&queue.settings, WILL_KEY).and_then(Value::as_text).unwrap_or("#")).await
}

/// Publishes the will that an earlier connection has left, unless it has a delay and the session is resumed.
pub(super) async fn resolve_earlier(engine: &Engine, is_resumed: bool) -> Result<(), Fault> {
    let name = engine.name(Part::Will);
    let Some(queue) = engine.describe(&name).await? else { return Ok(()) };
    let has_delay = argument_of(&queue.settings, WILL_DELAY).and_then(Value::as_integer) > Some(0);
    Ok(if has_delay && is_resumed { discard(engine).await } else { engine.delete(&name, false).await }?)
}

/// Publishes a will now. If that fails, its parked copy remains.
pub(super) async fn publish(engine: &Engine, will: Will) -> Result<(), Fault> {
    if will.retain {
        // Current subscribers get the will even if there is no room to retain it.
        if let Some(fault) = retained::store(engine, &[&will.publish]).await?.pop().and_then(Fault::of_fate) {
            engine.with(|state| {
                state
                    .replies
                    .refusals
                    .push(format!("the will is only sent to current subscribers: {}", fault.text))
            });
        }
    }
    engine.publish(None, will.publish).await?;
    if will.is_parked {
        discard(engine).await?;
    }
    Ok(())
}

//! What follows the end of a connection: its will, and the end of its session. A new connection with the same client id
//! waits for this.

use super::{Engine, ledger, owner, retained, subscribe};
use crate::Fault;
use crate::session::CONSUMER;
use crate::session::queues::{self, EXPIRES, Part};
use fairlead_kernel::Refusal;
use fairlead_kernel::session::Request;

/// How a connection has ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ending {
    /// Whether the client has sent a normal DISCONNECT.
    pub(crate) discards_will: bool,
    /// Whether the DISCONNECT has changed the session's expiry interval.
    pub(crate) has_new_expiry: bool,
    /// Whether the session's queue has cancelled its consumer.
    pub(crate) is_cancelled: bool,
}

pub(crate) async fn finish(engine: Engine, ending: Ending) -> Result<(), Fault> {
    let (expiry, is_stored, has_epoch) = engine.with(|state| {
        retained::report_if_finished(state, engine.connection);
        (state.expiry, state.queue.as_ref().is_some_and(|it| it.is_durable), state.owner.stage().is_some())
    });
    let name = engine.name(Part::Stored);
    if is_stored && ending.is_cancelled && engine.describe(&name).await?.is_some() {
        // Another connection may have the session by now.
        return Ok(());
    }
    let ends_session = expiry == 0 || ending.is_cancelled;
    if has_epoch
        && !owner::close(&engine, if ends_session { 0 } else { expiry }, ending.discards_will).await?
        && is_stored
    {
        // The session belongs to another connection.
        return Ok(());
    }
    if ends_session {
        let shared: Vec<_> =
            engine.with(|state| state.filters.shared().iter().map(|it| it.filter.clone()).collect());
        subscribe::remove(&engine, &shared).await?;
    }
    if is_stored && ends_session {
        engine.ask_as_user(Request::Unsubscribe { consumer: CONSUMER }).await?;
        delete_stored(&engine).await?;
    } else if is_stored && ending.has_new_expiry {
        ledger::set_expiry(&engine).await?;
        engine.update(&name, queues::for_messages(&engine.settings, Some(expiry), None), &[EXPIRES]).await?;
    }
    Ok(())
}

/// Deletes a stored session, unless a connection holds it.
pub(super) async fn delete_stored(engine: &Engine) -> Result<(), Refusal> {
    let name = engine.name(Part::Stored);
    let bindings = engine.bindings(&name).await?;
    engine.delete(&name, true).await?;
    engine.delete(&engine.name(Part::Ledger), false).await?;
    for (filter, _) in bindings.iter().filter_map(|binding| queues::subscription_of(binding, 1)) {
        subscribe::delete_if_abandoned(engine, &filter).await?;
    }
    Ok(())
}

//! Logs a client in, takes its id from other connections, and resumes, ends or creates its session.

use super::{Engine, Retries, finish, ledger, owner, queued_will, retained, subscribe};
use crate::Fault;
use crate::codec::control::Options;
use crate::codec::replies::Accepted;
use crate::connection::{RECEIVE_MAXIMUM, TOPIC_ALIASES};
use crate::fault::reason;
use crate::session::queues::{
    self, EXPIRES, HAS_LEDGER, HAS_WITHDRAWN, IS_INCOMPLETE, OWNER, Part, argument_of,
};
use crate::session::{CONSUMER, MAIN, Queue, Will};
use crate::topic::Filter;
use fairlead_kernel::session::{ClaimScope, ClientId, Reply, Request, Transport};
use fairlead_kernel::settings::{Binding, ExchangeKind, QueueSettings};
use fairlead_kernel::{Refusal, SessionId, Value};
use std::sync::Arc;

const STILL_IN_USE: &str = "an earlier connection still holds the session; connect again";

/// What the procedure needs of a CONNECT packet.
pub(crate) struct Hello {
    pub(crate) transport: Transport,
    pub(crate) user: String,
    pub(crate) password: Option<Vec<u8>>,
    pub(crate) is_id_assigned: bool,
    pub(crate) is_clean: bool,
    /// Whether the client has asked for a longer expiry interval than it gets.
    pub(crate) is_expiry_lowered: bool,
    pub(crate) will: Option<Will>,
}

/// A stored session that exists.
struct Found {
    settings: QueueSettings,
    /// Its bindings, and the subscriptions that they store.
    subscriptions: Vec<(Binding, Filter, Options)>,
}

impl Found {
    /// Whether an imported session may lack a subscription. RabbitMQ writes both `a/b` and `a.b` as the key `a.b`.
    fn may_be_incomplete(&self) -> bool {
        let is_ambiguous = argument_of(&self.settings, OWNER).is_none()
            && self.subscriptions.iter().any(|(binding, ..)| binding.key.contains('.'));
        self.settings.reservation.is_none()
            && (is_ambiguous || argument_of(&self.settings, IS_INCOMPLETE).is_some())
    }
}

pub(crate) async fn connect(engine: Engine, hello: Hello) -> Result<(), Fault> {
    log_in(&engine, &hello).await?;
    check_exchange(&engine).await?;
    let (name, expiry) = (engine.name(Part::Stored), engine.with(|state| state.expiry));
    if let Some(will) = &hello.will {
        engine.check_publish(&will.publish.message.routing_key).await?;
    }
    if expiry > 0 {
        engine.check(&name, None).await?;
    }
    let found = if hello.is_id_assigned {
        engine.ask(Request::ClaimClientId(ClaimScope::Generated)).await?;
        None
    } else {
        claim(&engine, &name).await?;
        find(&engine, &name).await?
    };
    // A client subscribes again if its session is reported as new. It still gets the stored messages.
    let must_subscribe = found.as_ref().is_some_and(Found::may_be_incomplete);
    let is_present = match found {
        Some(_) if hello.is_clean => end_earlier(&engine).await.map(|()| false)?,
        Some(found) => resume(&engine, &name, found).await?,
        None if hello.is_id_assigned => false,
        // A will in a queue can outlast its session.
        None => queued_will::resolve(&engine, false).await.map(|()| false)?,
    };
    if expiry > 0 && !is_present {
        engine.ensure(&name, settings_of(&engine)).await?;
        attach(&engine, &name).await?;
    }
    if !hello.is_id_assigned || expiry > 0 || hello.will.is_some() {
        let unfinished = owner::open(&engine, hello.will.as_ref(), is_present).await?;
        retained::resume(&engine, unfinished).await?;
    }
    engine.with(|state| {
        if !state.is_closed {
            state.has_will = hello.will.is_some();
            state.replies.accept(&Accepted {
                is_present: is_present && !must_subscribe,
                session_expiry: hello.is_expiry_lowered.then_some(expiry),
                assigned_id: hello.is_id_assigned.then_some(&state.client_id),
                receive_maximum: RECEIVE_MAXIMUM,
                topic_aliases: TOPIC_ALIASES,
                packet_size: engine.settings.packet_size,
            });
            ledger::continue_exchanges(state);
            state.outbound.is_paused = false;
        }
    });
    Ok(())
}

async fn log_in(engine: &Engine, hello: &Hello) -> Result<(), Fault> {
    let client = Arc::new(ClientId { name: engine.with(|state| Arc::clone(&state.client_id)) });
    let is_user =
        engine.ask(Request::Identify { client, user: hello.user.clone() }).await? == Reply::UserFound(true);
    let (vhost, user) = hello.user.rsplit_once(':').filter(|_| !is_user).unwrap_or(("/", &hello.user));
    let login = engine.settings.common.login(&hello.transport, user, hello.password.as_deref(), vhost);
    let login = login.map_err(|text| Fault::new(reason::BAD_LOGIN, text))?;
    let Reply::Authenticated { user } = engine.state.ask(SessionId(0), login).await? else {
        return Err(Refusal::LoginRefused.into());
    };
    engine.with(|state| (state.user, state.vhost) = (Some(user), vhost.to_owned()));
    engine.state.ask(SessionId(0), Request::OpenVirtualHost { name: vhost.to_owned() }).await?;
    engine.state.tell(MAIN, Request::OpenSession);
    Ok(())
}

async fn check_exchange(engine: &Engine) -> Result<(), Fault> {
    let name = &engine.settings.exchange;
    match engine.ask(Request::DescribeExchange { name: name.clone() }).await? {
        Reply::ExchangeDescribed(Some(exchange)) if exchange.kind == ExchangeKind::Topic => Ok(()),
        _ => Err(Fault::unavailable(&format!(
            "the virtual host has no topic exchange '{name}' (mqtt.exchange)"
        ))),
    }
}

/// Ends the other connections with the client's id, and waits until they are gone.
async fn claim(engine: &Engine, name: &str) -> Result<(), Fault> {
    let (mut scope, mut retries) = (ClaimScope::OwnUser, Retries::default());
    loop {
        match engine.ask(Request::ClaimClientId(scope)).await {
            Err(Refusal::InExclusiveUse(_)) => retries.pause(engine, STILL_IN_USE).await?,
            Err(Refusal::InUse(..)) => {
                return Err(Fault::unavailable("a newer connection has claimed the client id"));
            }
            Err(Refusal::Locked(_)) if scope == ClaimScope::OwnUser => {
                // The filters and the will of a temporary session are not known here, so both could be any.
                let found = find(engine, name).await?;
                if found.is_none() {
                    engine.check(name, Some("#")).await.map_err(of_another_user)?;
                }
                if found.is_none_or(|found| queues::may_end_with_connection(&found.settings)) {
                    engine.check_publish("#").await.map_err(of_another_user)?;
                }
                scope = ClaimScope::AllUsers;
            }
            result => return Ok(result.map(drop)?),
        }
    }
}

fn of_another_user(refusal: Refusal) -> Fault {
    let Fault { reason, text } = refusal.into();
    Fault::new(reason, format!("the client id belongs to another user: {text}"))
}

/// Reads a stored session. It fails if the session is another user's, and this one may not read all of it or
/// publish its will.
async fn find(engine: &Engine, name: &str) -> Result<Option<Found>, Fault> {
    let Some(queue) = engine.describe(name).await? else { return Ok(None) };
    let bindings = engine.bindings(name).await?.into_iter();
    let with_subscription =
        |binding| queues::subscription_of(&binding, 1).map(|(filter, options)| (binding, filter, options));
    let found =
        Found { settings: queue.settings, subscriptions: bindings.filter_map(with_subscription).collect() };
    if engine
        .with(|state| argument_of(&found.settings, OWNER).and_then(Value::as_text) != state.user.as_deref())
    {
        engine.check(name, None).await.map_err(of_another_user)?;
        for (_, filter, _) in &found.subscriptions {
            subscribe::check(engine, name, filter).await.map_err(of_another_user)?;
        }
        queued_will::check(engine).await.map_err(of_another_user)?;
        if let Some(key) = owner::earlier_will_key(engine).await? {
            engine.check_publish(&key).await.map_err(of_another_user)?;
        }
    }
    Ok(Some(found))
}

async fn end_earlier(engine: &Engine) -> Result<(), Fault> {
    let mut retries = Retries::default();
    loop {
        match finish::delete_stored(engine).await {
            Err(Refusal::InUse(..)) => retries.pause(engine, STILL_IN_USE).await?,
            result => break result?,
        }
    }
    // The end of a session publishes a will that was waiting.
    queued_will::resolve(engine, false).await
}

fn settings_of(engine: &Engine) -> QueueSettings {
    engine.with(|state| queues::for_messages(&engine.settings, Some(state.expiry), state.user.as_deref()))
}

/// Becomes the only consumer of the session's queue, which keeps other connections out even across a partition.
async fn attach(engine: &Engine, name: &str) -> Result<(), Fault> {
    let mut retries = Retries::default();
    loop {
        match engine.consume(CONSUMER, name, true, true).await {
            Err(Refusal::InExclusiveUse(_) | Refusal::InUse(..)) => {
                retries.pause(engine, STILL_IN_USE).await?
            }
            Err(Refusal::NotFound(..)) => {
                return Err(Fault::unavailable("the session has just ended; connect again"));
            }
            result => break result?,
        }
    }
    engine.with(|state| {
        state.queue = Some(Queue { name: name.to_owned(), is_durable: true, acknowledges: true });
        state.ledger = Some(Box::default());
    });
    Ok(())
}

/// Returns whether the session still exists.
async fn resume(engine: &Engine, name: &str, found: Found) -> Result<bool, Fault> {
    attach(engine, name).await?;
    // An earlier connection may have changed the session while this one waited for it.
    let found = find(engine, name).await?.unwrap_or(found);
    queued_will::resolve(engine, true).await?;
    let wanted = settings_of(engine);
    let is_changed =
        [EXPIRES, OWNER].iter().any(|name| argument_of(&found.settings, name) != argument_of(&wanted, name));
    if argument_of(&found.settings, HAS_LEDGER).is_some() {
        ledger::load(engine).await?;
    }
    let is_imported = found.settings.reservation.is_none();
    if found.settings.alternate.is_some() {
        return Err(Fault::new(
            reason::NOT_AUTHORIZED,
            format!("queue '{name}' has an alternate exchange, so it cannot be a session"),
        ));
    }
    if argument_of(&found.settings, HAS_WITHDRAWN).is_some()
        || argument_of(&found.settings, OWNER) != argument_of(&wanted, OWNER)
    {
        engine.note_withdrawal().await?;
    }
    if is_changed || is_imported {
        ledger::set_expiry(engine).await?;
        // This also reserves a queue that another client has declared, which must not get the session's messages.
        let removed: &[&str] = if is_imported {
            &["x-dead-letter-exchange", "x-dead-letter-routing-key", IS_INCOMPLETE, queues::AWAITS_CLIENT]
        } else {
            &[]
        };
        engine.update(name, wanted, &[&[EXPIRES, OWNER], removed].concat()).await?;
    }
    for (binding, filter, options) in found.subscriptions {
        subscribe::restore(engine, binding, filter, options).await?;
    }
    if is_imported {
        adopt_sibling(engine).await?;
    }
    Ok(true)
}

/// RabbitMQ has a second queue for the subscriptions with QoS 0. They move to the session's queue.
async fn adopt_sibling(engine: &Engine) -> Result<(), Fault> {
    let sibling = engine.name(Part::Temporary);
    if engine.describe(&sibling).await?.is_none() {
        return Ok(());
    }
    engine.check(&sibling, None).await?;
    for binding in engine.bindings(&sibling).await? {
        if let Some((filter, options)) = queues::subscription_of(&binding, 0) {
            subscribe::add(engine, filter, options).await?;
        }
    }
    Ok(engine.delete(&sibling, false).await?)
}

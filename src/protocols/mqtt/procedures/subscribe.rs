//! Adds and removes subscriptions. Each is a binding of the session's queue.

use super::{Engine, retained};
use crate::Fault;
use crate::codec::control::Options;
use crate::codec::replies::FilterResults;
use crate::codec::{Version, kind};
use crate::fault::reason;
use crate::session::filters::Subscription;
use crate::session::queues::{self, AWAITS_CLIENT, IS_INCOMPLETE, MEMBERS_EXCHANGE, Part};
use crate::session::{CONSUMER, Queue};
use crate::topic::{Filter, SHARE_PREFIX};
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::{
    Binding, Destination, ExchangeKind, QueueSettings, RESERVED_EXCHANGES, SUSPENDED_EXCHANGE,
};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal};
use std::collections::{BTreeMap, BTreeSet};

/// The most filters in one change of the topology, which is one proposal in a cluster.
const MAX_BATCH: usize = 64;

fn invalid_filter() -> Fault {
    Fault::new(
        reason::INVALID_FILTER,
        "invalid filter, expected '+' and a final '#' as whole levels, or $share/GROUP/FILTER",
    )
}

/// A filter of a SUBSCRIBE packet with its options. The filter is `None` if it is invalid.
type Requested = (Option<Filter>, Options);

/// Reads a filter. An error closes the connection.
fn parse(text: &str, mut options: Options, version: Version) -> Result<Requested, Fault> {
    let filter = Filter::parse(text);
    if filter.is_none() && version != Version::V5 {
        return Err(invalid_filter());
    }
    if filter.as_ref().is_some_and(|filter| filter.shared_queue.is_some()) {
        if options.no_local {
            return Err(Fault::protocol("a shared subscription cannot have No Local"));
        }
        // QoS 2 would tie a message to one member.
        options.qos = options.qos.min(1);
    }
    Ok((filter, options))
}

pub(crate) async fn subscribe(
    engine: Engine,
    id: u16,
    filters: Vec<(Box<str>, Options)>,
) -> Result<(), Fault> {
    let (version, is_bridge) = engine.with(|state| {
        state.outbound.is_paused = true;
        (state.replies.version, state.filters.is_bridge)
    });
    // A repeated filter is bound once, with its last options, so the work has the bound of `mqtt.subscriptions`.
    let (mut distinct, mut indexes, mut requested) = (Vec::new(), BTreeMap::new(), Vec::new());
    for (text, options) in filters {
        let (filter, mut options) = parse(&text, options, version)?;
        options.no_local |= is_bridge && !text.starts_with(SHARE_PREFIX);
        options.retain_as_published |= is_bridge;
        let index = *indexes.entry(text).or_insert(distinct.len());
        match distinct.get_mut(index) {
            Some((_, earlier)) => *earlier = options,
            None => distinct.push((filter, options)),
        }
        requested.push((index, options));
    }
    let (mut added, mut results) = (add_all(&engine, &distinct).await, FilterResults::default());
    let (mut reads, mut new) = (BTreeMap::new(), BTreeSet::new());
    for (index, options) in requested {
        if let ((Some(filter), _), Ok(is_new)) = (&distinct[index], &mut added[index]) {
            let is_new = std::mem::take(is_new);
            if filter.shared_queue.is_none()
                && (options.retain_handling == 0 || (options.retain_handling == 1 && is_new))
            {
                reads.insert(index, filter.key.clone());
                new.extend(is_new.then(|| filter.key.clone()));
            }
        }
        results.push(added[index].clone().map(|_| options.qos));
    }
    retained::schedule(&engine, reads.into_values().collect(), &new).await?;
    engine.with(|state| {
        state.replies.answer_filters(kind::SUBACK, id, &results);
        state.outbound.is_paused = false;
    });
    Ok(())
}

/// Checks the permissions for a subscription of the session with this `queue`.
pub(super) async fn check(engine: &Engine, queue: &str, filter: &Filter) -> Result<(), Refusal> {
    check_as(engine, queue, None, filter).await
}

async fn check_as(
    engine: &Engine,
    queue: &str,
    alias: Option<String>,
    filter: &Filter,
) -> Result<(), Refusal> {
    engine.check_as(queue, alias, Some(&filter.key)).await?;
    match &filter.shared_queue {
        Some(shared) => engine.check(shared, None).await,
        None => Ok(()),
    }
}

fn queue_name(engine: &Engine) -> String {
    let existing = engine.with(|state| state.queue.as_ref().map(|queue| queue.name.clone()));
    // The number makes the name unique, so a reconnect never waits for the deletion of the old queue.
    existing.unwrap_or_else(|| format!("{}.{:x}", engine.name(Part::Temporary), engine.connection.0))
}

/// Adds or replaces a subscription.
pub(super) async fn add(engine: &Engine, filter: Filter, options: Options) -> Result<(), Fault> {
    add_batch(engine, &[(Some(filter), options)]).await.into_iter().try_for_each(|result| result.map(drop))
}

/// Adds or replaces subscriptions with different filters. Returns for each whether it is new.
async fn add_all(engine: &Engine, requested: &[Requested]) -> Vec<Result<bool, Fault>> {
    // A shared filter needs further changes. It ends its batch, so that an outage cannot leave later ones half added.
    let batches: Vec<_> = requested
        .split_inclusive(|(filter, _)| filter.as_ref().is_some_and(|it| it.shared_queue.is_some()))
        .flat_map(|filters| filters.chunks(MAX_BATCH))
        .collect();
    let mut results = Vec::new();
    for batch in batches {
        let added = add_batch(engine, batch).await;
        results.extend_from_slice(&added);
        if let Some(outage) =
            added.into_iter().filter_map(Result::err).find(|it| it.reason == reason::SERVER_UNAVAILABLE)
        {
            // Each further batch would wait for its own timeout.
            results.resize(requested.len(), Err(outage));
            break;
        }
    }
    results
}

async fn add_batch(engine: &Engine, batch: &[Requested]) -> Vec<Result<bool, Fault>> {
    let (queue, mut count) = (queue_name(engine), engine.with(|state| state.filters.len()));
    let (mut results, mut admitted) = (Vec::new(), Vec::new());
    for (filter, options) in batch {
        let Some(filter) = filter else {
            results.push(Err(invalid_filter()));
            continue;
        };
        let result = admit(engine, &queue, (filter, options.qos), count).await;
        if let Ok(is_new) = result {
            count += usize::from(is_new);
            admitted.push((filter, *options));
        }
        results.push(result);
    }
    if admitted.is_empty() {
        return results;
    }
    let bound = bind(engine, &queue, &admitted).await;
    for (result, (filter, options)) in results.iter_mut().filter(|result| result.is_ok()).zip(admitted) {
        let started = if bound.is_ok() { start(engine, filter, options).await } else { bound.clone() };
        if let Err(refusal) = started {
            *result = Err(refusal.into());
        }
    }
    results
}

/// Checks that a session with `count` subscriptions may have this one. Returns whether it is new.
async fn admit(
    engine: &Engine,
    queue: &str,
    (filter, qos): (&Filter, u8),
    count: usize,
) -> Result<bool, Fault> {
    filter.check_supported()?;
    let is_new = engine.with(|state| state.filters.get(filter).is_none());
    if is_new && count >= engine.settings.subscriptions as usize {
        let text = format!(
            "the session has reached its limit of {} subscriptions (mqtt.subscriptions)",
            engine.settings.subscriptions
        );
        return Err(Fault::new(reason::QUOTA_EXCEEDED, text));
    }
    // Permissions that were written for RabbitMQ know a temporary queue by the QoS of the subscription.
    let is_stored = engine.with(|state| state.queue.as_ref().is_some_and(|queue| queue.is_durable));
    let alias = (!is_stored).then(|| engine.name(if qos == 0 { Part::Temporary } else { Part::Stored }));
    check_as(engine, queue, alias, filter).await?;
    Ok(is_new)
}

/// Creates the bindings of subscriptions in one change, together with the queue of a temporary session that has none.
async fn bind(engine: &Engine, queue: &str, subscriptions: &[(&Filter, Options)]) -> Result<(), Refusal> {
    if subscriptions.iter().any(|(filter, _)| filter.shared_queue.is_some()) {
        engine.ask(queues::ensure_exchange(MEMBERS_EXCHANGE, ExchangeKind::Direct)).await?;
    }
    let acknowledges = subscriptions.iter().any(|(_, options)| options.qos > 0);
    let current = engine.with(|state| state.queue.as_ref().map(|queue| queue.acknowledges));
    if acknowledges && current == Some(false) {
        engine.ask_as_user(Request::Unsubscribe { consumer: CONSUMER }).await?;
        engine.with(|state| state.queue = None);
        consume_temporary(engine, queue, true).await?;
    }
    let settings = current.is_none().then(|| {
        let settings =
            engine.with(|state| queues::for_messages(&engine.settings, None, state.user.as_deref()));
        Box::new(QueueSettings { exclusive: Some(ConnectionId(0)), ..settings })
    });
    let bindings = subscriptions
        .iter()
        .map(|(filter, options)| queues::binding_of(&engine.settings.exchange, queue, filter, *options))
        .collect();
    let removed = suspended_bindings(engine, subscriptions.iter().map(|(filter, _)| *filter));
    engine.ask(Request::ReplaceBindings { queue: queue.to_owned(), settings, bindings, removed }).await?;
    if current.is_none()
        && let Err(refusal) = consume_temporary(engine, queue, acknowledges).await
    {
        // Otherwise the queue would collect messages for subscriptions that were refused.
        if engine.with(|state| state.filters.len() == 0) {
            engine.delete(queue, false).await?;
        }
        return Err(refusal);
    }
    Ok(())
}

async fn consume_temporary(engine: &Engine, name: &str, acknowledges: bool) -> Result<(), Refusal> {
    engine.consume(CONSUMER, name, true, acknowledges).await?;
    engine.with(|state| state.queue = Some(Queue { name: name.to_owned(), is_durable: false, acknowledges }));
    Ok(())
}

/// Starts a subscription that has its binding.
async fn start(engine: &Engine, filter: &Filter, options: Options) -> Result<(), Refusal> {
    let consumer = match engine.with(|state| state.filters.get(filter).map(|it| it.consumer)) {
        Some(consumer) => consumer,
        None => match join(engine, filter).await {
            Ok(consumer) => consumer,
            Err(refusal) => return unbind(engine, std::slice::from_ref(filter)).await.and(Err(refusal)),
        },
    };
    engine.with(|state| state.filters.insert(Subscription { filter: filter.clone(), options, consumer }));
    Ok(())
}

/// Starts the consumer of a shared subscription, if the filter is one.
async fn join(engine: &Engine, filter: &Filter) -> Result<Option<ConsumerId>, Refusal> {
    let Some(queue) = &filter.shared_queue else { return Ok(None) };
    let (settings, consumer) = (&engine.settings, engine.with(|state| state.filters.next_consumer()));
    let mut attempts = 0..3;
    loop {
        ensure_shared(engine, queue, filter).await?;
        match engine.consume(consumer, queue, false, true).await {
            // The last member has just left, and deleted the queue.
            Err(Refusal::NotFound(..)) if attempts.next().is_some() => {}
            result => break result?,
        }
    }
    let binding = queues::binding(&settings.exchange, Destination::Queue(queue.clone()), &filter.key);
    if let Err(refusal) = engine.ask(Request::Bind(binding)).await {
        engine.ask_as_user(Request::Unsubscribe { consumer }).await?;
        return Err(refusal);
    }
    Ok(Some(consumer))
}

/// Continues a stored subscription, or suspends it while it is not permitted. A client whose session is present does not
/// subscribe again, so a removal would outlast the correction of a wrong permission.
pub(super) async fn restore(
    engine: &Engine,
    binding: Binding,
    filter: Filter,
    options: Options,
) -> Result<(), Fault> {
    let queue = queue_name(engine);
    let active = queues::binding_of(&engine.settings.exchange, &queue, &filter, options);
    // A binding without arguments is an operator's or RabbitMQ's.
    let is_own = binding.source == active.source || !binding.arguments.is_empty();
    let replace = |wanted: Option<Binding>| async {
        if wanted.as_ref().is_some_and(|it| it.source == binding.source) {
            return Ok(());
        }
        let (bindings, removed) =
            (Vec::from_iter(wanted), vec![(binding.source.clone(), binding.key.clone())]);
        if bindings.iter().any(|it| it.source.starts_with(RESERVED_EXCHANGES)) {
            engine.ask(queues::ensure_exchange(&bindings[0].source, ExchangeKind::Direct)).await?;
        }
        engine
            .ask(Request::ReplaceBindings { queue: queue.clone(), settings: None, bindings, removed })
            .await
            .map(drop)
    };
    match check(engine, &queue, &filter).await {
        // A crash has interrupted the change of its binding.
        Ok(()) if engine.with(|state| state.filters.get(&filter).is_some()) => {
            if binding.source == SUSPENDED_EXCHANGE {
                replace(None).await?;
            }
        }
        Ok(()) => {
            // It was suspended, or the setting `mqtt.exchange` has changed.
            if is_own {
                replace(Some(active)).await?;
            }
            let consumer = join(engine, &filter).await?;
            engine.with(|state| state.filters.insert(Subscription { filter, options, consumer }));
        }
        Err(refusal @ Refusal::Forbidden(_)) => {
            engine.note_withdrawal().await?;
            replace(is_own.then(|| queues::suspended_binding_of(&queue, &filter, options))).await?;
            let result = if is_own { "suspended" } else { "removed" };
            engine.with(|state| {
                state
                    .replies
                    .refusals
                    .push(format!("the stored filter '{}' is {result}: {refusal}", filter.text()));
                state.filters.suspended.extend(is_own.then(|| filter.name().to_owned()));
            });
        }
        Err(refusal) => return Err(refusal.into()),
    }
    Ok(())
}

/// The exchanges and keys of the bindings that these filters have if they are suspended.
fn suspended_bindings<'f>(
    engine: &Engine,
    filters: impl Iterator<Item = &'f Filter>,
) -> Vec<(String, String)> {
    let suspended = filters.filter(|it| engine.with(|state| state.filters.suspended.contains(it.name())));
    suspended.map(|it| (SUSPENDED_EXCHANGE.to_owned(), it.name().to_owned())).collect()
}

pub(crate) async fn unsubscribe(engine: Engine, id: u16, filters: Vec<Box<str>>) -> Result<(), Fault> {
    let (mut results, mut seen, mut existing) = (FilterResults::default(), BTreeSet::new(), Vec::new());
    for text in filters {
        let filter = Filter::parse(&text)
            .filter(|filter| engine.with(|state| state.filters.contains(filter)) && seen.insert(text));
        results.push(Ok(if filter.is_some() { reason::SUCCESS } else { reason::NO_SUBSCRIPTION_EXISTED }));
        existing.extend(filter);
    }
    // A failure closes the connection, because the UNSUBACK of MQTT 3 cannot report it.
    remove(&engine, &existing).await?;
    engine.with(|state| state.replies.answer_filters(kind::UNSUBACK, id, &results));
    Ok(())
}

async fn unbind(engine: &Engine, filters: &[Filter]) -> Result<(), Refusal> {
    let removed = filters
        .iter()
        .map(|it| (queues::source_of(&engine.settings.exchange, it).to_owned(), it.name().to_owned()))
        .chain(suspended_bindings(engine, filters.iter()))
        .collect();
    let queue = queue_name(engine);
    match engine.ask(Request::ReplaceBindings { queue, settings: None, bindings: Vec::new(), removed }).await
    {
        // The bindings of a deleted queue are deleted too.
        Ok(_) | Err(Refusal::NotFound(..)) => Ok(()),
        Err(refusal) => Err(refusal),
    }
}

pub(super) async fn remove(engine: &Engine, filters: &[Filter]) -> Result<(), Refusal> {
    for batch in filters.chunks(MAX_BATCH) {
        unbind(engine, batch).await?;
        for filter in batch {
            if let Some(consumer) = engine.with(|state| state.filters.get(filter)?.consumer) {
                engine.ask_as_user(Request::Unsubscribe { consumer }).await?;
            }
            engine.with(|state| {
                state.filters.remove(filter);
                state.retained.waiting.retain(|read| read.key != filter.name());
            });
            delete_if_abandoned(engine, filter).await?;
        }
    }
    Ok(())
}

/// Deletes the queue of a shared subscription if no session is a member any more.
pub(super) async fn delete_if_abandoned(engine: &Engine, filter: &Filter) -> Result<(), Refusal> {
    let Some(name) = &filter.shared_queue else { return Ok(()) };
    let search = Request::FindBinding {
        exchange: MEMBERS_EXCHANGE.to_owned(),
        queue: None,
        key: Some(name.clone()),
        arguments: None,
    };
    if matches!(engine.ask(search).await?, Reply::BindingFound(found) if found.key_matched) {
        return Ok(());
    }
    // Migrated members have no binding until they subscribe again, so their queue is left to expire.
    if engine
        .describe(name)
        .await?
        .is_some_and(|it| queues::argument_of(&it.settings, IS_INCOMPLETE).is_some())
    {
        return Ok(());
    }
    match engine.delete(name, true).await {
        // A new member has just joined.
        Err(Refusal::InUse(..)) => Ok(()),
        result => result,
    }
}

/// Creates the queue of a shared subscription, or reserves one that a migration has declared.
async fn ensure_shared(engine: &Engine, queue: &str, filter: &Filter) -> Result<(), Refusal> {
    let wanted = || queues::for_messages(&engine.settings, Some(engine.settings.session_expiry), None);
    engine.ensure(queue, wanted()).await?;
    let Some(found) = engine.describe(queue).await?.filter(|it| it.settings.reservation.is_none()) else {
        return Ok(());
    };
    // Any client can set the argument, so the queue must have no other way in or out.
    let is_own = |it: &Binding| it.source == *engine.settings.exchange && it.key == filter.key;
    if queues::argument_of(&found.settings, AWAITS_CLIENT).is_none()
        || found.consumers > 0
        || found.settings.alternate.is_some()
        || found.settings.limits.dead_letter_exchange.is_some()
        || !engine.bindings(queue).await?.iter().all(is_own)
    {
        return Err(Refusal::Forbidden(format!(
            "sharing queue '{queue}', which another client has declared,"
        )));
    }
    engine.update(queue, wanted(), &[AWAITS_CLIENT]).await
}

//! Adds and removes subscriptions. Each is a binding of the session's queue.

use super::Engine;
use crate::Fault;
use crate::codec::control::Options;
use crate::codec::replies::FilterResults;
use crate::codec::{Version, kind};
use crate::fault::reason;
use crate::session::filters::{Filters, Subscription};
use crate::session::queues::{self, MEMBERS_EXCHANGE, Part};
use crate::session::{CONSUMER, Queue};
use crate::topic::Filter;
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::{Binding, Destination, ExchangeKind, QueueSettings};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal};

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

/// How many filters at the start of `requested` are bound in one change. A repeated filter begins the next batch. A
/// filter that needs further changes ends its batch, so that an outage cannot leave later ones half added.
fn batch_length(filters: &Filters, requested: &[Requested]) -> usize {
    for (index, (filter, options)) in requested.iter().enumerate().take(MAX_BATCH) {
        let Some(valid) = filter else { continue };
        if requested[..index].iter().any(|(earlier, _)| earlier == filter) {
            return index;
        }
        if valid.shared_queue.is_some() || filters.get(valid).is_some_and(|it| it.options != *options) {
            return index + 1;
        }
    }
    requested.len().min(MAX_BATCH)
}

pub(crate) async fn subscribe(
    engine: Engine,
    id: u16,
    filters: Vec<(Box<str>, Options)>,
) -> Result<(), Fault> {
    let version = engine.with(|state| {
        state.outbound.is_paused = true;
        state.replies.version
    });
    let requested: Vec<_> = filters
        .into_iter()
        .map(|(text, options)| parse(&text, options, version))
        .collect::<Result<_, _>>()?;
    let (mut results, mut outage, mut rest) = (FilterResults::default(), None::<Fault>, requested.as_slice());
    while !rest.is_empty() {
        let batch;
        (batch, rest) = rest.split_at(engine.with(|state| batch_length(&state.filters, rest)));
        let added = match &outage {
            // Each further batch would wait for its own timeout.
            Some(fault) => vec![Err(fault.clone()); batch.len()],
            None => add_batch(&engine, batch).await,
        };
        for ((filter, options), result) in batch.iter().zip(added) {
            match (filter, &result) {
                (Some(filter), Ok(is_new)) => request_retained(&engine, filter, *options, *is_new),
                (_, Err(fault)) if fault.reason == reason::SERVER_UNAVAILABLE => outage = Some(fault.clone()),
                _ => {}
            }
            results.push(result.map(|_| options.qos));
        }
    }
    engine.with(|state| {
        state.replies.answer_filters(kind::SUBACK, id, &results);
        state.outbound.is_paused = false;
    });
    Ok(())
}

/// Schedules the read of a subscription's retained messages, if its options ask for them.
fn request_retained(engine: &Engine, filter: &Filter, options: Options, is_new: bool) {
    if filter.shared_queue.is_none()
        && (options.retain_handling == 0 || (options.retain_handling == 1 && is_new))
    {
        engine.with(|state| {
            state.retained.waiting.retain(|(other, _)| *other != filter.key);
            state.retained.waiting.push_back((filter.key.clone(), options));
        });
    }
}

/// Checks the permissions for a subscription of the session with this `queue`.
pub(super) async fn check(engine: &Engine, queue: &str, filter: &Filter) -> Result<(), Refusal> {
    engine.check(queue, Some(&filter.key)).await?;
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

/// Adds or replaces the subscriptions of a [batch](batch_length). Returns for each whether it is new.
async fn add_batch(engine: &Engine, batch: &[Requested]) -> Vec<Result<bool, Fault>> {
    let (queue, mut count) = (queue_name(engine), engine.with(|state| state.filters.len()));
    let (mut results, mut admitted) = (Vec::new(), Vec::new());
    for (filter, options) in batch {
        let Some(filter) = filter else {
            results.push(Err(invalid_filter()));
            continue;
        };
        let result = admit(engine, &queue, filter, count).await;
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
        let started =
            if bound.is_ok() { start(engine, &queue, filter, options).await } else { bound.clone() };
        if let Err(refusal) = started {
            *result = Err(refusal.into());
        }
    }
    results
}

/// Checks that a session with `count` subscriptions may have this one. Returns whether it is new.
async fn admit(engine: &Engine, queue: &str, filter: &Filter, count: usize) -> Result<bool, Fault> {
    filter.check_supported()?;
    let is_new = engine.with(|state| state.filters.get(filter).is_none());
    if is_new && count >= engine.settings.subscriptions as usize {
        let text = format!(
            "the session has reached its limit of {} subscriptions (mqtt.subscriptions)",
            engine.settings.subscriptions
        );
        return Err(Fault::new(reason::QUOTA_EXCEEDED, text));
    }
    check(engine, queue, filter).await?;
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
    let declaration = current.is_none().then(|| {
        let settings =
            engine.with(|state| queues::for_messages(&engine.settings, None, state.user.as_deref()));
        (queue.to_owned(), Box::new(QueueSettings { exclusive: Some(ConnectionId(0)), ..settings }))
    });
    let bindings = subscriptions
        .iter()
        .map(|(filter, options)| queues::binding_of(&engine.settings.exchange, queue, filter, *options))
        .collect();
    engine.ask(Request::BindAll { declaration, bindings }).await?;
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

/// Starts a subscription that has its binding. A binding with earlier options is removed only now, so that no message
/// is missed.
async fn start(engine: &Engine, queue: &str, filter: &Filter, options: Options) -> Result<(), Refusal> {
    let binding = || queues::binding_of(&engine.settings.exchange, queue, filter, options);
    let earlier = engine.with(|state| state.filters.get(filter).map(|it| (it.options, it.consumer)));
    let consumer = match earlier {
        Some((_, consumer)) => consumer,
        None => match join(engine, filter).await {
            Ok(consumer) => consumer,
            Err(refusal) => return engine.ask(Request::Unbind(binding())).await.and(Err(refusal)),
        },
    };
    engine.with(|state| state.filters.insert(Subscription { filter: filter.clone(), options, consumer }));
    if earlier.is_some_and(|(earlier, _)| earlier != options) {
        let Binding { source, destination, key, .. } = binding();
        let Reply::Bindings(all) = engine.ask(Request::ListBindings { source, destination, key }).await?
        else {
            return Ok(());
        };
        for other in all
            .into_iter()
            .filter(|other| queues::subscription_of(other, 1).is_some_and(|(_, its)| its != options))
        {
            engine.ask(Request::Unbind(other)).await?;
        }
    }
    Ok(())
}

/// Starts the consumer of a shared subscription, if the filter is one.
async fn join(engine: &Engine, filter: &Filter) -> Result<Option<ConsumerId>, Refusal> {
    let Some(queue) = &filter.shared_queue else { return Ok(None) };
    let (settings, consumer) = (&engine.settings, engine.with(|state| state.filters.next_consumer()));
    let mut attempts = 0..3;
    loop {
        engine.ensure(queue, queues::for_messages(settings, Some(settings.session_expiry), None)).await?;
        if engine.describe(queue).await?.is_some_and(|found| found.settings.reservation.is_none()) {
            return Err(Refusal::Forbidden(format!(
                "sharing queue '{queue}', which another client has declared,"
            )));
        }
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

/// Continues a stored subscription, or removes it if it is no longer permitted.
pub(super) async fn restore(
    engine: &Engine,
    binding: Binding,
    filter: Filter,
    options: Options,
) -> Result<(), Fault> {
    match check(engine, &queue_name(engine), &filter).await {
        // A crash has interrupted the change of its options.
        Ok(()) if engine.with(|state| state.filters.get(&filter).is_some()) => {}
        Ok(()) => {
            let wanted = queues::binding_of(&engine.settings.exchange, &queue_name(engine), &filter, options);
            // The setting `mqtt.exchange` has changed. A binding without arguments is an operator's or RabbitMQ's.
            if binding.source != wanted.source && !binding.arguments.is_empty() {
                engine.ask(Request::Bind(wanted)).await?;
                engine.ask(Request::Unbind(binding)).await?;
            }
            let consumer = join(engine, &filter).await?;
            engine.with(|state| state.filters.insert(Subscription { filter, options, consumer }));
        }
        Err(refusal @ Refusal::Forbidden(_)) => {
            engine.note_withdrawal().await?;
            engine.with(|state| {
                state
                    .replies
                    .refusals
                    .push(format!("the stored filter '{}' is removed: {refusal}", filter.text()));
            });
            engine.ask(Request::Unbind(binding)).await?;
            delete_if_abandoned(engine, &filter).await?;
        }
        Err(refusal) => return Err(refusal.into()),
    }
    Ok(())
}

pub(crate) async fn unsubscribe(engine: Engine, id: u16, filters: Vec<Box<str>>) -> Result<(), Fault> {
    let mut results = FilterResults::default();
    for text in filters {
        let filter =
            Filter::parse(&text).filter(|filter| engine.with(|state| state.filters.get(filter).is_some()));
        if let Some(filter) = &filter {
            // A failure closes the connection, because the UNSUBACK of MQTT 3 cannot report it.
            remove(&engine, filter).await?;
        }
        results.push(Ok(if filter.is_some() { reason::SUCCESS } else { reason::NO_SUBSCRIPTION_EXISTED }));
    }
    engine.with(|state| state.replies.answer_filters(kind::UNSUBACK, id, &results));
    Ok(())
}

pub(super) async fn remove(engine: &Engine, filter: &Filter) -> Result<(), Refusal> {
    let source = if filter.shared_queue.is_some() { MEMBERS_EXCHANGE } else { &engine.settings.exchange };
    engine
        .ask(Request::UnbindKey {
            source: source.to_owned(),
            queue: queue_name(engine),
            key: filter.name().to_owned(),
        })
        .await?;
    if let Some(consumer) = engine.with(|state| state.filters.get(filter)?.consumer) {
        engine.ask_as_user(Request::Unsubscribe { consumer }).await?;
    }
    engine.with(|state| {
        state.filters.remove(filter);
        state.retained.waiting.retain(|(key, _)| key != filter.name());
    });
    delete_if_abandoned(engine, filter).await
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
    match engine.delete(name, true).await {
        // A new member has just joined.
        Err(Refusal::InUse(..)) => Ok(()),
        result => result,
    }
}

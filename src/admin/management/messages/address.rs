//! Chooses the queue, the exchange and the routing key of a transferred message.
//!
//! A dead letter is routed by its routing key, so the address decides whether the message survives its next failure.

use super::Failure;
use super::session::Session;
use crate::answers::Fault;
use fairlead_engine::WithDeaths;
use fairlead_engine::auth::needs::Right;
use fairlead_kernel::QueueId;
use fairlead_kernel::hops::PARKED_ADDRESS;
use fairlead_kernel::message::{Death, DeathReason, HeadReader, Message};
use fairlead_kernel::queue::would_cycle;
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::{Order, is_parking_queue};
use fairlead_kernel::topology::{Targets, Topology};
use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// An exchange and a routing key.
type Address = [Box<str>; 2];

/// Where a message ends after a failure, from the best case to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    /// It returns to the queue in which it has failed.
    Returns,
    /// Another queue keeps it, or its queue has no dead-letter exchange, so that the key does not matter.
    Kept,
    Dropped,
}

/// Addresses the messages of one batch.
pub(super) struct Addresser<'a> {
    session: &'a Session,
    topology: Arc<Topology>,
    source: &'a str,
    /// The request's field `keep_routing_key`.
    keeps_routing_key: Option<bool>,
    queue_names: OnceCell<HashMap<QueueId, Box<str>>>,
}

impl<'a> Addresser<'a> {
    pub(super) fn new(
        session: &'a Session,
        source: &'a str,
        keeps_routing_key: Option<bool>,
    ) -> Result<Addresser<'a>, Failure> {
        let topology = session.connection.topology().ok_or(Fault::StaleCursor)?;
        Ok(Addresser { session, topology, source, keeps_routing_key, queue_names: OnceCell::new() })
    }

    /// Gives a message its new address, and returns its queue. Without a `destination`, that is the queue in which the
    /// message failed. An error says why the message must stay where it is.
    pub(super) fn address(
        &self,
        message: &mut Message,
        destination: Option<&str>,
    ) -> Result<String, Failure> {
        let deaths = match message.overlay.as_ref().filter(|it| !it.deaths.is_empty()) {
            Some(overlay) => overlay.deaths.clone(),
            // A dead letter that was published again, for example by a bridge, has its history in its headers.
            None => self.reader(message).history(&message.head).deaths,
        };
        let (queue, on_arrival) = match destination {
            Some(destination) => (destination.into(), None),
            None => self.work_queue(message, &deaths)?,
        };
        let order = self.topology.queue(&queue).map(|it| &it.settings().order);
        if destination.is_none() && matches!(order, Some(Order::LastValue { .. })) {
            return Err(Fault::Body(format!(
                "the message could replace a newer one in the last-value queue '{queue}': move it there if that is intended"
            ))
            .into());
        }
        let in_queue =
            deaths.iter().find(|death| death.queue == queue).and_then(address_before).or(on_arrival);
        // The queue's dead-letter route may have changed since the message failed there.
        let in_queue = in_queue.filter(|[_, key]| {
            self.keeps_routing_key.is_some() || self.fate(message, &queue, key) != Fate::Dropped
        });
        let address = match (self.keeps_routing_key, in_queue) {
            (Some(false), _) => by_name(&queue),
            (_, Some(address)) => self.permitted(address)?,
            (_, None) => self.address_in_other_queue(message, &deaths, &queue)?,
        };
        [message.exchange, message.routing_key] = address;
        self.end_cycles(message, &queue);
        Ok(queue.into())
    }

    fn reader(&self, message: &Message) -> &dyn HeadReader {
        self.session.broker.readers().of(message.origin)
    }

    /// Consumers may trust the address. A refusal of the publish would leave a part of its batch in both queues.
    fn permitted(&self, address: Address) -> Result<Address, Failure> {
        self.session.connection.caller().permit(&[Right::Write.topic(&address[0], &address[1])])?;
        Ok(address)
    }

    /// The queue in which a message failed, which is not the waiting queue of a retry loop. If the message has never
    /// been dead-lettered there, the result includes the address with which it arrived.
    fn work_queue(
        &self,
        message: &Message,
        deaths: &[Death],
    ) -> Result<(Box<str>, Option<Address>), Failure> {
        let latest =
            deaths.first().ok_or_else(|| Fault::Body("the message is not a dead letter".to_owned()))?;
        if let Some(failure) = self.failure_before_waiting(deaths) {
            return Ok((failure.queue.clone(), None));
        }
        // A worker can also publish to the waiting queue itself. Only that queue's route then leads to the work queue.
        let was_published_again = message.overlay.as_ref().is_none_or(|it| it.deaths.is_empty());
        let is_parked = was_published_again && latest.reason == DeathReason::Expired;
        let address = self.address_after(latest).filter(|_| is_parked);
        let mut targets = address.as_ref().map(|it| self.route(message, it)).unwrap_or_default();
        if address.is_some() && targets.is_empty() {
            let queue = &latest.queue;
            return Err(Fault::Body(format!(
                "the message last waited in queue '{queue}', which now leads to no queue"
            ))
            .into());
        }
        targets.retain(|it| {
            self.topology.queue(it).is_some_and(|it| it.settings().delayed_exchange().is_none())
        });
        match targets[..] {
            [only] if only != self.source => Ok((only.into(), address)),
            [_, _, ..] if !targets.contains(&self.source) => Err(Fault::Body(format!(
                "the message last waited in queue '{}', which leads to several queues: move it to one of them",
                latest.queue
            ))
            .into()),
            _ => Ok((latest.queue.clone(), None)),
        }
    }

    /// The latest failure at a consumer, if the message has since only expired in the queues that this failure led to.
    fn failure_before_waiting<'d>(&self, deaths: &'d [Death]) -> Option<&'d Death> {
        let failure = deaths.iter().position(|death| death.reason != DeathReason::Expired)?;
        let is_chain =
            deaths[..=failure].windows(2).all(|it| address_before(&it[0]) == self.address_after(&it[1]));
        Some(&deaths[failure]).filter(|it| is_chain && it.reason != DeathReason::Displaced)
    }

    /// The address for a queue in which the message has no usable earlier address. Unless the request insists on the
    /// message's own address, it is the one with the best [`Fate`] that the user may write to.
    fn address_in_other_queue(
        &self,
        message: &Message,
        deaths: &[Death],
        queue: &str,
    ) -> Result<Address, Failure> {
        let current = [message.exchange.clone(), message.routing_key.clone()];
        if queue == self.source {
            return self.permitted(current).or_else(|refusal| match self.keeps_routing_key {
                Some(_) => Err(refusal),
                None => Ok(by_name(queue)),
            });
        }
        let latest = deaths.first().filter(|death| death.reason != DeathReason::Expired);
        let failure = self.failure_before_waiting(deaths).or(latest);
        let original = self.address_before_parking(message).or_else(|| address_before(failure?));
        if self.keeps_routing_key.is_some() {
            return self.permitted(original.unwrap_or(current));
        }
        let record = self.topology.queue(queue);
        // The engine refuses this address for a reserved queue, whose subscription may not match the message.
        if record.is_none_or(|it| it.settings().reservation.is_some()) {
            return Ok(by_name(queue));
        }
        let has_own_key = record.is_some_and(|it| it.effective_limits().dead_letter_key.is_some());
        let fate = |[_, key]: &Address| if has_own_key { Fate::Kept } else { self.fate(message, queue, key) };
        let mut candidates: Vec<_> = original
            .into_iter()
            .chain([current, by_name(queue)])
            .map(|address| (fate(&address), address))
            .collect();
        candidates.retain(|(fate, _)| *fate != Fate::Dropped);
        candidates.sort_by_key(|(fate, _)| *fate);
        candidates.into_iter().find_map(|(_, address)| self.permitted(address).ok()).ok_or_else(|| {
            Fault::Body(format!(
                "the dead-letter exchange of queue '{queue}' would drop the message if it failed there: bind a queue \
                 for its routing key, or use --keep-routing-key (keep_routing_key) to move it anyway"
            ))
            .into()
        })
    }

    /// What would happen to the message if it failed in `queue` with this key. It passes through each queue in which
    /// messages expire into a dead-letter exchange, such as the waiting queue of a retry loop.
    fn fate(&self, message: &Message, queue: &str, key: &str) -> Fate {
        let Some(first) = self.dead_letter_address(queue, key) else { return Fate::Kept };
        let (mut reached, mut pending, mut fate) = (BTreeSet::new(), vec![first], Fate::Dropped);
        while let Some(address) = pending.pop() {
            for target in self.route(message, &address).into_iter().filter(|it| reached.insert(*it)) {
                let has_expiry =
                    self.topology.queue(target).is_some_and(|it| it.effective_limits().message_ttl.is_some());
                match self.dead_letter_address(target, &address[1]).filter(|_| has_expiry) {
                    _ if target == queue => return Fate::Returns,
                    Some(next) => pending.push(next),
                    None => fate = Fate::Kept,
                }
            }
        }
        fate
    }

    /// The address of a message at the source of the bridge that has parked it.
    fn address_before_parking(&self, message: &Message) -> Option<Address> {
        if !is_parking_queue(&message.routing_key) {
            return None;
        }
        let [exchange, key] = PARKED_ADDRESS.map(|name| self.reader(message).header(&message.head, name));
        deliverable([exchange?.as_text()?.into(), key?.as_text()?.into()])
    }

    /// The address that a death has given to the message, by the queue's current settings.
    fn address_after(&self, death: &Death) -> Option<Address> {
        self.dead_letter_address(&death.queue, death.routing_keys.first()?).and_then(deliverable)
    }

    /// The address of a queue's dead letter that had this key. `None` if the queue has no dead-letter exchange.
    fn dead_letter_address(&self, queue: &str, key: &str) -> Option<Address> {
        let limits = self.topology.queue(queue)?.effective_limits();
        Some([
            limits.dead_letter_exchange.as_deref()?.into(),
            limits.dead_letter_key.as_deref().unwrap_or(key).into(),
        ])
    }

    /// The queues that the message would reach as a dead letter with this address.
    fn route(&self, message: &Message, [exchange, key]: &Address) -> Vec<&str> {
        let reader = &WithDeaths { reader: self.reader(message), overlay: message.overlay.as_deref() };
        let (head, mut targets) = (&message.head, Targets::default());
        let has_extra_keys = message.overlay.as_ref().is_none_or(|it| !it.extra_keys_removed);
        let extra = if has_extra_keys { reader.extra_keys(head, true) } else { Vec::new() };
        let keys: Vec<&str> = std::iter::once(&**key).chain(extra.iter().map(String::as_str)).collect();
        let _ = self.topology.route_internally(
            exchange,
            &Routable { keys: &keys, reader, head, seed: 0 },
            &mut targets,
        );
        let names = self
            .queue_names
            .get_or_init(|| self.topology.queues().map(|it| (it.id(), Box::from(&**it.name()))).collect());
        targets.queues().iter().filter_map(|id| Some(&**names.get(id)?)).collect()
    }

    /// Removes the deaths in the queues that the next failure in `queue` leads to, if they would make the broker drop
    /// the message as part of a cycle. A transfer interrupts a cycle, as a publish does.
    fn end_cycles(&self, message: &mut Message, queue: &str) {
        let Some(overlay) = &message.overlay else { return };
        let history = || self.reader(message).history(&message.head);
        let is_obstacle = |name: &str| name != queue && would_cycle(overlay, name, history);
        if !overlay.deaths.iter().any(|death| is_obstacle(&death.queue)) {
            return;
        }
        let (mut reached, mut pending) = (BTreeSet::new(), vec![(queue, message.routing_key.clone())]);
        while let Some((queue, key)) = pending.pop() {
            let Some(address) = self.dead_letter_address(queue, &key) else { continue };
            let targets = self.route(message, &address).into_iter().filter(|it| reached.insert(*it));
            pending.extend(targets.map(|it| (it, address[1].clone())));
        }
        reached.retain(|name| is_obstacle(name));
        if let Some(overlay) = &mut message.overlay {
            overlay.deaths.retain(|it| it.reason == DeathReason::Rejected || !reached.contains(&*it.queue));
        }
    }
}

fn by_name(queue: &str) -> Address {
    ["".into(), queue.into()]
}

/// The address with which the message had entered the queue of this death.
fn address_before(death: &Death) -> Option<Address> {
    deliverable([death.exchange.clone(), death.routing_keys.first()?.clone()])
}

/// Publishers can write the headers that record an address, and no protocol can deliver a longer name.
fn deliverable(address: Address) -> Option<Address> {
    address.iter().all(|name| name.len() <= 255).then_some(address)
}

//! The invariant `features`: a client whose own node keeps running does not notice that the leader of its queue fails.
//! Every message arrives once, within the consumer's prefetch limit and by the rule of its queue.

use super::probe::{Probe, priority_of};
use crate::cluster::Bug;
use crate::cluster::world::{World, pick};
use crate::message::{KEY_HEADER, key_of};
use crate::oracle::Checked;
use crate::oracle::cluster::demand;
use fairlead_kernel::extensions::Extensions;
use fairlead_kernel::selector::Selector;
use fairlead_kernel::session::{Request, Unsettled};
use fairlead_kernel::settings::{Argument, ConsumerSettings, Order, QueueKind, QueueSettings};
use fairlead_kernel::{ConsumerId, Value};
use std::collections::BTreeSet;

const FAILURES: usize = 3;
const STEPS_BETWEEN: usize = 80;
const DELAYED_BURST: usize = 4;
/// In milliseconds.
const MAX_DELAY: u64 = 20_000;
const MAX_UNACKED: usize = 3;
/// Deliveries per second, with a burst of one.
const RATE: u64 = 5;
/// This many deliveries can arrive together whatever the rate is: the prefetch of both consumers, and the burst.
const BUNCHED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Feature {
    Priorities,
    LastValues,
    Groups,
    Selectors,
    SingleActive,
    MaxUnacked,
    /// The queue is paused from the start, and resumed after the last failure.
    Paused,
    /// A fair queue with one message in progress for each key.
    Fair,
    /// Deduplication alone. Half of the other queues have it too.
    Deduplicated,
    /// The queue gets its limit on messages in progress by a change in place.
    Updated,
    Rate,
    /// A stream, whose consumer must get every offset once and in order.
    Stream,
    /// Its messages are delayed, in bursts that form runs on the nodes with little memory.
    Delayed,
}

/// What the client knows about one queue. Its consumers have consecutive ids, beginning with an even one.
struct Queue {
    feature: Feature,
    /// Whether each publish is followed by the repetition of an earlier one.
    deduplicates: bool,
    /// The messages that were published and have not arrived.
    waiting: BTreeSet<u64>,
    held: Vec<(u64, Unsettled)>,
    /// The highest priority among the confirmed messages when the last delivery was settled.
    least_priority: u8,
    is_paused: bool,
    published: Vec<u64>,
    arrivals: Vec<u64>,
}

impl Feature {
    fn settings(self, deduplicates: bool) -> QueueSettings {
        let order = match self {
            Feature::Priorities => Order::Priority { levels: 3 },
            Feature::LastValues => Order::LastValue { key: KEY_HEADER.to_owned() },
            _ => Order::Fifo,
        };
        let group_header = (self == Feature::Groups).then(|| KEY_HEADER.to_owned());
        let argument = match self {
            Feature::MaxUnacked => Some(("x-max-unacked", MAX_UNACKED as i64)),
            Feature::Fair => Some(("x-max-unacked-per-key", 1)),
            Feature::Rate => Some(("x-max-delivery-rate", RATE.cast_signed())),
            _ => None,
        };
        let window = deduplicates.then_some(("x-deduplication-window", 3_600_000));
        let arguments = argument.into_iter().chain(window).map(|(name, number)| Argument {
            name: name.into(),
            value: Value::Int64(number),
            compared: false,
        });
        let fair = Extensions { fair_key: Some(KEY_HEADER.to_owned()), ..Extensions::default() };
        QueueSettings {
            arguments: arguments.collect(),
            kind: if self == Feature::Stream { QueueKind::Stream } else { QueueKind::Classic },
            extensions: (self == Feature::Fair).then(|| fair.into()),
            order,
            group_header,
            single_active_consumer: self == Feature::SingleActive,
            ..QueueSettings::default()
        }
    }

    /// The number of consumers, which is also the prefetch limit of each.
    fn width(self) -> u32 {
        if matches!(self, Feature::Priorities | Feature::LastValues | Feature::Stream) { 1 } else { 2 }
    }
}

impl Queue {
    fn open(world: &mut World, probe: &mut Probe, feature: Feature) -> Checked<Queue> {
        let (name, leader) = (format!("{feature:?}"), 1 + world.random.below(2) as usize);
        let deduplicates = feature == Feature::Deduplicated || world.random.below(2) == 0;
        let settings = if world.witness.bug == Bug::FeatureIgnored {
            QueueSettings::default()
        } else {
            feature.settings(deduplicates)
        };
        probe.declare(world, name.clone(), leader, settings)?;
        if feature == Feature::Updated {
            let (settings, arguments) =
                (Box::new(Feature::MaxUnacked.settings(false)), vec!["x-max-unacked".to_owned()]);
            probe.ask(world, Request::UpdateQueue { name: name.clone(), settings, arguments })?;
        }
        for side in 0..feature.width() {
            let selector = Selector::parse(&format!("{KEY_HEADER} / 2 = {side}")).ok().flatten();
            let settings = Box::new(ConsumerSettings {
                acknowledge: true,
                window: Some(feature.width()),
                selector: selector.filter(|_| feature == Feature::Selectors),
                ..ConsumerSettings::default()
            });
            let consumer = ConsumerId(2 + 2 * feature as u32 + side);
            probe.ask(world, Request::Subscribe { consumer, queue: name.clone(), settings })?;
        }
        let mut queue = Queue {
            feature,
            deduplicates,
            waiting: BTreeSet::new(),
            held: Vec::new(),
            least_priority: 0,
            is_paused: false,
            published: Vec::new(),
            arrivals: Vec::new(),
        };
        queue.set_paused(world, probe, feature == Feature::Paused)?;
        Ok(queue)
    }

    fn set_paused(&mut self, world: &mut World, probe: &mut Probe, is_paused: bool) -> Checked {
        if std::mem::replace(&mut self.is_paused, is_paused) == is_paused {
            return Ok(());
        }
        probe.ask(world, Request::PauseQueue { name: format!("{:?}", self.feature), is_paused })
    }

    fn deliver(&mut self, id: u64, delivery: Unsettled, now: u64) -> Checked {
        let has_same_key = |other: &u64| key_of(*other) == key_of(id);
        let (own, others): (Vec<&(u64, Unsettled)>, Vec<_>) =
            self.held.iter().partition(|it| it.1.consumer == delivery.consumer);
        let mut older = self.waiting.range(..id);
        let follows_rule = match self.feature {
            Feature::Priorities => {
                priority_of(id) >= self.least_priority && older.all(|it| priority_of(*it) < priority_of(id))
            }
            // A value that is older than a delivered one no longer counts as waiting.
            Feature::LastValues => true,
            // A second copy is no longer waiting.
            Feature::Deduplicated | Feature::Delayed => true,
            Feature::Stream => {
                older.next().is_none()
                    && delivery.sequence.stream_offset() == Some(self.arrivals.len() as u64)
            }
            Feature::Groups => !older.any(has_same_key) && !others.iter().any(|it| has_same_key(&it.0)),
            Feature::Selectors => {
                delivery.consumer.is_some_and(|it| it.0 % 2 == key_of(id).cast_unsigned() / 2)
            }
            Feature::SingleActive => older.next().is_none() && others.is_empty(),
            Feature::Fair => !older.any(has_same_key) && !self.held.iter().any(|it| has_same_key(&it.0)),
            Feature::MaxUnacked | Feature::Updated => self.held.len() < MAX_UNACKED,
            Feature::Paused => !self.is_paused,
            Feature::Rate => {
                let earlier = self.arrivals.iter().rev().skip(BUNCHED);
                earlier.zip(1..).all(|(time, intervals)| time + intervals * 1000 / RATE <= now)
            }
        };
        demand(
            "features",
            follows_rule && own.len() < self.feature.width() as usize && self.waiting.contains(&id),
            format_args!(
                "{:?} delivers {id} as {delivery:?}; held: {:?}; waiting: {:?}",
                self.feature, self.held, self.waiting
            ),
        )?;
        let is_replaced =
            |other: &u64| self.feature == Feature::LastValues && *other < id && has_same_key(other);
        self.waiting.retain(|other| *other != id && !is_replaced(other));
        self.held.push((id, delivery));
        self.arrivals.push(now);
        Ok(())
    }

    fn settle_one(&mut self, world: &mut World, probe: &mut Probe) {
        if !self.held.is_empty() {
            let confirmed = self.waiting.iter().filter(|id| !probe.unconfirmed.contains_key(id));
            self.least_priority = confirmed.map(|id| priority_of(*id)).max().unwrap_or(0);
            probe.accept(world, self.held.remove(0).1);
        }
    }
}

fn receive(world: &mut World, probe: &mut Probe, queues: &mut [Queue]) -> Checked {
    probe.receive(world)?;
    probe.received.drain(..).try_for_each(|(id, delivery)| {
        world.witness.note("feature delivery", format_args!("message {id}, {delivery:?}"));
        queues[delivery.consumer.map_or(0, |it| it.0 as usize / 2 - 1)].deliver(
            id,
            delivery,
            world.witness.time.now(),
        )
    })?;
    // Its consumers must be faster than the rate, or their prefetch would be the limit.
    for queue in queues.iter_mut().filter(|queue| queue.feature == Feature::Rate) {
        (0..queue.held.len()).for_each(|_| queue.settle_one(world, probe));
    }
    Ok(())
}

/// Publishes a little more than it settles.
fn work(world: &mut World, probe: &mut Probe, queues: &mut [Queue]) -> Checked {
    for _ in 0..STEPS_BETWEEN {
        let queue = &mut queues[world.random.below(queues.len() as u64) as usize];
        if world.random.below(5) < 3 {
            let name = format!("{:?}", queue.feature);
            let id = probe.publish(world, &name)?;
            queue.waiting.insert(id);
            for _ in (0..DELAYED_BURST).filter(|_| queue.feature == Feature::Delayed) {
                let delay = world.random.below(MAX_DELAY);
                queue.waiting.insert(probe.publish_delayed(world, &name, delay)?);
            }
            if queue.deduplicates {
                queue.published.push(id);
                let earlier = queue.published[world.random.below(queue.published.len() as u64) as usize];
                probe.send(world, &name, earlier, (None, 0))?;
            }
        } else {
            queue.settle_one(world, probe);
        }
        let time = world.random.below(8);
        world.pass(time)?;
        receive(world, probe, queues)?;
    }
    Ok(())
}

/// A delay becomes a time on the publisher's node, and ends by the clock of the leader, which may be behind.
fn wait_for_slowest_clock(world: &mut World) -> Checked {
    let clocks: Vec<_> =
        world.machines.iter_mut().filter_map(|it| Some(it.process.as_mut()?.now())).collect();
    let lag = clocks.iter().map(|clock| clocks[0].since(*clock)).max().unwrap_or_default();
    world.witness.note("clock lag", format_args!("{lag:?}"));
    world.pass(lag.as_millis() as u64)
}

pub(super) fn run(world: &mut World) -> Checked {
    use Feature::{
        Deduplicated, Delayed, Fair, Groups, LastValues, MaxUnacked, Paused, Priorities, Rate, Selectors,
        SingleActive, Stream, Updated,
    };
    let mut probe = Probe::connect(world, 0)?;
    let features = [
        Priorities,
        LastValues,
        Groups,
        Selectors,
        SingleActive,
        MaxUnacked,
        Paused,
        Fair,
        Deduplicated,
        Updated,
        Rate,
        Stream,
        Delayed,
    ]
    .into_iter();
    let mut queues = features.map(|it| Queue::open(world, &mut probe, it)).collect::<Checked<Vec<_>>>()?;
    for _ in 0..FAILURES {
        work(world, &mut probe, &mut queues)?;
        let leaders =
            world.processes().skip(1).filter(|(_, it)| it.handle.groups().iter().any(|group| group.leads));
        let leaders: Vec<usize> = leaders.map(|(node, _)| node).collect();
        let node = pick(&mut world.random, leaders).unwrap_or(1);
        match world.random.below(3) {
            0 => world.stop_process(node),
            kind => world.end_process(node, kind == 1),
        }
        work(world, &mut probe, &mut queues)?;
        world.heal()?;
    }
    wait_for_slowest_clock(world)?;
    queues.iter_mut().try_for_each(|queue| queue.set_paused(world, &mut probe, false))?;
    let mut result = Ok(());
    world.wait_for(|world| {
        result = receive(world, &mut probe, &mut queues);
        queues.iter_mut().for_each(|queue| queue.settle_one(world, &mut probe));
        let left: Vec<_> =
            queues.iter().flat_map(|queue| &queue.waiting).chain(probe.unconfirmed.keys()).collect();
        demand(
            "features",
            result.is_err() || left.is_empty(),
            format_args!("{left:?} are lost or unconfirmed"),
        )
    })?;
    probe.close(world);
    result
}

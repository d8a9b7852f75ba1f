//! Throughput: publishers, queues and consumers in several shapes, in a steady flow.

use super::Report;
use super::objects::{Objects, with_objects};
use super::watch::{Endless, beside};
use crate::error::Error;
use crate::flow::{Acknowledge, Batches, Lane, Progress, consume, publish};
use crate::measure::{Metric, Sample, Stopwatch};
use crate::period;
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::{Credit, Template};
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::{BasicProperties, basic, queue};
use fairlead_client::{Connection, PublishTemplate};
use std::rc::Rc;

/// Who publishes and consumes what.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    routing: Routing,
    body_size: usize,
}

#[derive(Clone, Copy, Debug)]
enum Routing {
    /// So many times a publisher, a queue and a consumer of its own.
    Pairs(usize),
    /// One publisher, a fanout exchange, so many queues with a consumer each.
    FanOut(usize),
    /// One publisher, one queue, so many consumers.
    Shared(usize),
    /// One publisher, a topic exchange with so many bindings, ten queues, one consumer each.
    Topic(usize),
    /// Like `Topic`, with a headers exchange.
    Headers(usize),
    /// One publisher, a fanout exchange with so many bindings to one queue, one consumer.
    FanOutBindings(usize),
}

/// Queues of [`Routing::Topic`].
const TOPIC_QUEUES: usize = 10;

/// Routing keys that are used in turn with [`Routing::Topic`].
const TOPIC_KEYS: usize = 1_000;

impl Shape {
    /// `count` times a publisher, a queue and a consumer.
    pub const fn pairs(count: usize, body_size: usize) -> Self {
        Self { routing: Routing::Pairs(count), body_size }
    }

    /// One publisher to `count` queues with a consumer each.
    pub const fn fan_out(count: usize, body_size: usize) -> Self {
        Self { routing: Routing::FanOut(count), body_size }
    }

    /// `count` consumers of one queue.
    pub const fn shared(count: usize, body_size: usize) -> Self {
        Self { routing: Routing::Shared(count), body_size }
    }

    /// One publisher to a topic exchange with `bindings`.
    pub const fn topic(bindings: usize, body_size: usize) -> Self {
        Self { routing: Routing::Topic(bindings), body_size }
    }

    /// One publisher to a headers exchange with `bindings`.
    pub const fn headers(bindings: usize, body_size: usize) -> Self {
        Self { routing: Routing::Headers(bindings), body_size }
    }

    /// One publisher to a fanout exchange with `bindings` to one queue.
    pub const fn fan_out_bindings(bindings: usize, body_size: usize) -> Self {
        Self { routing: Routing::FanOutBindings(bindings), body_size }
    }

    /// Whether its messages have headers, which are encoded only for AMQP 0-9-1.
    pub const fn has_headers(self) -> bool {
        matches!(self.routing, Routing::Headers(_))
    }

    /// Whether it is run if no scenario is named. Brokers that scan their bindings need minutes for the others.
    pub const fn usual(self) -> bool {
        !matches!(self.routing, Routing::Headers(_) | Routing::FanOutBindings(_))
    }

    /// Whether the relay can do it: it neither routes nor distributes.
    pub const fn relayed(self) -> bool {
        matches!(self.routing, Routing::Pairs(_) | Routing::FanOut(_))
    }
}

/// One publisher with what it publishes, and the queues of its consumers.
struct Plan {
    messages: Messages,
    queues: Vec<String>,
    progress: Progress,
}

/// The messages that a publisher sends in turn.
enum Messages {
    Keyed { exchange: String, keys: Vec<String> },
    Encoded(Vec<Template>),
}

/// Runs one round.
pub async fn run(
    shape: Shape,
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    with_objects(target, async |objects| {
        report("setting up");
        let mut control = target.for_queues(settings).connect(0).await?;
        let plans = declare(shape, &mut control, objects).await.map_err(|source| target.failed(source))?;
        let mut tasks = Endless::new();
        let mut lanes = Vec::new();
        for plan in &plans {
            lanes.push(start(plan, shape.body_size, target, settings, &mut tasks).await?);
        }
        beside(&mut tasks, target, measure(&lanes, target, settings, report)).await
    })
    .await
}

async fn declare(
    shape: Shape,
    control: &mut Connection,
    objects: &mut Objects,
) -> Result<Vec<Plan>, fairlead_client::Error> {
    let plan = |exchange: &str, keys: Vec<String>, queues: Vec<String>, progress: Progress| Plan {
        messages: Messages::Keyed { exchange: exchange.to_owned(), keys },
        queues,
        progress,
    };
    match shape.routing {
        Routing::Pairs(count) => {
            let queues = objects.queues(control, count).await?;
            let each = |queue: String| plan("", vec![queue.clone()], vec![queue], Progress::Sum);
            Ok(queues.into_iter().map(each).collect())
        }
        Routing::FanOut(count) => {
            let queues = objects.queues(control, count).await?;
            let exchange = objects.exchange(control, "fanout", false).await?;
            for queue in &queues {
                control.bind(1, queue, &exchange, "").await?;
            }
            Ok(vec![plan(&exchange, vec![String::new()], queues, Progress::Slowest)])
        }
        Routing::Shared(count) => {
            let queues = objects.queues(control, 1).await?;
            let consumers = queues.iter().cycle().take(count).cloned().collect();
            Ok(vec![plan("", queues, consumers, Progress::Sum)])
        }
        Routing::Topic(bindings) => {
            let queues = objects.queues(control, TOPIC_QUEUES).await?;
            let exchange = objects.exchange(control, "topic", false).await?;
            for number in 0..bindings {
                // The keys that are used lie ten apart: they too are spread over all queues.
                let queue = &queues[number / TOPIC_QUEUES % TOPIC_QUEUES];
                control.bind_no_wait(1, queue, &exchange, &topic_pattern(number)).await?;
            }
            // The answer to this comes when all bindings are made.
            control.inspect_queue(1, &queues[0]).await?;
            let keys = (0..TOPIC_KEYS).map(|key| topic_key(key * bindings / TOPIC_KEYS)).collect();
            Ok(vec![plan(&exchange, keys, queues, Progress::Sum)])
        }
        Routing::Headers(bindings) => {
            Ok(vec![declare_headers(bindings, shape.body_size, control, objects).await?])
        }
        Routing::FanOutBindings(bindings) => {
            let queues = objects.queues(control, 1).await?;
            let exchange = objects.exchange(control, "fanout", false).await?;
            for number in 0..bindings {
                control.bind_no_wait(1, &queues[0], &exchange, &topic_key(number)).await?;
            }
            control.inspect_queue(1, &queues[0]).await?;
            // A single routing key would measure the broker's cache of routes.
            Ok(vec![plan(&exchange, (0..TOPIC_KEYS).map(topic_key).collect(), queues, Progress::Sum)])
        }
    }
}

/// Each binding has one argument that all bindings share, and one with a value of its own.
async fn declare_headers(
    bindings: usize,
    body_size: usize,
    control: &mut Connection,
    objects: &mut Objects,
) -> Result<Plan, fairlead_client::Error> {
    let queues = objects.queues(control, TOPIC_QUEUES).await?;
    let exchange = &objects.exchange(control, "headers", false).await?;
    let (spacing, mut templates) = (bindings.div_ceil(TOPIC_KEYS), Vec::new());
    for number in 0..bindings {
        let mut table = TableWriter::new();
        table.put_str("kind", "price");
        table.put_str("stock", &format!("{number:05}"));
        let (queue, arguments) = (&queues[number / spacing % TOPIC_QUEUES], table.as_table());
        control
            .send(1, &queue::Bind { queue, exchange, arguments, no_wait: true, ..queue::Bind::default() })
            .await?;
        if number.is_multiple_of(spacing) {
            let publish = basic::Publish { exchange, ..basic::Publish::default() };
            let properties = BasicProperties { headers: Some(arguments), ..BasicProperties::default() };
            let template = PublishTemplate::new(1, &publish, &properties, body_size, control.frame_max());
            templates.push(Template::Amqp091(template));
        }
    }
    control.inspect_queue(1, &queues[0]).await?;
    Ok(Plan { messages: Messages::Encoded(templates), queues, progress: Progress::Sum })
}

/// Of each three bindings one is exact, one has a `*` and one a `#`; each matches one key of [`topic_key`].
fn topic_pattern(number: usize) -> String {
    match number % 3 {
        0 => topic_key(number),
        1 => format!("eu.*.{number:05}.price"),
        _ => format!("eu.stock.{number:05}.#"),
    }
}

fn topic_key(number: usize) -> String {
    format!("eu.stock.{number:05}.price")
}

/// Connects a lane's consumers, then its publisher, and starts them.
async fn start(
    plan: &Plan,
    body_size: usize,
    target: &Target,
    settings: &Settings,
    tasks: &mut Endless,
) -> Result<Rc<Lane>, Error> {
    let lane = Lane::new(plan.queues.len(), plan.progress, settings.window_for(body_size));
    let (acknowledge, credit) = if settings.ack {
        (Acknowledge::Every(settings.acknowledge_every()), Credit::Prefetch(settings.prefetch))
    } else {
        (Acknowledge::Never, Credit::Unbounded)
    };
    for (number, queue) in plan.queues.iter().enumerate() {
        let mut wire = target.wire(0).await?;
        wire.subscribe(queue, credit).await.map_err(|source| target.failed(source))?;
        let lane = Rc::clone(&lane);
        tasks.spawn_local(async move { consume(&mut wire, &lane, number, acknowledge).await });
    }
    let mut wire = target.for_publishers().wire(0).await?;
    let batches = match &plan.messages {
        Messages::Keyed { exchange, keys } => Batches::new(&mut wire, exchange, keys, body_size)
            .await
            .map_err(|source| target.failed(source))?,
        Messages::Encoded(templates) => Batches::from_templates(templates, body_size),
    };
    let publishing = Rc::clone(&lane);
    tasks.spawn_local(async move { publish(&mut wire, &publishing, batches).await });
    Ok(lane)
}

/// Warms up, and measures the deliveries of lanes that are running.
pub async fn measure(
    lanes: &[Rc<Lane>],
    target: &Target,
    settings: &Settings,
    report: Report<'_>,
) -> Result<Sample, Error> {
    report("warming up");
    tokio::time::sleep(settings.warm_up).await;
    report("measuring");
    let before = received(lanes);
    let stopwatch = Stopwatch::start(target.process)?.with_others(target.other_processes())?;
    period::pass(settings.duration, || received(lanes) != before).await;
    let elapsed = stopwatch.elapsed();
    let counts: Vec<u64> =
        received(lanes).iter().zip(&before).map(|(after, before)| after - before).collect();
    let mut sample = Sample::default();
    stopwatch.finish(counts.iter().sum(), &mut sample)?;
    let most = counts.iter().copied().max().unwrap_or_default();
    if most == 0 {
        return Err(Error::Silence { target: target.name.clone(), seconds: elapsed.as_secs_f64() });
    }
    if counts.len() > 1 {
        let least = counts.iter().copied().min().unwrap_or_default();
        sample.put(Metric::SlowestShare, least as f64 / most as f64);
    }
    Ok(sample)
}

fn received(lanes: &[Rc<Lane>]) -> Vec<u64> {
    lanes.iter().flat_map(|lane| lane.received().collect::<Vec<_>>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_patterns_come_in_three_forms() {
        assert_eq!(topic_pattern(0), "eu.stock.00000.price");
        assert_eq!(topic_pattern(1), "eu.*.00001.price");
        assert_eq!(topic_pattern(2), "eu.stock.00002.#");
    }
}

//! Draws the queues and the clients of a plan.

use super::faults::CHURN;
use super::{Focus, Mix, pick, position, settings};
use crate::plan::{MIB, Plan, Profile, Protocol, Publishing, Queue, Role, User};
use fairlead_journal::backend::simulated::Random;
use serde_json::json;

const NAMES: [&str; 9] =
    ["orders", "a.b.c", "#", "*.x", "with space", "slash/%2F", "\u{1F4E6} \u{E4}", "a:b\\\"c\"", "tab\tstop"];
const PATTERNS: [&str; 4] = ["#", "a.#", "*.b", "a.b"];
/// The queues of a wide fan-out.
const WIDE: usize = 16;

pub(super) fn draw(plan: &mut Plan, mix: &Mix, random: &mut Random) {
    let (enabled, configures) = (&mix.settings, mix.focuses.contains(&Focus::Administration));
    let has_dead_letters = enabled.iter().any(|it| it.name.starts_with("x-dead-letter-"));
    let is_wide = !has_dead_letters && random.one_in(15);
    let count = if is_wide { WIDE } else { 1 + random.below(3) as usize };
    let has_loop = mix.focuses.contains(&Focus::RetryLoop);
    let (first, has_topics, has_streams) = (
        random.below(NAMES.len() as u64) as usize,
        mix.has(Focus::Delays, 2, random) || mix.focuses.contains(&Focus::Neighbours),
        mix.has(Focus::Streams, 50, random),
    );
    for number in 0..count {
        let mut arguments = settings::draw(enabled, number, |_| true, random);
        // It then gets its settings from policies and updates.
        if configures && random.one_in(2) {
            arguments.retain(|name, _| name == "x-dead-letter-exchange" && !random.one_in(3));
        } else if has_streams && !random.one_in(3) {
            arguments = [("x-queue-type".to_owned(), json!("stream"))].into();
            arguments.extend(random.one_in(2).then(|| ("x-max-length-bytes".to_owned(), json!(5 * MIB))));
        }
        let name = NAMES
            .get(number)
            .map_or(number.to_string(), |_| NAMES[(first + number) % NAMES.len()].to_owned());
        let pattern = if is_wide { Some("#") } else { has_topics.then(|| pick(random, &PATTERNS)) };
        let (node, pattern) = (position(random, plan.nodes), pattern.map(str::to_owned));
        let is_auto_delete = !arguments.contains_key("x-queue-type") && random.one_in(20);
        plan.queues.push(Queue { name, node, arguments, pattern, is_auto_delete, ..Queue::default() });
    }
    for source in (0..count).filter(|_| has_dead_letters) {
        add_dead_letter_queues(plan, source, has_loop && source == 0, random);
    }
    if has_loop && !plan.queues[0].is_stream() {
        plan.queues[0]
            .arguments
            .insert(settings::EXCHANGE.to_owned(), json!(settings::dead_letter_exchange(0)));
    }
    if random.one_in(15) {
        plan.queues.push(Queue { name: CHURN.to_owned(), ..Queue::default() });
    }
    if mix.focuses.contains(&Focus::FullTarget) && !has_loop && !plan.queues[0].is_stream() {
        // The queue for the dead letters of the first queue follows the work queues.
        plan.queues[count].arguments.remove("x-queue-type");
        let overflow = pick(random, &["reject-publish", "reject-publish-dlx"]);
        plan.queues[count]
            .arguments
            .extend([("x-max-length".to_owned(), json!(1)), ("x-overflow".to_owned(), json!(overflow))]);
        plan.queues[0].arguments.extend([
            ("x-dead-letter-exchange".to_owned(), json!(settings::dead_letter_exchange(0))),
            ("x-dead-letter-strategy".to_owned(), json!("at-least-once")),
        ]);
    }
    if plan.nodes > 1 && mix.has(Focus::LocalQueues, 5, random) {
        for queue in plan.queues.iter_mut().filter(|it| !it.is_stream() && random.one_in(2)) {
            queue.arguments.insert(Queue::GROUP_SIZE.to_owned(), json!(1));
        }
    }
    add_copies(plan, mix, random);
    add_subscriptions(plan, mix, random);
    plan.clients =
        (0..2 + random.below(4)).map(|_| profile(mix, random, plan.nodes, &mut plan.queues)).collect();
    // Most faults hit the first node, and most queues are there. Its failure must then cost no client anything.
    if [Focus::Failover, Focus::LocalQueues].iter().any(|it| mix.focuses.contains(it)) && random.one_in(2) {
        plan.clients.iter_mut().for_each(|client| client.node = client.node.max(1));
    }
    if mix.focuses.contains(&Focus::Access) && !random.one_in(3) {
        plan.clients[0].user = User::Contractor;
    }
}

/// Fans the first queue or its dead letters out.
fn add_copies(plan: &mut Plan, mix: &Mix, random: &mut Random) {
    let is_short = [Focus::Disk, Focus::Memory].iter().any(|it| mix.focuses.contains(it));
    let target = plan.queues.iter().position(|it| it.role == Role::DeadLetters { source: 0 });
    if let Some(queue) = target.or(plan.queues[0].pattern.as_ref().map(|_| 0))
        && random.one_in(if is_short { 3 } else { 40 })
    {
        plan.queues[queue].copies = pick(random, &[3, 3, 24, 24, if plan.nodes == 1 { 200 } else { 8 }]);
    }
}

/// Adds the queues of subscribers, and that of a copying bridge.
fn add_subscriptions(plan: &mut Plan, mix: &Mix, random: &mut Random) {
    if mix.has(Focus::Subscriptions, 20, random) {
        plan.queues[0].pattern.get_or_insert_with(|| pick(random, &PATTERNS).to_owned());
        (0..1 + random.below(2)).for_each(|_| plan.queues.push(subscription(plan.queues.len(), random)));
    }
    if mix.has(Focus::Bridges, 50, random) {
        plan.queues[0].pattern.get_or_insert_with(|| pick(random, &PATTERNS).to_owned());
        let (node, pattern) = (position(random, plan.nodes), Some(pick(random, &PATTERNS).to_owned()));
        plan.queues.push(Queue {
            name: "copies".to_owned(),
            node,
            pattern,
            role: Role::Copies,
            ..Queue::default()
        });
    }
}

/// The queue that the broker creates for a subscription.
fn subscription(number: usize, random: &mut Random) -> Queue {
    let (protocol, pattern) =
        (pick(random, &[Protocol::Amqp10, Protocol::Mqtt, Protocol::Stomp]), pick(random, &PATTERNS));
    let is_durable = !random.one_in(3);
    let name = match (protocol, is_durable) {
        (Protocol::Amqp10, true) => format!("subscription/client/{number}s"),
        (Protocol::Amqp10, false) => format!("subscription-volatile/client/{number}s"),
        (Protocol::Mqtt, true) => {
            format!("mqtt-share/{number}/{}", pattern.replace('.', "/").replace('*', "+"))
        }
        _ => format!("subscriber.{number}"),
    };
    let limit = (protocol == Protocol::Mqtt).then(|| ("x-max-length-bytes".to_owned(), json!(64 * MIB)));
    Queue {
        name,
        arguments: limit.into_iter().collect(),
        role: Role::Subscription(protocol),
        pattern: Some(pattern.to_owned()),
        is_auto_delete: !is_durable || protocol == Protocol::Mqtt,
        ..Queue::default()
    }
}

/// The first one may have settings, and then a second one takes its own dead letters, unless it returns them.
fn add_dead_letter_queues(plan: &mut Plan, source: usize, has_loop: bool, random: &mut Random) {
    let (first, is_routed_by_headers) = (plan.queues.len(), random.one_in(4));
    let is_stream = plan.queues[source].is_stream();
    let mut queue = |name, source, random: &mut Random| {
        let (node, role) = (position(random, plan.nodes), Role::DeadLetters { source });
        plan.queues.push(Queue { name, node, role, is_routed_by_headers, ..Queue::default() });
    };
    queue(format!("dead.{source}"), source, random);
    if has_loop {
        let route = settings::route_by_name(&plan.queues[source].name);
        plan.queues[first].arguments =
            [("x-message-ttl".to_owned(), json!(5_000))].into_iter().chain(route).collect();
        plan.queues[first].is_retry_queue = true;
    } else if random.one_in(if is_stream { 2 } else { 12 }) {
        plan.queues[first].arguments.insert("x-queue-type".to_owned(), json!("stream"));
    } else if random.one_in(2) {
        queue(format!("parked.{source}"), first, random);
        plan.queues[first].arguments = settings::for_dead_letters(first, random);
    }
    let options = [("prefetch", json!(3)), ("when", json!("consumers")), ("keep_routing_key", json!(true))];
    let is_copy = is_stream && plan.queues[first].is_stream();
    let option = if is_copy {
        Some(("copy_stream", json!(true)))
    } else {
        random.one_in(2).then(|| pick(random, &options))
    };
    plan.queues[source].bridge_options.extend(option.map(|(name, value)| (name.to_owned(), value)));
}

/// An MQTT client binds the first queue, because it can publish only to topics. It may add the queue of its session.
fn profile(mix: &Mix, random: &mut Random, nodes: usize, queues: &mut Vec<Queue>) -> Profile {
    use Protocol::*;
    use User::*;
    let is_device = mix.has(Focus::Mqtt, if mix.focuses.contains(&Focus::Access) { 3 } else { 10 }, random)
        && !random.one_in(4);
    let protocol = if is_device { Mqtt } else { pick(random, &[Amqp091, Amqp091, Amqp010, Amqp10, Stomp]) };
    let safest = match protocol {
        Mqtt => Publishing::ExactlyOnce,
        _ => Publishing::Transactions,
    };
    let limited =
        [Contractor, Contractor, Contractor, Contractor, Reader, Writer, Neighbour, Stranger, Remote];
    let user = if mix.has(Focus::Access, 10, random) && random.one_in(2) {
        pick(random, &limited)
    } else {
        Administrator
    };
    let node = random.below(nodes as u64) as usize;
    if protocol == Mqtt {
        queues[0].pattern.get_or_insert_with(|| pick(random, &PATTERNS).to_owned());
    }
    let session = (protocol == Mqtt && user == Administrator).then(|| {
        let name = format!("mqtt-subscription-device{}qos1", queues.len());
        let arguments = [("x-max-length-bytes".to_owned(), json!(64 * MIB))].into();
        let (pattern, has_qos_2) = (Some(pick(random, &PATTERNS).to_owned()), !random.one_in(3));
        queues.push(Queue {
            name,
            node,
            arguments,
            role: Role::Session,
            pattern,
            has_qos_2,
            ..Queue::default()
        });
        queues.len() - 1
    });
    Profile {
        protocol,
        node,
        user,
        session,
        publishing: if (is_device || mix.focuses.contains(&Focus::Transactions)) && !random.one_in(3) {
            safest
        } else {
            pick(random, &[Publishing::Plain, Publishing::Confirms, safest])
        },
        has_heartbeats: random.one_in(2),
        is_mqtt_3: protocol == Mqtt && random.one_in(4),
        resubscribes: session.is_some() && random.one_in(2),
        is_unusual: random.one_in(2),
        has_will: session.is_some() && random.one_in(2),
    }
}

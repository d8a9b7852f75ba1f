//! Publishes the broker's events for consoles, on the thread that raised them, if a queue is bound for them.

use super::encode::{ListWriter, MapWriter, map_body};
use super::message::{LIST, Outgoing};
use super::objects::address_of;
use super::queries::write_id;
use super::schema::{EventClass, SCHEMA};
use super::{Agent, QMF1_EXCHANGE, TOPIC_EXCHANGE, qmf1};
use fairlead_amqp_0_10::translate::kind_name;
use fairlead_engine::Broker;
use fairlead_engine::counters::Counter;
use fairlead_engine::events::{Actor, BrokerEvent, Crossing, Disposition, EventSink};
use fairlead_kernel::Value;
use fairlead_kernel::settings::{Argument, Binding, Destination};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// How long an event waits in a queue, in milliseconds. No console that comes back is away for longer.
const EVENT_LIVES: u64 = 600_000;

/// Publishes events for consoles.
pub struct EventPublisher {
    /// Weak, so that this does not keep the broker alive.
    broker: Weak<Broker>,
    vhost: Arc<str>,
    /// The agent's name.
    agent: String,
    /// The agent's name in the form that routing keys need.
    in_keys: String,
    /// Shared with [`Agent`].
    new_subscribers: Arc<AtomicBool>,
}

impl EventPublisher {
    /// Publishes events in the name of this agent.
    pub fn new(agent: &Agent) -> EventPublisher {
        EventPublisher {
            broker: Arc::downgrade(&agent.broker),
            vhost: Arc::clone(&agent.vhost),
            agent: agent.name.clone(),
            in_keys: agent.name_in_keys(),
            new_subscribers: Arc::clone(&agent.new_subscribers),
        }
    }

    fn publish_event(&self, broker: &Broker, class: &EventClass, event: &BrokerEvent) {
        let now = broker.clock().now();
        let (severity, number) = if class.severity == "warn" { ("warn", 4) } else { ("info", 6) };
        let key =
            format!("agent.ind.event.org_apache_qpid_broker.{}.{severity}.{}", class.name, self.in_keys);
        let publish = |outgoing: Outgoing<'_>| {
            broker.counters().add(Counter::ManagementEvents, 1);
            broker.publish_own(&self.vhost, &outgoing.into_message(), Some(EVENT_LIVES), now)
        };
        if broker.would_reach(&self.vhost, TOPIC_EXCHANGE, &key) {
            let mut list = ListWriter::default();
            list.map(|map| {
                map.map("_schema_id", |map| write_id(class.name, "_event", class.hash, map));
                map.number("_timestamp", now.0);
                map.value("_severity", &Value::UInt8(number));
                map.map("_values", |map| write_values(event, map));
            });
            publish(Outgoing {
                exchange: TOPIC_EXCHANGE,
                key: &key,
                opcode: "_data_indication",
                agent: &self.agent,
                method: "indication",
                content: Some("_event"),
                content_type: LIST,
                body: list.finish(),
                ..Outgoing::default()
            });
        }
        let key = format!("console.event.1.0.{}.{}", super::encode::PACKAGE, class.name);
        if broker.would_reach(&self.vhost, QMF1_EXCHANGE, &key) {
            let body = qmf1::event(class, now.0, number, &map_body(|map| write_values(event, map)));
            publish(Outgoing {
                exchange: QMF1_EXCHANGE,
                key: &key,
                agent: "broker",
                body,
                ..Outgoing::default()
            });
        }
    }
}

impl EventSink for EventPublisher {
    fn on_event(&self, event: &BrokerEvent) {
        if event.vhost().is_some_and(|vhost| *vhost != self.vhost) {
            return;
        }
        if let BrokerEvent::Bound { binding, .. } = event
            && binding.source == TOPIC_EXCHANGE
            && wants_objects(&binding.key)
        {
            self.new_subscribers.store(true, Ordering::Release);
        }
        let Some(broker) = self.broker.upgrade() else { return };
        // Most brokers have no console, and need not build routing keys.
        if !broker.any_has_routes(&self.vhost, &[TOPIC_EXCHANGE, QMF1_EXCHANGE]) {
            return;
        }
        for name in names_of(event) {
            if let Some(class) = SCHEMA.event(name) {
                self.publish_event(&broker, class, event);
            }
        }
    }
}

/// Whether a queue with this binding key wants objects, and not only events, heartbeats or answers.
fn wants_objects(key: &str) -> bool {
    let others = ["agent.ind.event", "agent.ind.heartbeat"];
    key.starts_with(['#', '*']) || key.starts_with("agent") && !others.iter().any(|it| key.starts_with(it))
}

/// The QMF names of an event. Some events are published under two names.
fn names_of(event: &BrokerEvent) -> &'static [&'static str] {
    match event {
        BrokerEvent::ClientConnected { .. } => &["clientConnect"],
        BrokerEvent::ClientRefused { .. } => &["clientConnectFail"],
        BrokerEvent::ClientDisconnected { .. } => &["clientDisconnect"],
        BrokerEvent::QueueDeclared { .. } => &["queueDeclare"],
        BrokerEvent::QueueDeleted { .. } => &["queueDelete"],
        BrokerEvent::ExchangeDeclared { .. } => &["exchangeDeclare"],
        BrokerEvent::ExchangeDeleted { .. } => &["exchangeDelete"],
        BrokerEvent::Bound { .. } => &["bind"],
        BrokerEvent::Unbound { .. } => &["unbind"],
        BrokerEvent::Subscribed { .. } => &["subscribe"],
        BrokerEvent::Unsubscribed { .. } => &["unsubscribe"],
        BrokerEvent::ThresholdCrossed { crossing: Crossing::Upward, exceeded: true, .. } => {
            &["queueThresholdCrossedUpward", "queueThresholdExceeded"]
        }
        BrokerEvent::ThresholdCrossed { crossing: Crossing::Upward, exceeded: false, .. } => {
            &["queueThresholdCrossedUpward"]
        }
        BrokerEvent::ThresholdCrossed { crossing: Crossing::Downward, .. } => {
            &["queueThresholdCrossedDownward"]
        }
    }
}

fn write_actor(actor: Option<&Actor>, map: &mut MapWriter<'_>) {
    map.text("rhost", &actor.map_or_else(String::new, |actor| address_of(actor.local, actor.peer)));
    map.text("user", actor.map_or("", |actor| &actor.user));
}

fn write_arguments(arguments: &[Argument], map: &mut MapWriter<'_>) {
    map.values("args", arguments.iter().map(|argument| (argument.name.as_str(), &argument.value)));
}

fn write_pairs(name: &str, pairs: &[(String, Value)], map: &mut MapWriter<'_>) {
    map.values(name, pairs.iter().map(|(name, value)| (name.as_str(), value)));
}

fn write_binding(binding: &Binding, map: &mut MapWriter<'_>) {
    let (Destination::Queue(queue) | Destination::Exchange(queue)) = &binding.destination;
    map.text("exName", &binding.source);
    map.text("qName", queue);
    map.text("key", &binding.key);
}

fn disposition(disposition: Disposition) -> &'static str {
    match disposition {
        Disposition::Created => "created",
        Disposition::Existing => "existing",
    }
}

fn write_values(event: &BrokerEvent, map: &mut MapWriter<'_>) {
    match event {
        BrokerEvent::ClientConnected { actor, properties, .. }
        | BrokerEvent::ClientDisconnected { actor, properties, .. } => {
            write_actor(Some(actor), map);
            write_pairs("properties", properties, map);
        }
        BrokerEvent::ClientRefused { actor, reason } => {
            write_actor(Some(actor), map);
            map.text("reason", reason);
            write_pairs("properties", &[], map);
        }
        BrokerEvent::QueueDeclared { actor, name, settings, exclusive, disposition: how, .. } => {
            write_actor(actor.as_ref(), map);
            map.text("qName", name);
            map.flag("durable", settings.durable);
            map.flag("excl", *exclusive);
            map.flag("autoDel", settings.auto_delete);
            map.text("altEx", settings.alternate.as_deref().unwrap_or_default());
            write_arguments(&settings.arguments, map);
            map.text("disp", disposition(*how));
        }
        BrokerEvent::QueueDeleted { actor, name, .. } => {
            write_actor(actor.as_ref(), map);
            map.text("qName", name);
        }
        BrokerEvent::ExchangeDeclared { actor, name, settings, disposition: how, .. } => {
            write_actor(actor.as_ref(), map);
            map.text("exName", name);
            map.text("exType", kind_name(settings.kind));
            map.text("altEx", settings.alternate.as_deref().unwrap_or_default());
            map.flag("durable", settings.durable);
            map.flag("autoDel", settings.auto_delete);
            write_arguments(&settings.arguments, map);
            map.text("disp", disposition(*how));
        }
        BrokerEvent::ExchangeDeleted { actor, name, .. } => {
            write_actor(actor.as_ref(), map);
            map.text("exName", name);
        }
        BrokerEvent::Bound { actor, binding, .. } => {
            write_actor(actor.as_ref(), map);
            write_binding(binding, map);
            write_pairs("args", &binding.arguments, map);
        }
        BrokerEvent::Unbound { actor, binding, .. } => {
            write_actor(actor.as_ref(), map);
            write_binding(binding, map);
        }
        BrokerEvent::Subscribed { actor, queue, settings, .. } => {
            write_actor(Some(actor), map);
            map.text("qName", queue);
            map.text("dest", &settings.tag);
            map.flag("excl", settings.exclusive);
            write_pairs("args", &settings.arguments, map);
        }
        BrokerEvent::Unsubscribed { actor, settings, .. } => {
            write_actor(Some(actor), map);
            map.text("dest", &settings.tag);
        }
        BrokerEvent::ThresholdCrossed { queue, messages, bytes, .. } => {
            map.text("qName", queue);
            map.number("msgDepth", *messages);
            map.number("byteDepth", *bytes);
        }
    }
}

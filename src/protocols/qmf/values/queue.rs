//! Queues, exchanges and bindings.

use super::node::{NO_FLOW_TO_DISK, NOT_COUNTED};
use crate::Agent;
use crate::encode::MapWriter;
use crate::objects::vhost_key;
use fairlead_amqp_0_10::translate::kind_name;
use fairlead_engine::details::{ExchangeDetails, QueueDetails};
use fairlead_engine::report::Traffic;
use fairlead_kernel::settings::{Argument, Binding, Destination};

fn arguments(map: &mut MapWriter<'_>, arguments: &[Argument]) {
    map.values("arguments", arguments.iter().map(|argument| (argument.name.as_str(), &argument.value)));
}

fn alternate(map: &mut MapWriter<'_>, name: Option<&str>) {
    if let Some(name) = name {
        map.reference("altExchange", "exchange", name);
    }
}

pub fn queue(agent: &Agent, look: &QueueDetails, map: &mut MapWriter<'_>) {
    let report = &look.report;
    let (settings, traffic) = (&report.settings, &report.traffic);
    map.reference("vhostRef", "vhost", &vhost_key(&agent.vhost));
    map.text("name", &report.name);
    map.flag("durable", settings.durable);
    map.flag("autoDelete", settings.auto_delete);
    map.flag("exclusive", report.exclusive);
    arguments(map, &settings.arguments);
    alternate(map, settings.alternate.as_deref());
    let left = traffic.left();
    map.number("msgTotalEnqueues", traffic.entered.messages);
    map.number("msgTotalDequeues", left.messages);
    map.number("byteTotalEnqueues", traffic.entered.bytes);
    map.number("byteTotalDequeues", left.bytes);
    map.number("msgDepth", traffic.depth.messages);
    map.number("byteDepth", traffic.depth.bytes);
    transacted(traffic, map);
    NO_FLOW_TO_DISK.iter().chain(&NOT_COUNTED).for_each(|name| map.number(name, 0));
    details(traffic, map);
    map.number32("consumerCount", report.consumers);
    map.number32("consumerCountHigh", report.consumers);
    map.number32("consumerCountLow", report.consumers);
    map.number32("bindingCount", look.bindings);
    map.number32("bindingCountHigh", look.bindings);
    map.number32("bindingCountLow", look.bindings);
    map.number32("unackedMessages", report.unacknowledged);
    map.number("messageLatency", 0);
    map.flag("flowStopped", false);
    map.number32("flowStoppedCount", 0);
    map.text("redirectPeer", "");
    map.flag("redirectSource", false);
    map.text("creator", "");
}

/// Writes the statistics of transactions.
pub fn transacted(traffic: &Traffic, map: &mut MapWriter<'_>) {
    map.number("msgTxnEnqueues", traffic.transacted_in.messages);
    map.number("msgTxnDequeues", traffic.transacted_out.messages);
    map.number("byteTxnEnqueues", traffic.transacted_in.bytes);
    map.number("byteTxnDequeues", traffic.transacted_out.bytes);
}

/// Writes why messages left the queue, and how often they were acquired and released.
pub fn details(traffic: &Traffic, map: &mut MapWriter<'_>) {
    map.number("releases", traffic.returned);
    map.number("acquires", traffic.acquired);
    map.number("discardsTtl", traffic.expired);
    map.number("discardsRing", traffic.displaced);
    map.number("discardsLvq", traffic.replaced);
    map.number("discardsOverflow", traffic.refused);
    map.number("discardsSubscriber", traffic.rejected);
    map.number("discardsPurge", traffic.purged);
    map.number("reroutes", traffic.moved);
}

pub fn exchange(agent: &Agent, look: &ExchangeDetails, map: &mut MapWriter<'_>) {
    let settings = &look.settings;
    map.reference("vhostRef", "vhost", &vhost_key(&agent.vhost));
    map.text("name", &look.name);
    map.text("type", kind_name(settings.kind));
    map.flag("durable", settings.durable);
    map.flag("autoDelete", settings.auto_delete);
    alternate(map, settings.alternate.as_deref());
    arguments(map, &settings.arguments);
    map.number32("producerCount", 0);
    map.number32("bindingCount", look.bindings);
    let (routed, dropped) = (look.traffic.routed, look.traffic.dropped);
    map.number("msgReceives", routed.messages + dropped.messages);
    map.number("msgDrops", dropped.messages);
    map.number("msgRoutes", routed.messages);
    map.number("byteReceives", routed.bytes + dropped.bytes);
    map.number("byteDrops", dropped.bytes);
    map.number("byteRoutes", routed.bytes);
}

pub fn binding(binding: &Binding, map: &mut MapWriter<'_>) {
    let (Destination::Queue(queue) | Destination::Exchange(queue)) = &binding.destination;
    map.reference("exchangeRef", "exchange", &binding.source);
    map.reference("queueRef", "queue", queue);
    map.text("bindingKey", &binding.key);
    map.values("arguments", binding.arguments.iter().map(|(name, value)| (name.as_str(), value)));
    // Not counted, since each message would have to look at every binding that it matches.
    map.number("msgMatched", 0);
}

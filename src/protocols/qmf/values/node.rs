//! The values of the broker and its host.

use crate::Agent;
use crate::encode::MapWriter;
use crate::objects::BROKER;
use fairlead_engine::counters::Counter;

/// Statistics of flow to disk, which consoles still ask for. This broker stores messages in another way, so
/// they are always zero.
pub const NO_FLOW_TO_DISK: [&str; 6] =
    ["msgFtdEnqueues", "msgFtdDequeues", "byteFtdEnqueues", "byteFtdDequeues", "msgFtdDepth", "byteFtdDepth"];
/// Statistics of persistent messages, which are not counted separately.
pub const NOT_COUNTED: [&str; 4] =
    ["msgPersistEnqueues", "msgPersistDequeues", "bytePersistEnqueues", "bytePersistDequeues"];

pub fn system(agent: &Agent, map: &mut MapWriter<'_>) {
    let node = &agent.node;
    map.uuid("systemId", node.system_id);
    map.text("osName", &node.os_name);
    map.text("nodeName", &node.host);
    map.text("release", &node.release);
    map.text("version", &node.os_version);
    map.text("machine", &node.machine);
}

pub fn memory(agent: &Agent, map: &mut MapWriter<'_>) {
    map.text("name", BROKER);
    // Only memory of messages is known, piece by piece. The allocator does not reveal the rest.
    map.number("malloc_uordblks", agent.broker.reports().overview().memory_used);
}

pub fn vhost(agent: &Agent, map: &mut MapWriter<'_>) {
    map.reference("brokerRef", "broker", BROKER);
    map.text("name", &agent.vhost);
    map.text("federationTag", &agent.federation.tag().unwrap_or_default());
}

pub fn broker(agent: &Agent, map: &mut MapWriter<'_>) {
    let (node, broker) = (&agent.node, &agent.broker);
    let uptime = broker.clock().now().since(broker.clock().started());
    map.text("name", BROKER);
    map.reference("systemRef", "system", &agent.system_id_text());
    map.number16("port", node.port.into());
    map.number16("workerThreads", node.threads);
    map.number16("maxConns", broker.settings().connections);
    map.number16("connBacklog", 0);
    map.number32("stagingThreshold", 0);
    map.flag("mgmtPublish", !node.publish_interval.is_zero());
    map.number16("mgmtPubInterval", node.publish_interval.as_secs());
    map.text("version", env!("CARGO_PKG_VERSION"));
    map.text("dataDir", &node.data_dir);
    map.number("uptime", u64::try_from(uptime.as_nanos()).unwrap_or(u64::MAX));
    totals(agent, map);
}

fn totals(agent: &Agent, map: &mut MapWriter<'_>) {
    let total = agent.broker.reports().total_traffic();
    let (traffic, left) = (total.queues, total.queues.left());
    map.number("queueCount", agent.broker.reports().queue_details(&agent.vhost, None).len() as u64);
    map.number("msgTotalEnqueues", traffic.entered.messages);
    map.number("msgTotalDequeues", left.messages);
    map.number("byteTotalEnqueues", traffic.entered.bytes);
    map.number("byteTotalDequeues", left.bytes);
    map.number("msgDepth", traffic.depth.messages);
    map.number("byteDepth", traffic.depth.bytes);
    super::queue::transacted(&traffic, map);
    NO_FLOW_TO_DISK.iter().chain(&NOT_COUNTED).for_each(|name| map.number(name, 0));
    super::queue::details(&traffic, map);
    let counters = agent.broker.counters();
    let no_route = counters.get(Counter::UnroutableDropped) + counters.get(Counter::UnroutableReturned);
    map.number("discardsNoRoute", no_route);
    map.number("abandoned", total.abandoned);
    map.number("abandonedViaAlt", total.emptying);
}

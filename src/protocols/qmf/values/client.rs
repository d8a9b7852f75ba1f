//! Connections, sessions and subscriptions.

use crate::Agent;
use crate::encode::MapWriter;
use crate::objects::{address_of, vhost_key};
use fairlead_engine::Transactions;
use fairlead_engine::report::{ChannelReport, ConnectionReport, ConsumerReport};
use fairlead_kernel::Value;

pub fn connection(agent: &Agent, report: &ConnectionReport, map: &mut MapWriter<'_>) {
    let property = |name: &str| report.client_properties.iter().find(|(found, _)| found == name);
    map.reference("vhostRef", "vhost", &vhost_key(&agent.vhost));
    map.text("address", &address_of(report.local, report.peer));
    map.flag("incoming", true);
    map.flag("SystemConnection", false);
    map.flag("userProxyAuth", false);
    map.flag("federationLink", false);
    map.text("authIdentity", &report.user);
    if let Some((_, Value::Text(process))) = property("qpid.client_process") {
        map.text("remoteProcessName", process);
    }
    for (ours, theirs) in [("remotePid", "qpid.client_pid"), ("remoteParentPid", "qpid.client_ppid")] {
        if let Some(number) = property(theirs).and_then(|(_, value)| value.as_integer()) {
            map.number32(ours, number.unsigned_abs());
        }
    }
    map.flag("shadow", false);
    map.text("saslMechanism", &report.mechanism);
    map.number16("saslSsf", 0);
    map.values(
        "remoteProperties",
        report.client_properties.iter().map(|(name, value)| (name.as_str(), value)),
    );
    map.text("protocol", &report.protocol);
    map.flag("closing", report.state == "closing");
    // Frames are not counted.
    map.number("framesFromClient", 0);
    map.number("framesToClient", 0);
    map.number("bytesFromClient", report.bytes_in);
    map.number("bytesToClient", report.bytes_out);
    map.number("msgsFromClient", report.messages_in);
    map.number("msgsToClient", report.messages_out);
}

pub fn session(
    agent: &Agent,
    connection: &ConnectionReport,
    (session, name): (&ChannelReport, &str),
    map: &mut MapWriter<'_>,
) {
    map.reference("vhostRef", "vhost", &vhost_key(&agent.vhost));
    map.text("name", name);
    map.text("fullName", name);
    map.number16("channelId", session.number.into());
    map.reference("connectionRef", "connection", &address_of(connection.local, connection.peer));
    map.number32("detachedLifespan", 0);
    map.flag("attached", true);
    map.number("unackedMessages", session.unacknowledged);
    let Transactions { committed, rolled_back } = session.transactions;
    let ended = committed + rolled_back;
    // The next command has the number after the last one.
    map.number("TxnStarts", ended + u64::from(session.transactional));
    map.number("TxnCommits", committed);
    map.number("TxnRejects", rolled_back);
    map.number32("TxnCount", ended);
    map.number32("clientCredit", 0);
    map.number32("framesOutstanding", 0);
}

pub fn subscription(session: &str, report: &ConsumerReport, map: &mut MapWriter<'_>) {
    let settings = &report.settings;
    map.reference("sessionRef", "session", session);
    map.reference("queueRef", "queue", &report.queue);
    map.text("name", &settings.tag);
    map.flag("browsing", settings.browse);
    map.flag("acknowledged", settings.acknowledge);
    map.flag("exclusive", settings.exclusive);
    // The adapter and its client decide how credit is renewed. This is the mode that they start in.
    map.text("creditMode", "WINDOW");
    map.values("arguments", settings.arguments.iter().map(|(name, value)| (name.as_str(), value)));
    map.number("delivered", report.delivered);
}

//! The columns of the tables, and the names of their values.

use super::super::display::{Column, Format};

pub const EXCHANGE: [Column; 10] = [
    ("exchange", Format::Plain),
    ("type", Format::Plain),
    ("dur", Format::Yes),
    ("bind", Format::Kilo),
    ("msgIn", Format::Kilo),
    ("msgOut", Format::Kilo),
    ("msgDrop", Format::Kilo),
    ("byteIn", Format::Kilo),
    ("byteOut", Format::Kilo),
    ("byteDrop", Format::Kilo),
];

pub const EXCHANGE_VALUES: [&str; 10] = [
    "name",
    "type",
    "durable",
    "bindingCount",
    "msgReceives",
    "msgRoutes",
    "msgDrops",
    "byteReceives",
    "byteRoutes",
    "byteDrops",
];

pub const QUEUE: [Column; 12] = [
    ("queue", Format::Plain),
    ("dur", Format::Yes),
    ("autoDel", Format::Yes),
    ("excl", Format::Yes),
    ("msg", Format::Kilo),
    ("msgIn", Format::Kilo),
    ("msgOut", Format::Kilo),
    ("bytes", Format::Kilo),
    ("bytesIn", Format::Kilo),
    ("bytesOut", Format::Kilo),
    ("cons", Format::Kilo),
    ("bind", Format::Kilo),
];

pub const QUEUE_VALUES: [&str; 12] = [
    "name",
    "durable",
    "autoDelete",
    "exclusive",
    "msgDepth",
    "msgTotalEnqueues",
    "msgTotalDequeues",
    "byteDepth",
    "byteTotalEnqueues",
    "byteTotalDequeues",
    "consumerCount",
    "bindingCount",
];

pub const CONNECTION: [Column; 9] = [
    ("connection", Format::Plain),
    ("cproc", Format::Plain),
    ("cpid", Format::Plain),
    ("mech", Format::Plain),
    ("auth", Format::Plain),
    ("connected", Format::Duration),
    ("idle", Format::Duration),
    ("msgIn", Format::Kilo),
    ("msgOut", Format::Kilo),
];

pub const SUBSCRIPTION: [Column; 11] = [
    ("subscr", Format::Plain),
    ("queue", Format::Plain),
    ("conn", Format::Plain),
    ("procName", Format::Plain),
    ("procId", Format::Plain),
    ("browse", Format::Yes),
    ("acked", Format::Yes),
    ("excl", Format::Yes),
    ("creditMode", Format::Plain),
    ("delivered", Format::Commas),
    ("sessUnacked", Format::Commas),
];

pub const STATISTICS: [Column; 3] =
    [("Statistic", Format::Plain), ("Messages", Format::Commas), ("Bytes", Format::Commas)];

/// The rows with statistics of messages and bytes that both brokers and queues have.
pub const DEPTHS: [(&str, &str, &str); 10] = [
    ("queue-depth", "msgDepth", "byteDepth"),
    ("total-enqueues", "msgTotalEnqueues", "byteTotalEnqueues"),
    ("total-dequeues", "msgTotalDequeues", "byteTotalDequeues"),
    ("persistent-enqueues", "msgPersistEnqueues", "bytePersistEnqueues"),
    ("persistent-dequeues", "msgPersistDequeues", "bytePersistDequeues"),
    ("transactional-enqueues", "msgTxnEnqueues", "byteTxnEnqueues"),
    ("transactional-dequeues", "msgTxnDequeues", "byteTxnDequeues"),
    ("flow-to-disk-depth", "msgFtdDepth", "byteFtdDepth"),
    ("flow-to-disk-enqueues", "msgFtdEnqueues", "byteFtdEnqueues"),
    ("flow-to-disk-dequeues", "msgFtdDequeues", "byteFtdDequeues"),
];

/// The counters of brokers and queues, in order. Some exist only for brokers.
pub const COUNTS: [(&str, &str, bool); 12] = [
    ("acquires", "acquires", false),
    ("releases", "releases", false),
    ("discards-no-route", "discardsNoRoute", true),
    ("discards-ttl-expired", "discardsTtl", false),
    ("discards-limit-overflow", "discardsOverflow", false),
    ("discards-ring-overflow", "discardsRing", false),
    ("discards-lvq-replace", "discardsLvq", false),
    ("discards-subscriber-reject", "discardsSubscriber", false),
    ("discards-purged", "discardsPurge", false),
    ("reroutes", "reroutes", false),
    ("abandoned", "abandoned", true),
    ("abandoned-via-alt", "abandonedViaAlt", true),
];

//! Every setting that RabbitMQ 3.13 and 4.2 know, and what Fairlead does with it.

use super::Treatment::{Harmless, Planned, Refused, Works};
use super::{Place, Treatment};

const REPLICATION: &str =
    "`cluster.replicate` decides which queues are replicated, and each of them has three replicas.";
const PLACEMENT: &str =
    "The node that declares a queue, or the one in `x-queue-node`, owns it or usually leads it.";
const BACKLOG_ON_DISK: &str = "Every durable queue keeps a long backlog on disk.";
const FOR_STREAMS: &str = "It applies to streams, which are refused.";

/// A treatment, the names that get it (separated by spaces), and one sentence about them.
pub(super) type Row = (Treatment, &'static str, &'static str);

#[rustfmt::skip]
pub(super) static TABLE: &[(Place, &[Row])] = &[
    (Place::QueueArgument, &[
        (Works, "x-queue-type", "`classic` or `quorum`. `undefined` means classic, and `stream` is refused. `cluster.replicate` decides which types are replicated."),
        (Works, "x-max-priority", "The highest priority level."),
        (Works, "x-single-active-consumer", "Serves one consumer at a time."),
        (Works, "x-last-value-key", "A message replaces the one with the same value of this header. Fairlead only."),
        (Works, "x-group-key", "The header that names a message group. Fairlead only."),
        (Works, "x-browse-only", "Consumers cannot remove messages. Fairlead only."),
        (Works, "x-dead-letter-exchange", "The exchange that gets dead letters."),
        (Works, "x-dead-letter-routing-key", "The routing key of dead letters."),
        (Works, "x-dead-letter-strategy", "`at-least-once` keeps a dead letter in its queue until a target has taken it."),
        (Works, "x-delivery-limit", "The number of failed deliveries after which a message is dead-lettered; -1 is no limit."),
        (Works, "x-discards", "With `expected`, discarded messages cause no finding. Fairlead only."),
        (Works, "x-max-delivery-rate x-max-delivery-burst", "Limits the deliveries per second. Fairlead only."),
        (Works, "x-max-unacked", "Limits the messages in progress for the whole queue. Fairlead only."),
        (Works, "x-max-delayed", "Limits the delayed messages. Fairlead only."),
        (Works, "x-delayed-retry-min x-delayed-retry-max x-delayed-retry-type", "Delays the next attempt after a failed delivery."),
        (Works, "x-delayed-retry-multiplier x-delayed-retry-jitter", "Makes that delay exponential and random. Not in RabbitMQ."),
        (Works, "x-delivery-limit-counts", "`all` counts a release in AMQP 1.0 as a failed delivery. Fairlead only."),
        (Works, "x-requeue-position", "`tail` sends a failed delivery to the end of the queue. Fairlead only."),
        (Works, "x-max-length x-max-length-bytes", "Limits the ready messages."),
        (Works, "x-overflow", "What happens at the limit."),
        (Works, "x-message-ttl", "The time to live of messages."),
        (Works, "x-expires", "Deletes the queue when it is unused."),
        (Works, "x-consumer-timeout", "The acknowledgement timeout."),
        (Works, "x-quorum-initial-group-size", "1 keeps a queue of either type on one node. With any other value, a replicated queue has three replicas."),
        (Works, "x-queue-node", "The node that owns a local queue, or usually leads a replicated one. A single broker and exclusive queues ignore it. Fairlead only."),
        (Harmless, "x-queue-mode x-max-in-memory-length x-max-in-memory-bytes", BACKLOG_ON_DISK),
        (Harmless, "x-internal-purpose", "RabbitMQ's federation marks its queues with it."),
        (Harmless, "x-queue-version", "There is one storage format."),
        (Harmless, "x-max-age x-stream-max-segment-size-bytes x-stream-filter-size-bytes x-initial-cluster-size", FOR_STREAMS),
        (Planned, "x-queue-leader-locator x-queue-master-locator", PLACEMENT),
        (Planned, "x-quorum-target-group-size", REPLICATION),
        (Harmless, "x-ha-policy x-ha-policy-params", "RabbitMQ ignores it too, since 3.0."),
    ]),
    (Place::ExchangeType, &[
        (Works, "direct topic fanout headers", "As in RabbitMQ."),
        (Works, "x-consistent-hash x-random x-modulus-hash x-jms-topic", "Built in; RabbitMQ needs a plugin."),
        (Works, "x-federation-upstream", "RabbitMQ's exchange federation declares it. It is shown as a fanout exchange."),
        (Refused, "x-delayed-message x-recent-history x-local-random", "Not implemented."),
    ]),
    (Place::ExchangeArgument, &[
        (Works, "alternate-exchange", "The exchange that gets unroutable messages."),
        (Works, "hash-header hash-property", "What a consistent-hash exchange hashes."),
        (Works, "x-max-hops x-downstream-name x-downstream-vhost x-internal-purpose", "They stop loops in RabbitMQ's exchange federation."),
        (Harmless, "x-delayed-type x-recent-history-length", "It applies to an exchange type that is refused."),
        (Harmless, "rjms_version", "The version of RabbitMQ's JMS client."),
    ]),
    (Place::BindingArgument, &[
        (Works, "x-match", "How a headers exchange compares."),
        (Works, "x-fairlead-observe", "The binding gets copies, and does not count as a route. Fairlead only."),
        (Works, "x-follows-exchange", "The exchange to which a subscription to a topic is also bound. Fairlead only."),
        (Works, "x-bound-from", "The path of a federated binding. It is not mirrored back along that path."),
        (Works, "rjms_erlang_selector", "The selector at an `x-jms-topic` exchange."),
        (Harmless, "rjms_version", "The version of RabbitMQ's JMS client."),
        (Harmless, "x-filter-jms-selector", "Qpid's JMS client also gives the selector to its consumer."),
        (Harmless, "x-stream-partition-order", FOR_STREAMS),
    ]),
    (Place::ConsumerArgument, &[
        (Works, "x-priority", "Consumers with a higher priority are served first."),
        (Works, "x-filter-jms-selector x-apache-selector", "A selector. Fairlead only."),
        (Harmless, "x-cancel-on-ha-failover", "A consumer is always told when its queue goes away."),
        (Harmless, "x-credit", "Only RabbitMQ's AMQP 1.0 plugin sends it."),
        (Harmless, "x-stream-offset x-stream-filter x-stream-match-unfiltered", FOR_STREAMS),
    ]),
    (Place::PolicyKey, &[
        (Works, "alternate-exchange", "The exchange that gets unroutable messages."),
        (Works, "dead-letter-exchange", "The exchange that gets dead letters."),
        (Works, "dead-letter-routing-key", "The routing key of dead letters."),
        (Works, "dead-letter-strategy", "`at-least-once` keeps a dead letter in its queue until a target has taken it."),
        (Works, "delivery-limit", "The number of failed deliveries after which a message is dead-lettered; -1 is no limit."),
        (Works, "discards", "With `expected`, discarded messages cause no finding. Fairlead only."),
        (Works, "max-delivery-rate max-delivery-burst", "Limits the deliveries per second. Fairlead only."),
        (Works, "max-unacked", "Limits the messages in progress for the whole queue. Fairlead only."),
        (Works, "max-delayed", "Limits the delayed messages. Fairlead only."),
        (Works, "delayed-retry-min delayed-retry-max delayed-retry-type", "Delays the next attempt after a failed delivery."),
        (Works, "delayed-retry-multiplier delayed-retry-jitter", "Makes that delay exponential and random. Not in RabbitMQ."),
        (Works, "delivery-limit-counts", "`all` counts a release in AMQP 1.0 as a failed delivery. Fairlead only."),
        (Works, "requeue-position", "`tail` sends a failed delivery to the end of the queue. Fairlead only."),
        (Works, "max-length max-length-bytes", "Limits the ready messages."),
        (Works, "overflow", "What happens at the limit."),
        (Works, "message-ttl", "The time to live of messages."),
        (Works, "expires", "Deletes the queue when it is unused."),
        (Works, "consumer-timeout", "The acknowledgement timeout."),
        (Harmless, "queue-mode max-in-memory-length max-in-memory-bytes", BACKLOG_ON_DISK),
        (Harmless, "queue-version", "There is one storage format."),
        (Harmless, "max-age stream-max-segment-size-bytes stream-filter-size-bytes initial-cluster-size", FOR_STREAMS),
        (Planned, "queue-leader-locator queue-master-locator", PLACEMENT),
        (Planned, "ha-mode ha-params ha-sync-mode ha-sync-batch-size ha-promote-on-shutdown ha-promote-on-failure target-group-size", REPLICATION),
        (Works, "federation-upstream federation-upstream-set", "Each matching exchange or queue gets a bridge from the upstream."),
        (Refused, "shards-per-node routing-key", "The sharding plugin is not implemented."),
    ]),
    (Place::UserTag, &[
        (Works, "administrator", "Everything in the HTTP API."),
        (Works, "monitoring", "Reads everything in the HTTP API."),
        (Works, "policymaker", "Sets policies."),
        (Works, "management", "Uses the HTTP API within the user's permissions."),
        (Works, "impersonator", "Publishes with the `user-id` of another user."),
        (Harmless, "none", "Gives no rights."),
    ]),
    (Place::VhostField, &[
        (Works, "name description tags metadata", "Stored and shown."),
        (Works, "default_queue_type", "`quorum` makes new durable queues quorum queues. `stream` is refused."),
        (Works, "protected_from_deletion", "A deletion is refused with 412."),
        (Works, "limits", "`max-connections` and `max-queues`."),
        (Harmless, "tracing", "There is no firehose; use OpenTelemetry traces."),
    ]),
    (Place::DefinitionsSection, &[
        (Works, "vhosts users permissions topic_permissions policies exchanges queues bindings global_parameters", "Imported."),
        (Works, "parameters", "Limits, operator policies, shovels and federation upstreams are imported. Others are listed in `left_out`."),
        (Works, "fairlead_bridges", "The bridges of a Fairlead export that RabbitMQ does not have."),
        (Harmless, "rabbit_version rabbitmq_version product_name product_version rabbitmq_definition_format original_cluster_name original_vhost_name explanation description metadata limits fairlead_format incomplete", "Describes the export."),
    ]),
];

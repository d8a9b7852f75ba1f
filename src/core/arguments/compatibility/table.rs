//! Every setting that RabbitMQ 3.13 and 4.2 know, and what Fairlead does with it. The queue arguments and policy keys
//! in the kernel's table of settings are not repeated here.

use super::Treatment::{Harmless, Planned, Refused, Works};
use super::{Place, Treatment};

const REPLICATION: &str =
    "`cluster.replicate` decides which queues are replicated, and each of them has three replicas.";
const PLACEMENT: &str =
    "`x-queue-node` chooses a node. By default, leaders are near the declaring client, or else spread.";
const BACKLOG_ON_DISK: &str = "Every durable queue keeps a long backlog on disk.";
const EXACT_FILTERS: &str = "The filters of streams are exact.";

/// A treatment, the names that get it (separated by spaces), and one sentence about them.
pub(super) type Row = (Treatment, &'static str, &'static str);

#[rustfmt::skip]
pub(super) static TABLE: &[(Place, &[Row])] = &[
    (Place::QueueArgument, &[
        (Works, "x-quorum-initial-group-size", "1 keeps a queue of either type on one node. With any other value, a replicated queue has three replicas."),
        (Works, "x-queue-node", "The node that owns a local queue, or usually leads a replicated one. A single broker and exclusive queues ignore it. Fairlead only."),
        (Harmless, "x-max-in-memory-length x-max-in-memory-bytes", BACKLOG_ON_DISK),
        (Harmless, "x-internal-purpose", "RabbitMQ's federation marks its queues with it."),
        (Harmless, "x-queue-version", "There is one storage format."),
        (Works, "x-initial-cluster-size", "1 keeps a stream on one node. With any other value, a replicated stream has three replicas."),
        (Harmless, "x-stream-filter-size-bytes", EXACT_FILTERS),
        (Planned, "x-queue-leader-locator x-queue-master-locator", PLACEMENT),
        (Planned, "x-quorum-target-group-size", REPLICATION),
        (Harmless, "x-ha-policy x-ha-policy-params", "RabbitMQ ignores it too, since 3.0."),
    ]),
    (Place::ExchangeType, &[
        (Works, "direct topic fanout headers", "As in RabbitMQ."),
        (Works, "x-consistent-hash x-random x-modulus-hash x-jms-topic", "Built in; RabbitMQ needs a plugin."),
        (Works, "x-federation-upstream", "RabbitMQ's exchange federation declares it. It is shown as a fanout exchange."),
        (Works, "x-delayed-message", "Holds a message for the milliseconds in its header `x-delay`. RabbitMQ needs a plugin."),
        (Refused, "x-recent-history x-local-random", "Not implemented."),
        (Refused, "x-message-deduplication", "Queues deduplicate instead."),
    ]),
    (Place::ExchangeArgument, &[
        (Works, "alternate-exchange", "The exchange that gets unroutable messages."),
        (Works, "hash-header hash-property", "What a consistent-hash exchange hashes."),
        (Works, "x-max-hops x-downstream-name x-downstream-vhost x-internal-purpose", "They stop loops in RabbitMQ's exchange federation."),
        (Refused, "x-message-deduplication", "Queues deduplicate instead. An exchange that has this argument already stays usable."),
        (Works, "x-delayed-type", "The type by which a delayed exchange routes."),
        (Harmless, "x-recent-history-length", "It applies to an exchange type that is refused."),
        (Harmless, "rjms_version", "The version of RabbitMQ's JMS client."),
    ]),
    (Place::BindingArgument, &[
        (Works, "x-match", "How a headers exchange compares."),
        (Works, "x-fairlead-observe", "The binding gets copies, and does not count as a route. Fairlead only."),
        (Works, "x-follows-exchange", "The exchange to which a subscription to a topic is also bound. Fairlead only."),
        (Works, "x-bound-from", "The path of a federated binding. It is not mirrored back along that path."),
        (Works, "x-scope", "AMQP 0-10 only."),
        (Works, "rjms_erlang_selector", "The selector at an `x-jms-topic` exchange."),
        (Harmless, "rjms_version", "The version of RabbitMQ's JMS client."),
        (Harmless, "x-filter-jms-selector", "Qpid's JMS client also gives the selector to its consumer."),
        (Harmless, "x-stream-partition-order", "It orders the partitions of a super stream, which only RabbitMQ's stream protocol reads."),
    ]),
    (Place::ConsumerArgument, &[
        (Works, "x-priority", "Consumers with a higher priority are served first."),
        (Works, "x-filter-jms-selector x-apache-selector", "A selector. Fairlead only."),
        (Works, "x-consumer-timeout", "The consumer's own acknowledgement timeout."),
        (Harmless, "x-cancel-on-ha-failover", "A consumer is always told when its queue goes away."),
        (Harmless, "x-credit", "Only RabbitMQ's AMQP 1.0 plugin sends it."),
        (Works, "x-stream-offset x-stream-filter x-stream-match-unfiltered", "Where a consumer of a stream starts, and what it gets. Other queues ignore them."),
        (Works, "x-stream-timestamp", "Starts at a time in milliseconds. Fairlead only."),
        (Works, "x-stream-consumer-name x-stream-automatic-offset-tracking", "The stream stores the consumer's offset. Not in RabbitMQ."),
    ]),
    (Place::PolicyKey, &[
        (Works, "alternate-exchange", "The exchange that gets unroutable messages."),
        (Harmless, "queue-mode max-in-memory-length max-in-memory-bytes", BACKLOG_ON_DISK),
        (Harmless, "queue-version", "There is one storage format."),
        (Harmless, "stream-filter-size-bytes", EXACT_FILTERS),
        (Planned, "initial-cluster-size", REPLICATION),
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
        (Harmless, "limits", "RabbitMQ ignores it too."),
        (Harmless, "tracing", "There is no firehose; use OpenTelemetry traces."),
    ]),
    (Place::DefinitionsSection, &[
        (Works, "vhosts users permissions topic_permissions policies exchanges queues bindings", "Imported."),
        (Works, "global_parameters", "Imported, except `mqtt_port_to_vhost_mapping` and `mqtt_default_vhosts`, which are listed in `left_out`."),
        (Works, "parameters", "Limits, operator policies, shovels and federation upstreams are imported. Others are listed in `left_out`."),
        (Works, "fairlead_bridges", "The bridges of a Fairlead export that RabbitMQ does not have."),
        (Works, "rabbit_version rabbitmq_version", "From version 4, quorum queues get the defaults of RabbitMQ 4."),
        (Works, "metadata", "In the export of one virtual host, the default queue type `quorum` is imported."),
        (Works, "incomplete", "The import reports what a Fairlead export lacks."),
        (Harmless, "product_name product_version rabbitmq_definition_format original_cluster_name original_vhost_name explanation description limits fairlead_format", "Describes the export."),
    ]),
];

//! The catalogue of findings: how serious each is, when it is reported, which alert it raises, and what to do about it.
//!
//! A row gives a finding its metrics. `tests/operations/management/test_finding_metrics.py` fails until the alert that the
//! row names has a rule for it and a runbook.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a symptom must last before a warning, and how long an event stays reported, in seconds.
pub(super) const MINUTE: u64 = 60;
const HOUR: u64 = 3600;

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(crate) enum Severity {
    Critical,
    Warning,
}

/// When a symptom becomes a finding, and when that ends. All times are in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timing {
    /// It is reported once every round of this period has seen it, and ends with the first round that does not.
    Lasting(u64),
    /// It is reported at once, and ends this long after its last occurrence.
    Event(u64),
}

impl Severity {
    pub(super) fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
        }
    }
}

/// A row of the [`CATALOGUE`].
pub(super) struct Kind {
    /// The code in the API and in metrics.
    pub(super) name: &'static str,
    pub(super) severity: Severity,
    pub(super) timing: Timing,
    /// The rule in `config/prometheus/alerts.yaml` that reports it.
    pub(super) alert: &'static str,
    pub(super) action: &'static str,
}

impl Code {
    pub(super) fn kind(self) -> &'static Kind {
        &CATALOGUE[self as usize]
    }
}

macro_rules! catalogue {
    ($($code:ident: $name:tt, $severity:ident, $timing:ident($seconds:expr), $alert:literal, $action:literal;)*) => {
        /// What is wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        #[schemars(inline)]
        pub(crate) enum Code {
            $(#[serde(rename = $name)] $code,)*
        }

        /// All kinds, in the order of [`Code`], which is the order in lists.
        pub(super) static CATALOGUE: &[Kind] = &[$(Kind {
            name: $name,
            severity: Severity::$severity,
            timing: Timing::$timing($seconds),
            alert: $alert,
            action: $action,
        },)*];
    };
}

catalogue! {
    MemoryAlarm: "memory_alarm", Critical, Lasting(0), "FairleadMemoryAlarm",
        "Start consumers for the largest queues, purge them, or give the broker more memory.";
    DiskAlarm: "disk_alarm", Critical, Lasting(0), "FairleadDiskAlarm",
        "Start consumers for the largest queues, purge them, or enlarge the disk. A stream needs a lower max-length-bytes.";
    DiskStalled: "disk_stalled", Critical, Lasting(0), "FairleadDiskStalled",
        "Check the volume and its connection to the machine. Restarting the broker does not help.";
    NoMajority: "no_majority", Critical, Lasting(0), "FairleadClusterNodeNotServing",
        "Run `fairlead ctl cluster status` for the cause. Start the missing nodes, or repair the network between them.";
    NewerData: "newer_data", Critical, Lasting(0), "FairleadNodeHasNewerData",
        "Keep the node's data directory. Copy its messages with `fairlead journal salvage --replicated`, as described under 'Recover after a start from old copies' in the manual.";
    NodeAway: "node_away", Critical, Lasting(0), "FairleadClusterNodeAway",
        "Run `fairlead ctl cluster status` for the cause. Start the node, or repair its network. If it is gone for good, remove it with `fairlead ctl cluster forget`.";
    // The nodes notice a crash or a return at slightly different times.
    LinkCut: "link_cut", Critical, Lasting(1), "FairleadClusterNodeAway",
        "Run `fairlead ctl cluster status` on both nodes for the cause, and repair the network between them.";
    // A second round rules out the planned handover of a group.
    QueueDown: "queue_down", Critical, Lasting(1), "FairleadQueuesDown",
        "Start the queue's node, or a majority of its replicas. `fairlead ctl cluster status` names them.";
    MessagesUnreadable: "messages_unreadable", Critical, Event(HOUR), "FairleadMessagesUnreadable",
        "Read the log for the damaged file, and check the disk.";
    DeadLettersLost: "dead_letters_lost", Critical, Event(HOUR), "FairleadDeadLettersLost",
        "Bind a queue with enough room to the dead-letter exchange.";
    MqttStalled: "mqtt_stalled", Critical, Lasting(MINUTE), "FairleadMqttStalled",
        "End any alarm or outage first. Otherwise, read the log of the node that runs this queue, and restart that node.";
    TooFewCopies: "too_few_copies", Warning, Lasting(MINUTE), "FairleadTooFewCopies",
        "Add a node, or wait until a new one has caught up. If the cluster should stay this small, set cluster.replicate to none.";
    QueuePaused: "queue_paused", Warning, Lasting(MINUTE), "FairleadQueuePaused",
        "Resume the queue with `fairlead ctl queues resume`.";
    NoConsumers: "no_consumers", Warning, Lasting(MINUTE), "FairleadQueueNotConsumed",
        "Start the queue's consumers. If its messages are not needed, delete it or give it a limit.";
    ConsumersStalled: "consumers_stalled", Warning, Lasting(MINUTE), "FairleadConsumersStuck",
        "Check whether the consumers hang or forget to acknowledge. Closing their connections requeues the messages.";
    ConsumerStuck: "consumer_stuck", Warning, Lasting(0), "FairleadConsumersStuck",
        "Check whether the consumer hangs or forgets to acknowledge. Closing its connection requeues the messages.";
    NotAcknowledging: "not_acknowledging", Warning, Lasting(0), "FairleadConsumersStuck",
        "Check whether the consumers fail on every message, or forget to acknowledge.";
    // The next two rules cover a minute. A second round rules out a minute that began in the middle of one burst.
    FallingBehind: "falling_behind", Warning, Lasting(1), "FairleadQueueFallingBehind",
        "Add consumers, raise their prefetch, or slow down the publishers.";
    DeliveryLimited: "delivery_limited", Warning, Lasting(1), "FairleadQueueFallingBehind",
        "Raise the limit, or slow down the publishers. More consumers do not help.";
    MessagesOld: "messages_old", Warning, Lasting(0), "FairleadMessagesOld",
        "Start more consumers or faster ones, or raise message-age-warning.";
    AcknowledgementTimeouts: "acknowledgement_timeouts", Warning, Event(HOUR), "FairleadAcknowledgementTimeouts",
        "Raise consumer-timeout, or lower the consumers' prefetch.";
    RetriesDropped: "retries_dropped", Warning, Event(HOUR), "FairleadDeduplicationFailing",
        "List the attempt's header in x-deduplication-header too, or set x-deduplication-scope to waiting.";
    Redeliveries: "redeliveries", Warning, Lasting(MINUTE), "FairleadDeliveriesFailing",
        "Look for a message that the consumers keep rejecting, and set delivery-limit in a policy.";
    BridgeStopped: "bridge_stopped", Warning, Lasting(MINUTE), "FairleadBridgeBlocked",
        "Remove the cause, after which the bridge continues by itself, or pause the bridge.";
    BridgeHolds: "bridge_holds", Warning, Lasting(MINUTE), "FairleadBridgeMessagesHeld",
        "Raise limits.incomplete_message_bytes and restart the bridge, or pause it and consume these messages.";
    BridgeParked: "bridge_parked", Warning, Lasting(0), "FairleadBridgeMessagesParked",
        "Fix the cause in their header x-bridge-reason. Then deliver them with `fairlead ctl queues move --keep-routing-key`.";
    BridgePaused: "bridge_paused", Warning, Lasting(MINUTE), "FairleadBridgePaused",
        "Resume the bridge with `fairlead ctl bridges resume`, or delete it.";
    QuotaReached: "quota_reached", Warning, Lasting(0), "FairleadQuotaReached",
        "Consume or purge messages, remove unused queues and connections, or ask for a higher limit.";
    LimitRefuses: "limit_refuses", Warning, Event(MINUTE), "FairleadQueueFull",
        "Add consumers, or raise the queue's limit.";
    IdsForgotten: "ids_forgotten", Warning, Event(MINUTE), "FairleadDeduplicationFailing",
        "Shorten the window, or raise max-deduplication-ids or the memory limit.";
    LimitDrops: "limit_drops", Warning, Event(MINUTE), "FairleadQueueFull",
        "Add consumers, or raise the queue's limit.";
    ReaderOvertaken: "reader_overtaken", Warning, Event(HOUR), "FairleadStreamReaderOvertaken",
        "Let the stream keep more, or make its consumers faster. `fairlead ctl queues offsets` names them.";
    ReaderStalled: "reader_stalled", Warning, Lasting(0), "FairleadConsumersStuck",
        "Check whether the reader hangs or forgets to acknowledge. `fairlead ctl queues offsets` shows its position.";
    StreamUnlimited: "stream_unlimited", Warning, Lasting(0), "FairleadStreamUnlimited",
        "Set max-age or max-length-bytes in a policy, before the disk alarm stops all publishers.";
    Discards: "discards", Warning, Event(MINUTE), "FairleadMessagesDiscarded",
        "Give the queue a dead-letter exchange. If this is intended, set `discards` to `expected` in its policy.";
    Unroutable: "unroutable", Warning, Event(MINUTE), "FairleadMessagesUnroutable",
        "Check the publishers' routing keys. Add a binding or an alternate exchange.";
    PublishesRefused: "publishes_refused", Warning, Lasting(0), "FairleadPublishesRefused",
        "Declare the exchange, or correct the publishers or their permissions. The log names their connections.";
    DeadLetterExchange: "dead_letter_exchange", Warning, Lasting(0), "FairleadDeadLetterTargetMissing",
        "Declare the dead-letter target, and bind a queue to it.";
    PolicyOverruled: "policy_overruled", Warning, Lasting(0), "FairleadPolicyOverruled",
        "Policies are not merged. Put all keys into one with `fairlead ctl policies update`, or give them different priorities.";
    DeadLetters: "dead_letters", Warning, Event(MINUTE), "FairleadDeliveriesFailing",
        "Browse the dead letters for the reason, and retry them with `fairlead ctl queues retry`.";
    ClientIdContested: "client_id_contested", Warning, Lasting(0), "FairleadMqttClientIdContested",
        "Give each device its own client id. The log has the addresses of the replaced connections.";
    ConfigurationRefused: "configuration_refused", Warning, Lasting(0), "FairleadConfigurationRefused",
        "Correct the file. The previous configuration stays in effect until then.";
    PublishesLost: "publishes_lost", Warning, Event(HOUR), "FairleadPublishesLost",
        "Have the applications send them again; `GET /api/discards` names their exchanges. Publishers should wait for confirms.";
    NoPermissions: "no_permissions", Warning, Lasting(0), "FairleadUsersWithoutPermissions",
        "Add `permissions: [{vhost: /, configure: '.*', write: '.*', read: '.*'}]` to each user in the configuration or to its User resource, or else use `fairlead ctl permissions set`. A configured user that needs only its tag takes an empty list.";
    CertificateExpires: "certificate_expires", Warning, Lasting(0), "FairleadCertificateExpiring",
        "Replace the certificate's files. The broker reloads them.";
    LoginBackend: "login_backend", Critical, Lasting(0), "FairleadLoginBackendDown",
        "Start the directory or the service, or correct its address, CA and password under auth_backends.";
    // A second round rules out the delayed heartbeats that a node reads after a pause.
    ClockDiffers: "clock_differs", Warning, Lasting(1), "FairleadClocksDiffer",
        "Synchronise the system clocks of all nodes, for example with NTP.";
    ClockAhead: "clock_ahead", Warning, Lasting(1), "FairleadClockAhead",
        "Check that the system clock is right, and restart the broker.";
    JournalDamaged: "journal_damaged", Warning, Lasting(MINUTE), "FairleadJournalDamaged",
        "Start all nodes, and free disk space. If a local queue has a damaged page, use `fairlead journal salvage`.";
    DamageRepaired: "damage_repaired", Warning, Event(HOUR), "FairleadJournalDamaged",
        "Read the log for the damaged file, and check the disk.";
}

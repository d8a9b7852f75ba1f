//! The kinds of finding: how serious each is, when it is reported, and what to do about it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a symptom must last before a warning, and how long an event stays reported, in seconds.
pub(super) const MINUTE: u64 = 60;
const HOUR: u64 = 3600;

/// What is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum Code {
    MemoryAlarm,
    DiskAlarm,
    DiskStalled,
    NoMajority,
    NodeAway,
    QueueDown,
    MessagesUnreadable,
    DeadLettersLost,
    QueuePaused,
    NoConsumers,
    ConsumersStalled,
    ConsumerStuck,
    NotAcknowledging,
    FallingBehind,
    DeliveryLimited,
    AcknowledgementTimeouts,
    RetriesDropped,
    Redeliveries,
    BridgeStopped,
    LimitRefuses,
    IdsForgotten,
    LimitDrops,
    ReaderOvertaken,
    StreamUnlimited,
    Discards,
    Unroutable,
    DeadLetterExchange,
    DeadLetters,
    ConfigurationRefused,
    CertificateExpires,
    LoginBackend,
    ClockAhead,
    JournalDamaged,
    DamageRepaired,
}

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

impl Code {
    pub(super) fn severity(self) -> Severity {
        match self {
            Code::MemoryAlarm
            | Code::DiskAlarm
            | Code::DiskStalled
            | Code::NoMajority
            | Code::NodeAway
            | Code::QueueDown
            | Code::MessagesUnreadable
            | Code::LoginBackend
            | Code::DeadLettersLost => Severity::Critical,
            _ => Severity::Warning,
        }
    }

    pub(super) fn timing(self) -> Timing {
        match self {
            Code::ReaderOvertaken
            | Code::MessagesUnreadable
            | Code::DamageRepaired
            | Code::AcknowledgementTimeouts
            | Code::RetriesDropped
            | Code::DeadLettersLost => Timing::Event(HOUR),
            Code::LimitRefuses
            | Code::IdsForgotten
            | Code::LimitDrops
            | Code::Discards
            | Code::Unroutable
            | Code::DeadLetters => Timing::Event(MINUTE),
            Code::QueuePaused
            | Code::NoConsumers
            | Code::ConsumersStalled
            | Code::Redeliveries
            | Code::JournalDamaged
            | Code::BridgeStopped => Timing::Lasting(MINUTE),
            // Its rule covers a minute. The second round rules out a minute that began in the middle of one burst.
            Code::FallingBehind | Code::DeliveryLimited => Timing::Lasting(1),
            _ => Timing::Lasting(0),
        }
    }

    #[allow(clippy::too_many_lines, reason = "a table with one text per code")]
    pub(super) fn action(self) -> &'static str {
        match self {
            Code::MemoryAlarm => {
                "Start consumers for the largest queues, purge them, or give the broker more memory."
            }
            Code::DiskAlarm => "Start consumers for the largest queues, purge them, or enlarge the disk.",
            Code::DiskStalled => {
                "Check the volume and its connection to the machine. Restarting the broker does not help."
            }
            Code::ClockAhead => "Check that the system clock is right, and restart the broker.",
            Code::NoMajority => "Start the missing nodes, or repair the network between them.",
            Code::NodeAway => {
                "Start the node. If it is gone for good, remove it with `fairlead ctl cluster forget`."
            }
            Code::QueueDown => {
                "Start the queue's node, or a majority of its replicas. `fairlead ctl cluster status` names them."
            }
            Code::MessagesUnreadable | Code::DamageRepaired => {
                "Read the log for the damaged file, and check the disk."
            }
            Code::JournalDamaged => {
                "Start all nodes, and free disk space. If a local queue has a damaged page, use `fairlead journal salvage`."
            }
            Code::DeadLettersLost => "Bind a queue with enough room to each dead-letter exchange.",
            Code::QueuePaused => "Resume the queue with `fairlead ctl queues resume`.",
            Code::DeliveryLimited => {
                "Raise the limit, or slow down the publishers. More consumers do not help."
            }
            Code::NoConsumers => {
                "Start the queue's consumers. If its messages are not needed, delete it or give it a limit."
            }
            Code::ConsumersStalled => {
                "Check whether the consumers hang or forget to acknowledge. Closing their connections requeues the messages."
            }
            Code::ConsumerStuck => {
                "Check whether the consumer hangs or forgets to acknowledge. Closing its connection requeues the messages."
            }
            Code::NotAcknowledging => {
                "Check whether the consumers fail on every message, or forget to acknowledge."
            }
            Code::Discards => {
                "Give the queue a dead-letter exchange. If this is intended, set `discards` to `expected` in its policy."
            }
            Code::FallingBehind => "Add consumers, raise their prefetch, or slow down the publishers.",
            Code::AcknowledgementTimeouts => "Raise consumer-timeout, or lower the consumers' prefetch.",
            Code::RetriesDropped => {
                "List the attempt's header in x-deduplication-header too, or set x-deduplication-scope to waiting."
            }
            Code::Redeliveries => {
                "Look for a message that the consumers keep rejecting, and set delivery-limit in a policy."
            }
            Code::BridgeStopped => {
                "Remove the cause, after which the bridge continues by itself, or pause the bridge."
            }
            Code::LimitRefuses | Code::LimitDrops => "Add consumers, or raise the queue's limit.",
            Code::ReaderOvertaken => {
                "Let the stream keep more, or make its consumers faster. `fairlead ctl queues offsets` names them."
            }
            Code::StreamUnlimited => {
                "Set max-age or max-length-bytes in a policy, before the disk alarm stops all publishers."
            }
            Code::IdsForgotten => "Shorten the window, or raise max-deduplication-ids or the memory limit.",
            Code::Unroutable => "Check the publishers' routing keys. Add a binding or an alternate exchange.",
            Code::DeadLetterExchange => "Declare the dead-letter target, and bind a queue to it.",
            Code::DeadLetters => {
                "Browse the dead letters for the reason, and retry them with `fairlead ctl queues retry`."
            }
            Code::ConfigurationRefused => {
                "Correct the file. The previous configuration stays in effect until then."
            }
            Code::CertificateExpires => "Replace the certificate's files. The broker reloads them.",
            Code::LoginBackend => {
                "Start the directory or the service, or correct its address and CA under auth_backends."
            }
        }
    }
}

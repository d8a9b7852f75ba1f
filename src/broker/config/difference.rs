//! Describes what a reload has changed, for the log.

use super::Config;
use crate::config::yaml::section::Shown;
use std::collections::BTreeSet;

/// Keys and sections that a running broker accepts. All others wait for the next start.
const RELOADED: [&str; 41] = [
    "amqp_1_0",
    "authentication",
    "bridges.allowed_hosts",
    "bridges.files",
    "bridges.key_file",
    "bridges.outlive_logins",
    "bridges.qpid_peers",
    "bridges.remotes",
    "bridges.routes",
    "cluster.peers",
    "declarations",
    "journal.pending",
    "limits.bridges",
    "limits.channels_per_connection",
    "limits.connections",
    "limits.connections_per_user",
    "limits.consumers_per_channel",
    "limits.detached_sessions",
    "limits.detached_sessions_per_user",
    "limits.distributed_transaction_bytes",
    "limits.distributed_transactions",
    "limits.frame_size",
    "limits.incomplete_message_bytes",
    "limits.message_size",
    "limits.pre_authentication_bytes",
    "limits.session_replay_bytes",
    "limits.transaction_bytes",
    "limits.unsettled_per_consumer",
    "listeners.product",
    "logging.level",
    "management.anonymous_reads",
    "management.trust_loopback",
    "memory.page_out_above",
    "memory.spill_transient",
    "memory.stop_publishers_above",
    "mqtt",
    "policies",
    "timeouts",
    "token_issuers",
    "topology",
    "users",
];

/// The end of a line about a change that needs a restart.
pub const AT_RESTART: &str = " (at the next restart)";

impl Config {
    /// Returns one line for each changed value, in the order of the keys: the old value, the new one, and
    /// whether it needs a restart. Secrets are not shown.
    #[must_use]
    pub fn difference(old: &Config, new: &Config) -> Vec<String> {
        let lines = changed_keys(old, new).filter_map(|key| {
            let change = change(old.effective.get(key), new.effective.get(key))?;
            let wait = if is_reloaded(key) { "" } else { AT_RESTART };
            Some(format!("{key}: {change}{wait}"))
        });
        lines.collect()
    }

    /// The keys whose new values need a restart. `started` is the configuration that the process was started
    /// with.
    #[must_use]
    pub fn waiting(started: &Config, now: &Config) -> Vec<String> {
        changed_keys(started, now).filter(|key| !is_reloaded(key)).cloned().collect()
    }
}

/// The keys with different values, in order.
fn changed_keys<'a>(old: &'a Config, new: &'a Config) -> impl Iterator<Item = &'a String> {
    let keys: BTreeSet<&String> = old.effective.keys().chain(new.effective.keys()).collect();
    keys.into_iter().filter(|key| old.effective.get(*key) != new.effective.get(*key))
}

/// Describes the change of a value.
fn change(old: Option<&Shown>, new: Option<&Shown>) -> Option<String> {
    match (old, new) {
        (Some(Shown::Plain { written: old, .. }), Some(Shown::Plain { written: new, .. })) => {
            Some(format!("{old} -> {new}"))
        }
        (None, Some(Shown::Plain { written: new, .. })) => Some(format!("added: {new}")),
        (Some(Shown::Plain { written: old, .. }), None) => Some(format!("removed: {old}")),
        (None, Some(Shown::Secret(_))) => Some("added".to_owned()),
        (Some(Shown::Secret(_)), None) => Some("removed".to_owned()),
        (Some(_), Some(_)) => Some("changed".to_owned()),
        (None, None) => None,
    }
}

pub(super) fn is_reloaded(key: &str) -> bool {
    RELOADED.iter().any(|reloaded| match key.strip_prefix(reloaded) {
        Some(rest) => rest.is_empty() || rest.starts_with(['.', '[']),
        None => false,
    })
}

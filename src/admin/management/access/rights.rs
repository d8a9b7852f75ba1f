//! Describes what a caller may do, by asking the same checks that guard the routes.

use super::permissions::MANAGERS;
use super::{ADMINISTRATOR, Caller, Requester};
use crate::AppState;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// The kinds of operation that the caller may perform.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Rights {
    /// List queues, exchanges and clients.
    read: bool,
    /// See nodes, the cluster, the configuration and all virtual hosts.
    monitor: bool,
    /// Declare, bind, and work with messages, subject to permissions.
    manage: bool,
    /// Purge queues, subject to permissions.
    purge: bool,
    /// Close the connections of any user. Users can always close their own.
    close_connections: bool,
    /// Change policies and bridges.
    policies: bool,
    /// End transaction branches and create snapshots.
    maintain: bool,
    /// Change users, virtual hosts and the cluster, and read events.
    administer: bool,
}

/// The caller's permissions in a virtual host, as regular expressions. An empty one allows nothing.
#[derive(Serialize, JsonSchema)]
pub(crate) struct EffectivePermission {
    vhost: Arc<str>,
    configure: String,
    write: String,
    read: String,
}

impl Caller {
    pub(crate) fn rights(&self, state: &AppState) -> Rights {
        let manage = self.tagged(MANAGERS).is_ok()
            || state.source.vhosts().iter().any(|vhost| self.as_manager(state, vhost).is_ok());
        Rights {
            read: true,
            monitor: self.check_sees_all().is_ok(),
            manage,
            purge: manage || matches!(self.requester, Requester::LocalMachine),
            close_connections: self.permit_closing(None).is_ok(),
            policies: self.as_policy_administrator().is_ok(),
            maintain: self.as_operator().is_ok(),
            administer: self.as_administrator().is_ok(),
        }
    }

    /// Returns `None` if permissions do not apply to the caller.
    pub(crate) fn permissions(&self, state: &AppState) -> Option<Vec<EffectivePermission>> {
        let principal = self.restricted(&[ADMINISTRATOR])?;
        let in_host = |vhost: Arc<str>| {
            let patterns = state.administration.patterns(principal, &vhost)?;
            let [configure, write, read] =
                self.as_manager(state, &vhost).map(|_| patterns).unwrap_or_default();
            Some(EffectivePermission { vhost, configure, write, read })
        };
        Some(state.source.vhosts().into_iter().filter_map(in_host).collect())
    }
}

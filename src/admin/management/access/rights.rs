//! Describes what a caller may do, by asking the same checks that guard the routes.

use super::Caller;
use crate::AppState;
use fairlead_engine::access::{Action, Purpose};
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
    fn may_manage(&self, state: &AppState, vhost: &str) -> bool {
        self.may(state, Action::Manage(vhost, &[], Purpose::Inspect))
    }

    pub(crate) fn rights(&self, state: &AppState) -> Rights {
        let manage = state.source.vhosts().iter().any(|vhost| self.may_manage(state, vhost));
        let maintain = self.may(state, Action::Maintain);
        Rights {
            read: self.may(state, Action::Read),
            monitor: self.may(state, Action::Monitor),
            manage,
            purge: manage || maintain,
            close_connections: maintain,
            policies: self.may(state, Action::SetPolicies),
            maintain,
            administer: self.may(state, Action::Administer),
        }
    }

    /// Returns `None` if permissions do not apply to the caller.
    pub(crate) fn permissions(&self, state: &AppState) -> Option<Vec<EffectivePermission>> {
        let login = self.subject.login().filter(|_| !self.may(state, Action::Administer))?;
        let in_host = |vhost: Arc<str>| {
            let patterns = state.administration.patterns(login, &vhost)?;
            let [configure, write, read] =
                if self.may_manage(state, &vhost) { patterns } else { Default::default() };
            Some(EffectivePermission { vhost, configure, write, read })
        };
        Some(state.source.vhosts().into_iter().filter_map(in_host).collect())
    }
}

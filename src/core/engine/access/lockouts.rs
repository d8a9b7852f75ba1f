//! Finds users that cannot connect because their permissions were probably forgotten, and names the remedy.

use super::{AccessControl, Login};
use fairlead_kernel::{Refusal, Time};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a refused user stays reported. Kubernetes waits up to five minutes before it restarts a failed client.
const REPORTED_FOR: Duration = Duration::from_mins(10);

impl AccessControl {
    /// Records that a connection could not open its virtual host. Returns a refusal that names the remedy if the user
    /// has no permissions at all.
    pub(crate) fn record_refused_connection(
        &self,
        login: Option<&Login>,
        refusal: Refusal,
        now: Time,
    ) -> Refusal {
        let stored = login.filter(|login| login.has_internal_permissions());
        let (Refusal::ForbiddenHost(vhost), Some(login)) = (&refusal, stored) else { return refusal };
        self.refused_users.lock().insert(Arc::clone(&login.name), now.after(REPORTED_FOR));
        if self.locked_out_users().contains(&login.name) {
            Refusal::NoPermissions(vhost.clone())
        } else {
            refusal
        }
    }

    /// The users without any permission that were recently refused, or whose configuration lacks the key `permissions`.
    pub(crate) fn locked_out_users(&self) -> BTreeSet<Arc<str>> {
        let (settings, administered) = (self.runtime.settings(), self.metadata.load());
        let (configured, now) = (&settings.access.permissions, self.runtime.clock().now());
        let mut users: BTreeSet<Arc<str>> = {
            let mut refused = self.refused_users.lock();
            refused.retain(|_, until| now < *until);
            refused.keys().cloned().collect()
        };
        let without_key = settings.authentication.users.keys().filter(|user| !configured.contains_key(*user));
        users.extend(without_key.map(|user| user.as_str().into()));
        users.retain(|user| {
            self.metadata.directory(|users| users.member(user).is_some_and(|it| !it.is_unrestricted))
                && configured.get(&**user).is_none_or(Vec::is_empty)
        });
        if !users.is_empty() {
            // The configuration takes precedence over stored permissions.
            for (_, user) in
                administered.permissions.keys().filter(|(_, user)| !configured.contains_key(&**user))
            {
                users.remove(user);
            }
        }
        users
    }
}

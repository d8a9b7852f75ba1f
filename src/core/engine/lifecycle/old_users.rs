//! Converts the users of journal format 2, which stored permissions but did not enforce them.
//!
//! A user who never had a permission had access to every virtual host. The conversion grants the same access
//! explicitly, so that the code for access knows no such users. It is an ordinary change of the metadata, which a single
//! broker records and a node proposes before it accepts clients.

use crate::model::{AdministeredChange, AdministeredState, Grants, User};
use crate::services::Services;
use fairlead_auth::GUEST;
use std::sync::Arc;

/// For each user with implicit access, the changes that give it full permissions in the existing virtual hosts.
pub(crate) fn implicit_access<'a>(
    services: &'a Services,
    state: &'a AdministeredState,
) -> impl Iterator<Item = Vec<AdministeredChange>> + 'a {
    // A configured user replaces the stored one, and must not inherit its access.
    let is_configured = |name: &str| services.runtime().settings().authentication.users.contains_key(name);
    let users = state
        .users
        .iter()
        .filter(move |(name, user)| !user.restricted && ***name != *GUEST && !is_configured(name));
    users.map(|(name, user)| {
        let all = || ".*".to_owned();
        let grants = Arc::new(Grants { configure: all(), write: all(), read: all() });
        let restricted = Arc::new(User { restricted: true, ..(**user).clone() });
        let mut changes = Vec::new();
        for host in services.hosts().load().keys() {
            changes.push(AdministeredChange::Permission(
                Arc::clone(host),
                Arc::clone(name),
                Arc::clone(&grants),
            ));
        }
        changes.push(AdministeredChange::User(Arc::clone(name), restricted));
        changes
    })
}

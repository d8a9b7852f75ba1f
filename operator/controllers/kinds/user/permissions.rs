//! Reconciles a User's permissions. Permissions that are not in the spec are removed, unless they existed
//! before the user was adopted.

use super::topic_permissions;
use crate::broker_client::{BrokerClient, FoundVhost, path};
use crate::brokers::Broker;
use crate::controllers::objects::ownership::Mark;
use crate::crd::{Access, DeclaredStatus, EffectiveAccess, Permission, User};
use crate::error::Error;
use fairlead_api::objects::Permission as FoundPermission;
use serde_json::json;
use std::collections::BTreeSet;

const VHOSTS: &str = "/api/vhosts";

/// What a user may do. Without entries and without `spec.access`, only a tenant's user has access, and removing its last
/// entry must not widen that access.
pub fn access(user: &User, status: &DeclaredStatus) -> EffectiveAccess {
    match user.spec.access {
        Some(Access::All) => EffectiveAccess::All,
        Some(Access::None) => EffectiveAccess::None,
        None if !status.created => EffectiveAccess::Adopted,
        None if !user.spec.permissions.is_empty() => EffectiveAccess::Listed,
        None if user.spec.tenant_vhosts.is_some() && !status.restricted => EffectiveAccess::Tenant,
        None => EffectiveAccess::None,
    }
}

/// The mark of a permission that the operator has given to an adopted user. With an empty virtual host, the mark says that
/// the User has had entries.
fn mark(user: &User, vhost: &str) -> Mark {
    Mark::new("permissions", (vhost, user.login_name()))
}

fn list_path(user: &User) -> String {
    path(&["api", "users", user.login_name(), "permissions"])
}

fn full_access(vhost: &str) -> Permission {
    let all = || ".*".to_owned();
    Permission { vhost: vhost.to_owned(), configure: all(), write: all(), read: all() }
}

fn everything_in(vhosts: &[FoundVhost]) -> Vec<Permission> {
    vhosts.iter().map(|vhost| full_access(&vhost.name)).collect()
}

fn everything_of_tenant(user: &User) -> Vec<Permission> {
    let vhosts = BTreeSet::from_iter(user.spec.tenant_vhosts.iter().flatten());
    vhosts.into_iter().map(|vhost| full_access(vhost)).collect()
}

fn is(there: &FoundPermission, wanted: &Permission) -> bool {
    there.vhost == wanted.vhost
        && there.configure == wanted.configure
        && there.write == wanted.write
        && there.read == wanted.read
}

/// Whether the broker has exactly these permissions, according to the cached lists.
pub async fn are_up_to_date(broker: &Broker, user: &User, status: &DeclaredStatus) -> Result<bool, Error> {
    let (client, lists, access) = (&broker.client, &broker.lists, access(user, status));
    let all = lists.permissions.part(client, &list_path(user)).await?;
    let there: Vec<_> = all.iter().filter(|there| there.user == user.login_name()).collect();
    let wanted = match access {
        EffectiveAccess::All => everything_in(&lists.vhosts.part(client, VHOSTS).await?),
        EffectiveAccess::Tenant => everything_of_tenant(user),
        _ => user.spec.permissions.clone(),
    };
    Ok(wanted.iter().all(|wanted| there.iter().any(|there| is(there, wanted)))
        && (access == EffectiveAccess::Adopted || there.len() == wanted.len())
        && topic_permissions::are_up_to_date(broker, user).await?
        && mark(user, "").cached(broker).await?.is_none_or(|is_marked| is_marked == status.restricted))
}

/// Sets a user's permissions, and returns whether anything changed.
pub async fn apply(client: &BrokerClient, user: &User, status: &mut DeclaredStatus) -> Result<bool, Error> {
    mark(user, "").merge(client, &mut status.restricted).await?;
    let access = access(user, status);
    status.access = Some(access);
    let wanted = match access {
        EffectiveAccess::All => everything_in(&client.list(VHOSTS).await?),
        EffectiveAccess::Tenant => everything_of_tenant(user),
        _ => user.spec.permissions.clone(),
    };
    let there: Vec<FoundPermission> = client.list(&list_path(user)).await?;
    // Removals come first, because a missing virtual host must not delay them.
    let mut changed = false;
    for unwanted in there.iter().filter(|there| wanted.iter().all(|wanted| wanted.vhost != there.vhost)) {
        changed |= remove(client, user, &unwanted.vhost, access != EffectiveAccess::Adopted).await?;
    }
    // Topic permissions restrict the others, so they must be in effect first.
    changed |= topic_permissions::apply(client, user, status).await?;
    let mut failure = None::<Error>;
    for wanted in &wanted {
        if !status.created {
            mark(user, &wanted.vhost).merge(client, &mut true).await?;
        }
        if !there.iter().any(|there| is(there, wanted)) {
            let body = json!({ "configure": wanted.configure, "write": wanted.write, "read": wanted.read });
            match client.put(&path(&["api", "permissions", &wanted.vhost, user.login_name()]), &body).await {
                Ok(_) => changed = true,
                // A later entry may reduce the user's rights, so it must not wait for this one.
                Err(error @ (Error::Missing(_) | Error::Refused(_))) => {
                    failure = failure.into_iter().chain([error]).reduce(Error::and);
                }
                Err(error) => return Err(error),
            }
        }
    }
    failure.map_or(Ok(changed), Err)
}

/// Removes a permission if it has a mark, or in any case with `always`. Returns whether it did.
async fn remove(client: &BrokerClient, user: &User, vhost: &str, always: bool) -> Result<bool, Error> {
    let is_marked = mark(user, vhost).read(client).await?;
    if always || is_marked {
        client.delete(&path(&["api", "permissions", vhost, user.login_name()])).await?;
    }
    if is_marked {
        mark(user, vhost).clear(client).await?;
    }
    Ok(always || is_marked)
}

/// Removes the marked permissions of a User that is deleted.
pub async fn withdraw(client: &BrokerClient, user: &User) -> Result<(), Error> {
    for there in client.list::<FoundPermission>(&list_path(user)).await? {
        remove(client, user, &there.vhost, false).await?;
    }
    mark(user, "").clear(client).await
}

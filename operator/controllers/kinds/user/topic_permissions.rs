//! Reconciles a User's topic permissions. Those of a User that has never declared any are left alone.

use crate::broker_client::{BrokerClient, path};
use crate::brokers::Broker;
use crate::controllers::tenants::confinement::{MAX_COST, cost};
use crate::crd::{DeclaredStatus, TopicPermission, User};
use crate::error::Error;
use serde_json::json;

fn list_path(user: &User) -> String {
    path(&["api", "users", user.login_name(), "topic-permissions"])
}

/// Whether the broker has exactly these topic permissions, according to the cached list.
pub async fn are_up_to_date(broker: &Broker, user: &User) -> Result<bool, Error> {
    let Some(wanted) = &user.spec.topic_permissions else { return Ok(true) };
    let all = broker.lists.topic_permissions.part(&broker.client, &list_path(user)).await?;
    let found = Vec::from_iter(all.iter().filter(|it| it.user == user.login_name()));
    Ok(found.len() == wanted.len() && found.iter().all(|it| wanted.contains(&it.permission)))
}

/// Sets and removes topic permissions, and returns whether anything changed.
pub async fn apply(client: &BrokerClient, user: &User, status: &mut DeclaredStatus) -> Result<bool, Error> {
    status.has_topic_permissions |= user.spec.topic_permissions.is_some();
    if !status.has_topic_permissions {
        return Ok(false);
    }
    let wanted = user.spec.topic_permissions.as_deref().unwrap_or_default();
    let found: Vec<TopicPermission> = client.list(&list_path(user)).await?;
    let mut changed = false;
    // Specs that fail halfway must not add up beyond a tenant's limit. Empty patterns allow nothing in the meantime.
    let total: usize = found.iter().map(|it| cost(&it.write) + cost(&it.read)).sum();
    if user.spec.tenant_vhosts.is_some() && total > MAX_COST {
        for TopicPermission { vhost, exchange, .. } in found.iter().filter(|it| !wanted.contains(it)) {
            let body = json!({ "exchange": exchange, "write": "", "read": "" });
            client.put(&path(&["api", "topic-permissions", vhost, user.login_name()]), &body).await?;
        }
    }
    for TopicPermission { vhost, exchange, write, read } in wanted.iter().filter(|it| !found.contains(it)) {
        let body = json!({ "exchange": exchange, "write": write, "read": read });
        client.put(&path(&["api", "topic-permissions", vhost, user.login_name()]), &body).await?;
        changed = true;
    }
    for TopicPermission { vhost, exchange, .. } in &found {
        if !wanted.iter().any(|it| it.vhost == *vhost && it.exchange == *exchange) {
            client.delete(&path(&["api", "topic-permissions", vhost, user.login_name(), exchange])).await?;
            changed = true;
        }
    }
    status.has_topic_permissions = user.spec.topic_permissions.is_some();
    Ok(changed)
}

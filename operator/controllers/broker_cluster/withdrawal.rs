//! Ends the access that tenants no longer have. This follows the marks in the broker, because a tenant can remove its
//! resources without their objects, and a restore can bring back the users of a former tenant.

use super::findings::Findings;
use crate::broker_client::{FoundBridge, path};
use crate::brokers::Broker;
use crate::controllers::objects::ownership::{Mark, tenant_namespace};
use crate::controllers::tenants::confinement;
use crate::crd::{BrokerClusterSpec, Tenant};
use crate::error::Error;
use fairlead_api::objects::Mark as FoundMark;
use serde_json::Value;
use std::sync::atomic::Ordering::Relaxed;
use tracing::info;

pub async fn reconcile(
    broker: &Broker,
    spec: &BrokerClusterSpec,
    findings: &mut Findings,
) -> Result<(), Error> {
    if !spec.tenants.is_empty() {
        broker.has_no_tenants.store(false, Relaxed);
    } else if broker.has_no_tenants.load(Relaxed) {
        return Ok(());
    }
    let marks =
        broker.client.search("/api/owners", |it: &FoundMark| tenant_namespace(&it.owner).is_some()).await?;
    broker.has_no_tenants.store(marks.is_empty() && spec.tenants.is_empty(), Relaxed);
    for mark in &marks {
        let tenant = tenant_namespace(&mark.owner).and_then(|namespace| spec.tenant_of(namespace));
        findings.tolerate(match &*mark.kind {
            "users" => restrict_user(broker, &mark.name, tenant).await,
            "bridges" => restrict_bridge(broker, mark, tenant).await,
            _ => Ok(()),
        })?;
    }
    Ok(())
}

/// The broker closes the connections of a user that loses its login or its virtual host.
async fn restrict_user(
    Broker { client, lists, .. }: &Broker,
    user: &str,
    tenant: Option<&Tenant>,
) -> Result<(), Error> {
    let Some(tenant) = tenant else {
        info!(user, "deleting the user of a former tenant");
        client.delete(&path(&["api", "users", user])).await?;
        return Mark::new("users", ("", user)).clear(client).await;
    };
    let permissions = lists.permissions.part(client, &path(&["api", "users", user, "permissions"])).await?;
    for permission in permissions.iter().filter(|it| it.user == user && !tenant.has_vhost(&it.vhost)) {
        info!(user, vhost = permission.vhost, "removing a permission that the tenant no longer has");
        client.delete(&path(&["api", "permissions", &permission.vhost, user])).await?;
    }
    Ok(())
}

/// The bridge is only paused, because its deletion could lose the messages in its buffer.
async fn restrict_bridge(
    Broker { client, lists, .. }: &Broker,
    mark: &FoundMark,
    tenant: Option<&Tenant>,
) -> Result<(), Error> {
    let (vhost, name) = (&*mark.vhost, &*mark.name);
    let path = path(&["api", "bridges", vhost, name]);
    let must_pause = |bridge: FoundBridge| {
        !bridge.paused
            && !tenant.is_some_and(|it| {
                it.has_vhost(vhost)
                    && bridge
                        .definition
                        .parse::<Value>()
                        .is_some_and(|definition| confinement::check_bridge(it, &definition).is_ok())
            })
    };
    let cached = lists.bridges.find(client, &path, |it| it.vhost == vhost && it.name == name).await?;
    // The cached list may lack a new bridge, or a correction.
    if cached.is_none_or(must_pause) && client.find(&path).await?.is_some_and(must_pause) {
        info!(vhost, name, "pausing a bridge that the tenant may no longer run");
        client.trigger(&format!("{path}/pause")).await?;
    }
    Ok(())
}

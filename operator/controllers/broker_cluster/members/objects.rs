//! Writes the Kubernetes objects that a cluster has in addition to those of a single broker.

use super::observe::Inventory;
use crate::controllers::common::apply::{apply, find, kind, patch_named, remove};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::members_config_map::{self, Settings, members_config_map};
use crate::resources::{link_certificate, link_secret, network_policy};
use crate::secrets;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::jiff::Timestamp;
use kube::api::Api;
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

/// Writes the link secret and the NetworkPolicy.
pub async fn write_protection(client: &Client, cluster: &BrokerCluster) -> Result<(), Error> {
    let name = cluster.name_any();
    let secrets = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let secret = |password: &str| Ok(link_secret::link_secret(cluster, password));
    secrets::ensure(&secrets, &link_secret::name(&name), &name, secret).await?;
    if cluster.spec.network_policy {
        return apply(client, cluster, &kind::<NetworkPolicy>(), network_policy::network_policy(cluster))
            .await
            .map(drop);
    }
    remove_network_policy(client, cluster).await
}

/// Issues the certificate for the links, or renews it if that is due.
pub async fn write_link_certificate(client: &Client, cluster: &BrokerCluster) -> Result<(), Error> {
    let (name, now) = (link_certificate::name(&cluster.name_any()), Timestamp::now());
    let secrets = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    match secrets::find(&secrets, &name, &cluster.name_any()).await? {
        None => secrets::make(&secrets, link_certificate::secret(cluster, None, now)?).await.map(drop),
        Some(existing) if link_certificate::is_current(&existing, now) => Ok(()),
        Some(existing) => {
            let renewed = link_certificate::secret(cluster, Some(&existing), now)?;
            patch_named::<Secret>(client, cluster, &name, json!({ "stringData": renewed["stringData"] }))
                .await
        }
    }
}

/// Deletes the NetworkPolicy, which would otherwise keep allowing clients that the user's own policies reject.
pub async fn remove_network_policy(client: &Client, cluster: &BrokerCluster) -> Result<(), Error> {
    remove(client, cluster, &kind::<NetworkPolicy>(), &cluster.name_any()).await
}

/// Writes the configuration files for `size` pods, and returns them by name. `is_new` says that neither the
/// StatefulSet nor a pod has the template of a cluster yet.
pub async fn write_members(
    client: &Client,
    cluster: &BrokerCluster,
    inventory: &Inventory,
    size: usize,
    is_new: bool,
) -> Result<Value, Error> {
    let there =
        find(client, cluster, &kind::<ConfigMap>(), &members_config_map::name(&cluster.name_any())).await?;
    let mut settings = there.as_ref().map(|there| Settings::read(&there.data["data"])).unwrap_or_default();
    // A volume that is older than the cluster may be that of a single broker. A member ignores the key.
    settings.adopt |= (is_new || there.is_none()) && inventory.claims.contains_key(&0);
    inventory.update_zones(&mut settings.zones);
    let has_address = |pod: &Pod| pod.status.as_ref().is_some_and(|status| status.pod_ip.is_some());
    settings
        .started
        .extend(inventory.pods.iter().filter(|(_, pod)| has_address(pod)).map(|(ordinal, _)| ordinal));
    let size = if size == 0 {
        // A stopped cluster keeps its files, because they have the zones of its volumes.
        settings.started.clear();
        inventory.claims.keys().max().map_or(1, |ordinal| ordinal + 1)
    } else {
        size
    };
    let config_map = members_config_map(cluster, size, &settings)?;
    let files = config_map["data"].clone();
    apply(client, cluster, &kind::<ConfigMap>(), config_map).await?;
    Ok(files)
}

//! Writes the StatefulSet of a BrokerCluster and the files that its pods read, whatever its number of replicas.

use super::configuration::WantedFile;
use super::findings::Findings;
use super::{diagnosis, preflight, refused_configuration, service_accounts};
use crate::context::Context;
use crate::controllers::common::apply::{apply_over, find, kind, patch};
use crate::controllers::pods;
use crate::crd::{BrokerCluster, BrokerClusterStatus};
use crate::error::Error;
use crate::resources::{
    admin_secret, config_map, keys_secret, member_pod, pod_overlay, quantity, stateful_set,
};
use crate::secrets;
use crate::tls::Certificates;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::api::{Api, DynamicObject};
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

/// The configuration files for a broker.
pub struct Files {
    pub files: [WantedFile; 2],
    /// Why the files do not match the spec. The previous ones stay then.
    pub fault: Option<Error>,
    /// Whether the pod stays as it is, because its replacement has not passed the check.
    pub is_held: bool,
    /// What the pod's TLS Secret has now.
    pub tls: Option<Certificates>,
}

async fn certificates(
    client: &Client,
    cluster: &BrokerCluster,
    secret: Option<&str>,
) -> Result<Option<Certificates>, Error> {
    let Some(secret) = secret else { return Ok(None) };
    Certificates::read(client, &cluster.namespace().unwrap_or_default(), secret).await.map(Some)
}

/// Writes the cluster's objects. `set` is the desired StatefulSet, and `existing` is null if there is none.
///
/// # Errors
/// The spec is invalid, or the API server refuses.
pub async fn write(
    context: &Context,
    cluster: &BrokerCluster,
    mut set: Value,
    findings: &mut Findings,
    (existing, pods): (Value, &[Pod]),
) -> Result<Files, Error> {
    stateful_set::customize(&mut set, cluster, !context.options.no_scrape_annotations);
    let image = stateful_set::image(&set).unwrap_or_default();
    let (client, name) = (&context.client, cluster.name_any());
    // First of all, so that a broker that runs is not replaced by one that waits for its Secret.
    let tls = certificates(client, cluster, cluster.spec.tls_secret()).await?;
    diagnosis::check_authority(cluster, tls.as_ref(), findings);
    let users = write_secrets(client, cluster).await?;
    let files = |broker_yaml: &str| {
        [WantedFile::new(config_map::FILE, broker_yaml), WantedFile::new(admin_secret::FILE, &users)]
    };
    let there = find(client, cluster, &kind::<ConfigMap>(), &config_map::name(&name)).await?;
    let (broker_yaml, fault) = broker_yaml(client, cluster, image, there.as_ref()).await?;
    quantity::check(cluster)?;
    pod_overlay::check(cluster, &set["spec"]["template"])?;
    if stateful_set::replaces_pod(&set, &existing) {
        pod_overlay::check_user(&existing, &set)?;
    }
    if let Some(pod) = pods.iter().find(|pod| pods::is_running(pod))
        && cluster.spec.replicas > 0
        && stateful_set::replaces_pod(&set, &existing)
    {
        let certificate = tls.as_ref().map_or(&[][..], |tls| &tls.own);
        let checked = if cluster.spec.upgrade_paused {
            Err(Error::Paused)
        } else {
            preflight::check(client, cluster, (&set, &existing), &broker_yaml, certificate).await
        };
        match checked {
            Ok(()) => {}
            Err(error @ Error::Kubernetes(_)) => return Err(error),
            Err(fault) => {
                let tls = certificates(client, cluster, stateful_set::tls_secret(pod)).await?;
                return Ok(Files {
                    files: files(file_of(there.as_ref(), tls.is_some()).unwrap_or_default()),
                    fault: Some(fault),
                    is_held: true,
                    tls,
                });
            }
        }
    }
    if fault.is_none() {
        let in_force = findings.status.configuration.as_ref().map(|known| &*known.sha256);
        // A single broker's template has no file of its own for TLS, and a template that is kept may have none.
        let template = if stateful_set::replaces_pod(&set, &existing) { &set } else { &existing };
        let is_separate = tls.is_none()
            || template["spec"]["template"]["spec"]["volumes"][0]["configMap"]["items"].is_array();
        let has_other_pods = pods.iter().any(|pod| stateful_set::tls_secret(pod).is_some() != tls.is_some());
        let keep = |wanted: &mut Value, there: &Value| {
            refused_configuration::keep_before(wanted, there, in_force);
            if is_separate && has_other_pods {
                config_map::keep_for_other_pods(wanted, there);
            }
        };
        let wanted = config_map::config_map(cluster, &broker_yaml);
        apply_over(client, cluster, &kind::<ConfigMap>(), wanted, keep).await?;
    }
    write_stateful_set(client, cluster, set.clone(), &existing).await?;
    record_versions(set, &existing, &mut findings.status);
    preflight::clean_up(client, cluster).await?;

    Ok(Files { files: files(&broker_yaml), fault, is_held: false, tls })
}

/// Writes the Secrets that every pod mounts, and returns the file with the operator's user.
async fn write_secrets(client: &Client, cluster: &BrokerCluster) -> Result<String, Error> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let name = cluster.name_any();
    secrets::ensure(&secrets, &keys_secret::name(&name), &name, |key| keys_secret::keys_secret(cluster, key))
        .await?;
    let wanted = |password: &str| admin_secret::admin_secret(cluster, password);
    let password = secrets::ensure(&secrets, &admin_secret::name(&name), &name, wanted).await?;
    admin_secret::users_yaml(cluster, &password.text)
}

/// Writes into the status which pod template the StatefulSet has, and which one a restart would bring.
fn record_versions(mut set: Value, existing: &Value, status: &mut BrokerClusterStatus) {
    let available = stateful_set::template_version(&set).map(ToOwned::to_owned);
    stateful_set::keep(&mut set, existing);
    status.template_version = stateful_set::template_version(&set).map(ToOwned::to_owned);
    status.available_template_version = available.filter(|it| Some(it) != status.template_version.as_ref());
}

/// Writes the StatefulSet. While it has the template of a cluster, Kubernetes must not restart its pods.
async fn write_stateful_set(
    client: &Client,
    cluster: &BrokerCluster,
    set: Value,
    existing: &Value,
) -> Result<(), Error> {
    let is_cluster = member_pod::is_template_of(&set);
    // Server-side apply would keep the defaults of the old strategy, which the new one does not allow.
    let strategy = |type_| json!({ "spec": { "updateStrategy": { "type": type_, "rollingUpdate": null } } });
    let old_strategy = &existing["spec"]["updateStrategy"]["type"];
    if is_cluster && old_strategy == "RollingUpdate" {
        patch::<StatefulSet>(client, cluster, strategy("OnDelete")).await?;
    }
    apply_over(client, cluster, &kind::<StatefulSet>(), set, stateful_set::keep).await?;
    if !is_cluster && old_strategy == "OnDelete" {
        patch::<StatefulSet>(client, cluster, strategy("RollingUpdate")).await?;
    }
    Ok(())
}

fn file_of(config_map: Option<&DynamicObject>, has_certificate: bool) -> Option<&str> {
    config_map::file_for(&config_map?.data, has_certificate).as_str()
}

/// The broker.yaml of the spec. If that is not possible, the file of the existing ConfigMap is returned with the reason.
async fn broker_yaml(
    client: &Client,
    cluster: &BrokerCluster,
    image: &str,
    there: Option<&DynamicObject>,
) -> Result<(String, Option<Error>), Error> {
    let issuer = if cluster.spec.service_account_logins {
        service_accounts::issuer(client).await.map(Some)
    } else {
        Ok(None)
    };
    let wanted = issuer.and_then(|issuer| config_map::broker_yaml(&cluster.spec, issuer)).and_then(|file| {
        match refused_configuration::reason(there, &file, image) {
            Some(reason) => Err(Error::Configuration(reason)),
            None => Ok(file),
        }
    });
    match (wanted, file_of(there, cluster.spec.tls.is_some())) {
        (Ok(file), _) => Ok((file, None)),
        (Err(fault), Some(file)) if config_map::has_tls(file) == cluster.spec.tls.is_some() => {
            Ok((file.to_owned(), Some(fault)))
        }
        // A new pod would have no file that it can start with.
        (Err(fault), _) => Err(fault),
    }
}

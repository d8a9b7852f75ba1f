//! Finds problems of brokers that are ready: alarms, certificates, kills for memory, and a StatefulSet that was
//! changed by hand.

use super::findings::Findings;
use crate::brokers::Broker;
use crate::controllers::common::apply::patch;
use crate::controllers::pods;
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::resources::covers::first_difference;
use crate::resources::stateful_set;
use crate::status::Health;
use crate::tls::{Certificates, Trust};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Client, ResourceExt};
use serde::Deserialize;
use serde_json::{Value, json};

/// How long a kill for memory is reported after the broker has restarted.
const KILL_REPORTED_FOR: SignedDuration = SignedDuration::from_hours(1);
/// The check for certificates that expire soon. cert-manager renews them earlier than that.
const EXPIRY_CHECK: &str = "/api/health/checks/certificate-expiration/7/days";
/// The broker does not know `ca.crt`, so the operator reports its expiry, as early as the broker's alert would.
const AUTHORITY_NOTICE: SignedDuration = SignedDuration::from_hours(14 * 24);
/// The annotation of a StatefulSet with its pod template as the API server has first stored it.
const STORED_TEMPLATE: &str = "fairlead.dev/stored-template";

#[derive(Deserialize)]
struct Readiness {
    reasons: Vec<Trouble>,
}

#[derive(Deserialize)]
struct Trouble {
    reason: String,
}

#[derive(Deserialize)]
struct Expiry {
    expired: Vec<Listener>,
}

#[derive(Deserialize)]
struct Listener {
    expires_at: i64,
}

/// Asks the broker in one pod for its alarms and its certificate. Other steps report a broker that does not respond.
pub async fn ask_broker(cluster: &BrokerCluster, broker: &Broker, pod: &str, findings: &mut Findings) {
    let readiness: Option<Readiness> = broker.client.check("/health/ready").await.unwrap_or_default();
    for trouble in readiness.iter().flat_map(|readiness| &readiness.reasons) {
        // The broker's own text has current figures, which would change the status at every check.
        let (reason, cause) = match &*trouble.reason {
            "disk_alarm" if cluster.spec.storage.auto_grow.is_some() => (
                "DiskAlarm",
                "its volume is almost full: consume messages, or increase spec.storage.autoGrow.maxSize",
            ),
            "disk_alarm" => {
                ("DiskAlarm", "its volume is almost full: consume messages, or increase spec.storage.size")
            }
            "memory_alarm" => (
                "MemoryAlarm",
                "it is short of memory: consume messages, or increase spec.resources.limits.memory",
            ),
            "disk_stalled" => {
                let message =
                    format!("the volume of pod '{pod}' does not respond: check the storage and its node");
                findings.report(Health::incident("DiskStalled", message));
                continue;
            }
            _ => continue,
        };
        findings.report(Health::incident(reason, format!("pod '{pod}' blocks publishers, because {cause}")));
    }
    let Some(secret) = cluster.spec.tls_secret() else { return };
    let expiry: Option<Expiry> = broker.client.check(EXPIRY_CHECK).await.unwrap_or_default();
    let expiry = expiry.and_then(|expiry| expiry.expired.iter().map(|listener| listener.expires_at).min());
    match expiry.and_then(|second| Timestamp::from_second(second).ok()) {
        Some(at) if at <= Timestamp::now() => findings.report(Health::incident(
            "CertificateExpired",
            format!("the certificate expired at {at}, so clients that verify it cannot connect: renew it in Secret '{secret}'"),
        )),
        Some(at) => findings.warn(format!("the certificate expires at {at}: renew it in Secret '{secret}'")),
        None => {}
    }
}

/// Reports a `ca.crt` with which clients cannot verify the brokers.
pub fn check_authority(
    cluster: &BrokerCluster,
    certificates: Option<&Certificates>,
    findings: &mut Findings,
) {
    let Some((secret, certificates)) = cluster.spec.tls_secret().zip(certificates) else { return };
    let (file, now) = (format!("ca.crt in Secret '{secret}'"), Timestamp::now());
    match certificates.trust() {
        Trust::Never => findings.report(Health::incident(
            "CertificateUntrusted",
            format!(
                "{file} lacks the issuer of tls.crt, so clients that use it cannot connect: add the issuer"
            ),
        )),
        Trust::Until(at) if at <= now => findings.report(Health::incident(
            "CertificateExpired",
            format!("{file} expired at {at}, so clients that use it cannot connect: renew it"),
        )),
        Trust::Until(at) if at <= now + AUTHORITY_NOTICE => {
            findings.warn(format!("{file} expires at {at}: renew it"))
        }
        Trust::Until(_) | Trust::Unknown => {}
    }
}

/// Reports recent kills for memory, and a broker that cannot know its memory limit.
pub fn check_memory(cluster: &BrokerCluster, pods: &[Pod], findings: &mut Findings) {
    for pod in pods.iter().filter(|pod| pods::is_running(pod)) {
        if let Some(at) =
            pods::killed_for_memory(pod).filter(|at| Timestamp::now().duration_since(*at) < KILL_REPORTED_FOR)
        {
            let message = format!(
                "the broker in pod '{}' was killed at {at} for exceeding its memory limit: increase spec.resources.limits.memory",
                pod.name_any()
            );
            findings.report(Health::incident("OOMKilled", message));
        }
    }
    if !cluster.spec.resources.limits.as_ref().is_some_and(|limits| limits.contains_key("memory")) {
        findings.warn("spec.resources has no limits.memory, so the broker sizes itself by the memory of the whole node and may be evicted".into());
    }
}

/// Reports a pod template that somebody else has changed. Putting it back would restart the brokers.
///
/// # Errors
/// When the API server refuses.
pub async fn check_template(
    client: &Client,
    cluster: &BrokerCluster,
    set: &Value,
    findings: &mut Findings,
) -> Result<(), Error> {
    let stored = set["metadata"]["annotations"][STORED_TEMPLATE].as_str().unwrap_or_default();
    let stored: Value = serde_json::from_str(stored).unwrap_or_default();
    // The metadata is left out, because `kubectl rollout restart` changes it.
    let spec = &set["spec"]["template"]["spec"];
    let request = json!([stateful_set::request(set), stateful_set::template_version(set)]);
    if stored["request"] != request {
        let record = json!({ "request": request, "spec": spec }).to_string();
        return patch::<StatefulSet>(
            client,
            cluster,
            json!({ "metadata": { "annotations": { STORED_TEMPLATE: record } } }),
        )
        .await;
    }
    if let Some(path) = first_difference(spec, &stored["spec"]) {
        let message = format!(
            "spec.template.spec{path} of StatefulSet '{}' was changed by hand: use spec.podOverlay instead, or undo the change by setting the annotation {} on the BrokerCluster",
            cluster.name_any(),
            stateful_set::RESTART,
        );
        findings.report(Health::incident("TemplateChanged", message));
    }
    Ok(())
}

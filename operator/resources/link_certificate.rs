//! The Secret `NAME-link-tls`, with the CA of a cluster and the certificate that its pods show to each other.

use super::link_tls::{DIRECTORY, Stage};
use super::{config_map, labels, members_config_map, metadata};
use crate::crd::BrokerCluster;
use crate::error::Error;
use crate::fields;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};

const DAY: SignedDuration = SignedDuration::from_hours(24);
const VALID_DAYS: i32 = 365;
/// An early renewal leaves a cluster most of a year if its operator is uninstalled.
const RENEW_AFTER_DAYS: i32 = 60;
const CA_KEY: &str = "ca.key";
/// The key with the time of the next renewal.
const RENEW_AT: &str = "renew-at";

/// The name of the Secret.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-link-tls")
}

/// Whether the Secret is complete, and needs no renewal yet.
pub fn is_current(secret: &Secret, now: Timestamp) -> bool {
    let files = [Stage::Optional, Stage::Required].into_iter().filter_map(Stage::file);
    files.chain([CA_KEY, "ca.crt", "tls.crt", "tls.key"]).all(|key| fields::text(secret, key).is_some())
        && fields::text(secret, RENEW_AT)
            .and_then(|time| time.parse::<Timestamp>().ok())
            .is_some_and(|it| now < it)
}

/// Creates the Secret with a new certificate. The CA of `existing` keeps its key, so that pods with the old and the new
/// files trust each other.
///
/// # Errors
/// That key is damaged.
pub fn secret(cluster: &BrokerCluster, existing: Option<&Secret>, now: Timestamp) -> Result<Value, Error> {
    let name = name(&cluster.name_any());
    // A pod whose configuration is behind reaches a new pod at its origin, under the name that stands in for it.
    let hosts =
        [&members_config_map::domain(cluster), members_config_map::NOT_STARTED].map(|it| format!("*.{it}"));
    let ca_key = existing.and_then(|secret| fields::text(secret, CA_KEY));
    let mut data = issue(hosts.into(), ca_key.as_deref(), now).map_err(|error| Error::Invalid {
        field: format!("{CA_KEY} in Secret '{name}'"),
        value: format!("unusable ({error})"),
        expected: "the key that the operator has generated: restore it, or delete the Secret".into(),
    })?;
    let path = |file| format!("{DIRECTORY}/{file}");
    let mut tls =
        json!({ "certificate": path("tls.crt"), "key": path("tls.key"), "authorities": path("ca.crt") });
    for file in [Stage::Required, Stage::Optional].into_iter().filter_map(Stage::file) {
        data[file] = json!(config_map::yaml(&json!({ "cluster": { "tls": tls } }))?);
        tls["optional"] = json!(true);
    }
    let mut metadata = metadata(cluster, &name);
    metadata["labels"][labels::CLUSTER] = json!(cluster.name_any());
    Ok(
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque", "stringData": data }),
    )
}

fn issue(hosts: Vec<String>, ca_key: Option<&str>, now: Timestamp) -> Result<Value, rcgen::Error> {
    let after_days =
        |days: i32| rcgen::date_time_ymd(1970, 1, 1) + (now + DAY * days).as_duration().unsigned_abs();
    let params = |subject: &str, hosts| {
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name.push(DnType::CommonName, subject);
        // The clock of a pod's machine may be behind.
        (params.not_before, params.not_after) = (after_days(-1), after_days(VALID_DAYS));
        Ok::<_, rcgen::Error>(params)
    };
    let (ca_key, key) = (ca_key.map_or_else(KeyPair::generate, KeyPair::from_pem)?, KeyPair::generate()?);
    let (mut ca, mut node) = (params("Fairlead link CA", Vec::new())?, params("Fairlead node", hosts)?);
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    node.extended_key_usages = vec![ServerAuth, ClientAuth];
    Ok(json!({
        "ca.crt": ca.self_signed(&ca_key)?.pem(),
        CA_KEY: ca_key.serialize_pem(),
        "tls.crt": node.signed_by(&key, &Issuer::from_params(&ca, &ca_key))?.pem(),
        "tls.key": key.serialize_pem(),
        RENEW_AT: (now + DAY * RENEW_AFTER_DAYS).to_string(),
    }))
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;
    use k8s_openapi::ByteString;

    #[test]
    fn a_renewal_is_due_after_60_days_and_keeps_only_the_key_of_the_ca() {
        let stored = |existing: Option<&Secret>, now| {
            let secret = secret(&snapshot::cluster(json!({})), existing, now).unwrap();
            let texts = serde_json::from_value::<Secret>(secret).unwrap().string_data.unwrap();
            let data = texts.into_iter().map(|(key, text)| (key, ByteString(text.into()))).collect();
            Secret { data: Some(data), ..Secret::default() }
        };
        let start: Timestamp = "2027-01-01T00:00:00Z".parse().unwrap();
        let first = stored(None, start);
        assert_eq!([59, 60].map(|days| is_current(&first, start + DAY * days)), [true, false]);
        let second = stored(Some(&first), start + DAY * 60);
        let is_kept = |key| fields::text(&first, key) == fields::text(&second, key);
        assert_eq!([CA_KEY, "ca.crt", "tls.crt", "tls.key"].map(is_kept), [true, false, false, false]);
    }
}

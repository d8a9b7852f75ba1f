//! The ConfigMap `NAME-config` with broker.yaml, which merges `spec.config` with the operator's own settings.

use super::{DATA_DIRECTORY, TLS_FOLDER, metadata};
use crate::crd::{BrokerCluster, BrokerClusterSpec, Protocol};
use crate::error::Error;
use kube::ResourceExt;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

/// The name of the file that the broker reads.
pub const FILE: &str = "broker.yaml";
/// The key from which the pods of a cluster get that file if they have a certificate. While TLS is being enabled or
/// disabled, the old pods keep a file with which they can start. Other pods ignore it, because it does not end with `.yaml`.
pub const TLS_FILE: &str = "broker.yaml.tls";

/// The name of the ConfigMap.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// Creates the ConfigMap with this broker.yaml.
pub fn config_map(cluster: &BrokerCluster, broker_yaml: &str) -> Value {
    let mut data = json!({ FILE: broker_yaml });
    if has_tls(broker_yaml) {
        data[TLS_FILE] = json!(broker_yaml);
    }
    json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata(cluster, &name(&cluster.name_any())),
        "data": data,
    })
}

/// The file that a pod with or without a certificate reads from a ConfigMap.
pub fn file_for(config_map: &Value, has_certificate: bool) -> &Value {
    config_map["data"].get(TLS_FILE).filter(|_| has_certificate).unwrap_or(&config_map["data"][FILE])
}

/// Keeps the existing file of the pods whose certificate, or lack of one, does not match the wanted file.
pub fn keep_for_other_pods(wanted: &mut Value, there: &Value) {
    let wants_tls = wanted["data"][TLS_FILE].is_string();
    let key = if wants_tls { FILE } else { TLS_FILE };
    if let Some(file) = there["data"][key].as_str().filter(|file| has_tls(file) != wants_tls) {
        wanted["data"][key] = json!(file);
    }
}

/// Creates broker.yaml for a spec. `issuer` comes after the `token_issuers` of `spec.config`.
///
/// # Errors
/// `spec.config` has a key that only the operator may set.
pub fn broker_yaml(spec: &BrokerClusterSpec, issuer: Option<Value>) -> Result<String, Error> {
    refuse_own(spec)?;
    let mut whole = own();
    if spec.tls.is_some() {
        whole.remove("authentication");
        let [certificate, key] = ["tls.crt", "tls.key"].map(|file| format!("{TLS_FOLDER}/{file}"));
        whole.insert("tls".into(), json!({ "certificate": certificate, "key": key }));
    }
    for protocol in &spec.protocols {
        let address = |has_tls| json!(format!("[::]:{}", protocol.port(has_tls).1));
        whole.entry("listeners").or_insert(json!({}))[protocol.key()] = address(false);
        if let Some(tls) = whole.get_mut("tls") {
            tls[protocol.key()] = address(true);
        }
    }
    if let hosts @ [_, ..] = spec.allowed_bridge_hosts() {
        whole.insert("bridges".into(), json!({ "allowed_hosts": hosts }));
    }
    overlay(&mut whole, &spec.config);
    if let Some(issuer) = issuer {
        match whole.entry("token_issuers").or_insert(json!([])) {
            Value::Array(issuers) => issuers.push(issuer),
            other => return Err(invalid("token_issuers", other, "a list")),
        }
    }
    yaml(&Value::Object(whole))
}

/// Whether a broker.yaml is for a pod with a certificate.
pub fn has_tls(file: &str) -> bool {
    serde_yaml::from_str::<Value>(file).is_ok_and(|file| file["tls"]["certificate"].is_string())
}

/// The values that the operator sets unless the user does.
fn own() -> Map<String, Value> {
    let Value::Object(own) = json!({
        // For clusters without TLS: clients run in other pods.
        "authentication": { "plain_without_tls": true },
        "data_dir": DATA_DIRECTORY,
        "logging": { "format": "json" },
        // Another container in the same pod gets no special rights.
        "management": { "trust_loopback": false },
        // Clients that do not close their connections must not delay a restart for long.
        "timeouts": { "drain": "5 s" },
    }) else {
        return Map::new();
    };
    own
}

/// Refuses keys that pods, Services and the operator depend on.
fn refuse_own(spec: &BrokerClusterSpec) -> Result<(), Error> {
    let config = &spec.config;
    for (key, why) in [
        ("data_dir", "no value, because the operator sets it to the volume's mount path"),
        ("cluster", "no value, because the operator sets it from spec.replicas"),
    ] {
        if let Some(value) = config.get(key) {
            return Err(invalid(key, value, why));
        }
    }
    if let Some(listeners) = config.get("listeners") {
        let listeners = listeners.as_object().ok_or_else(|| invalid("listeners", listeners, "a mapping"))?;
        if let Some((key, address)) = ["amqp", "http"].into_iter().find_map(|it| listeners.get_key_value(it))
        {
            let expected = "no value, because the Services use fixed ports";
            return Err(invalid(&format!("listeners.{key}"), address, expected));
        }
    }
    if let Some(tls) = config.get("tls") {
        let tls = tls.as_object().ok_or_else(|| invalid("tls", tls, "a mapping"))?;
        // The value is not repeated: somebody may have put the private key itself there.
        if let Some(key) = ["certificate", "key", "amqp", "http"].iter().find(|key| tls.contains_key(**key)) {
            return Err(invalid(
                &format!("tls.{key}"),
                "set",
                "no value, because the operator sets it from spec.tls.secretName",
            ));
        }
    }
    for section in ["listeners", "tls"] {
        for key in Protocol::ALL.map(Protocol::key) {
            if let Some(address) = config.get(section).and_then(|keys| keys.get(key)) {
                let expected = "no value, because the operator sets it from spec.protocols";
                return Err(invalid(&format!("{section}.{key}"), address, expected));
            }
        }
    }
    if let Some(bridges) = config.get("bridges") {
        // The value is not repeated, because a remote may have a password.
        let bridges = bridges.as_object().ok_or_else(|| invalid("bridges", "invalid", "a mapping"))?;
        if let Some(hosts) = bridges.get("allowed_hosts") {
            let expected = "no value, because the operator sets it from spec.bridges.allowedHosts";
            return Err(invalid("bridges.allowed_hosts", hosts, expected));
        }
    }
    if let Some(order) = config.get("auth_backends").and_then(|value| value.get("order"))
        && order.as_array().is_none_or(|steps| !steps.contains(&json!("internal")))
    {
        return Err(invalid(
            "auth_backends.order",
            order,
            "a list with internal, because the operator logs in as a user of the broker",
        ));
    }
    match config.get("authentication").and_then(|value| value.get("plain_without_tls")) {
        Some(value) if value.as_bool() != Some(true) && spec.tls.is_none() => Err(invalid(
            "authentication.plain_without_tls",
            value,
            "true, because the operator logs in with a password and spec.tls is not set",
        )),
        _ => Ok(()),
    }
}

fn invalid(key: &str, value: impl ToString, expected: &str) -> Error {
    Error::Invalid {
        field: format!("spec.config.{key}"),
        value: value.to_string(),
        expected: expected.into(),
    }
}

/// Merges values into others. Mappings are merged, and everything else is replaced.
fn overlay(under: &mut Map<String, Value>, over: &Map<String, Value>) {
    for (key, value) in over {
        match (under.get_mut(key), value) {
            (Some(Value::Object(under)), Value::Object(over)) => overlay(under, over),
            _ => {
                under.insert(key.clone(), value.clone());
            }
        }
    }
}

/// Writes a value as YAML.
///
/// # Errors
/// The value cannot be written as YAML.
pub fn yaml(value: &impl serde::Serialize) -> Result<String, Error> {
    serde_yaml::to_string(value)
        .map_err(|error| Error::Unreadable(format!("cannot serialise to YAML: {error}")))
}

/// The SHA-256 hash of a file, in the form that the broker uses.
pub fn sha256(file: &str) -> String {
    Sha256::digest(file).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    fn map(value: Value) -> Map<String, Value> {
        serde_json::from_value(value).unwrap()
    }

    fn broker_yaml(config: &Map<String, Value>) -> Result<String, Error> {
        super::broker_yaml(&snapshot::cluster(json!({ "config": config })).spec, None)
    }

    #[test]
    fn it_is_as_before() {
        let config = map(json!({ "logging": { "level": "debug" }, "limits": { "queues": 10 } }));
        let file = broker_yaml(&config).unwrap();
        snapshot::check("config_map", &config_map(&snapshot::cluster(json!({})), &file));
    }

    #[test]
    fn keys_that_the_operator_sets_are_refused_by_name() {
        for (config, expected) in [
            (json!({ "data_dir": "/data" }), "spec.config.data_dir is \"/data\": expected no value"),
            (json!({ "tls": { "key": "a" } }), "spec.config.tls.key is set: expected no value"),
            (json!({ "bridges": null }), "spec.config.bridges is invalid: expected a mapping"),
            (
                json!({ "bridges": { "allowed_hosts": [] } }),
                "spec.config.bridges.allowed_hosts is []: expected no value",
            ),
            (json!({ "listeners": { "http": 80 } }), "spec.config.listeners.http is 80: expected no value"),
            (
                json!({ "auth_backends": { "order": ["ldap"] } }),
                "spec.config.auth_backends.order is [\"ldap\"]: expected a list with internal",
            ),
            (json!({ "listeners": { "mqtt": 1 } }), "spec.config.listeners.mqtt is 1: expected no value"),
            (json!({ "tls": { "stomp": 1 } }), "spec.config.tls.stomp is 1: expected no value"),
            (json!({ "listeners": [] }), "spec.config.listeners is []: expected a mapping"),
            (
                json!({ "authentication": { "plain_without_tls": false } }),
                "spec.config.authentication.plain_without_tls is false: expected true",
            ),
        ] {
            let error = broker_yaml(&map(config)).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn the_hosts_for_bridges_are_written_only_if_there_are_any() {
        let bridges = |spec: Value| {
            let file = super::broker_yaml(&snapshot::cluster(spec).spec, None).unwrap();
            serde_yaml::from_str::<Value>(&file).unwrap().get("bridges").cloned()
        };
        assert_eq!(bridges(json!({ "bridges": { "allowedHosts": [] } })), None);
        let hosts = json!(["*.example:*", "[::1]:5672"]);
        let spec =
            json!({ "bridges": { "allowedHosts": hosts }, "config": { "bridges": { "key_file": "k" } } });
        assert_eq!(bridges(spec), Some(json!({ "allowed_hosts": hosts, "key_file": "k" })));
    }

    #[test]
    fn each_requested_protocol_gets_its_listeners() {
        let file = |spec: Value| {
            let file = super::broker_yaml(&snapshot::cluster(spec).spec, None).unwrap();
            serde_yaml::from_str::<Value>(&file).unwrap()
        };
        assert_eq!(file(json!({ "protocols": [] })), file(json!({})));
        let plain = file(json!({ "protocols": ["mqtt"], "config": { "listeners": { "websocket": "all" } } }));
        assert_eq!(plain["listeners"], json!({ "mqtt": "[::]:1883", "websocket": "all" }));
        assert_eq!(plain.get("tls"), None);
        let secure = file(json!({ "protocols": ["mqtt", "stomp"], "tls": { "secretName": "a" } }));
        assert_eq!(secure["listeners"], json!({ "mqtt": "[::]:1883", "stomp": "[::]:61613" }));
        assert_eq!([&secure["tls"]["mqtt"], &secure["tls"]["stomp"]], ["[::]:8883", "[::]:61614"]);
    }

    #[test]
    fn a_value_of_the_user_replaces_one_of_ours_and_leaves_its_neighbours() {
        let mut under = map(json!({ "a": { "b": 1, "c": 2 }, "d": [1] }));
        overlay(&mut under, &map(json!({ "a": { "b": 3 }, "d": [2, 3] })));
        assert_eq!(Value::Object(under), json!({ "a": { "b": 3, "c": 2 }, "d": [2, 3] }));
    }

    #[test]
    fn a_files_hash_is_lower_case_hexadecimal() {
        assert_eq!(sha256(""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }
}

//! Converts the spec of a Bridge and the content of its Secrets into the body of `PUT /api/bridges`.
//!
//! The body contains passwords and private keys, so no error may quote it.

use crate::controllers::objects::differences::is_equal;
use crate::crd::{Bridge, BridgeSpec, Remote};
use crate::error::Error;
use crate::fields;
use crate::resources::labels;
use crate::secrets;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The fields of a remote whose values come from Secrets.
const SECRET_FIELDS: [&str; 5] = ["user", "password", "ca_pem", "certificate_pem", "key_pem"];

/// The complete definition of a bridge. It has no `Debug`, so that it cannot be logged by accident.
pub struct Definition {
    /// The body of the request.
    pub body: Value,
    /// The resource versions of the Secrets that were read, by name.
    pub secret_versions: BTreeMap<String, String>,
}

/// A value that a remote takes from a Secret.
pub struct SecretReference<'a> {
    /// The name of the Secret.
    pub secret: &'a str,
    key: &'a str,
    /// `from` or `to`.
    end: &'static str,
    /// The field of the remote in the spec that names the Secret.
    named_in: &'static str,
    /// The field of the remote in the body that receives the value.
    field: &'static str,
}

/// Lists the values that a bridge takes from Secrets.
pub fn secret_references(spec: &BridgeSpec) -> Vec<SecretReference<'_>> {
    let mut references = Vec::new();
    for (end, remote) in spec.remotes() {
        let mut add = |named_in, secret, key, field| {
            references.push(SecretReference { secret, key, end, named_in, field })
        };
        if let Some(login) = &remote.credentials {
            add("credentials", login.secret_name.as_str(), login.user_key.as_str(), "user");
            add("credentials", login.secret_name.as_str(), login.password_key.as_str(), "password");
        }
        if let Some(secret) = remote.ca_secret_name.as_deref() {
            add("caSecretName", secret, "ca.crt", "ca_pem");
        }
        if let Some(secret) = remote.certificate_secret_name.as_deref() {
            add("certificateSecretName", secret, "tls.crt", "certificate_pem");
            add("certificateSecretName", secret, "tls.key", "key_pem");
        }
    }
    references
}

/// Reads the Secrets of a bridge, and returns its definition.
///
/// # Errors
/// A URL is invalid, a Secret or one of its keys is missing, or the API server does not answer.
pub async fn read(client: &Client, bridge: &Bridge) -> Result<Definition, Error> {
    check_urls(&bridge.spec)?;
    let of_namespace: Api<Secret> = Api::namespaced(client.clone(), &bridge.namespace().unwrap_or_default());
    let cluster = &bridge.spec.cluster_ref.name;
    let mut body = without_secrets(&bridge.spec);
    // Each Secret is read once, so that a user and a password always come from the same version.
    let mut found = BTreeMap::new();
    for SecretReference { secret: name, key, end, named_in, field } in secret_references(&bridge.spec) {
        let missing = |what| Error::Missing(format!("Secret '{name}' (spec.{end}.remote.{named_in}) {what}"));
        let secret = match found.entry(name.to_owned()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let secret = secrets::find(&of_namespace, name, cluster).await?;
                entry.insert(secret.ok_or_else(|| {
                    missing(format!("does not exist, or lacks the label {}={cluster}", labels::CLUSTER))
                })?)
            }
        };
        let value =
            fields::text(secret, key).ok_or_else(|| missing(format!("has no text in the key '{key}'")))?;
        body[end]["remote"][field] = value.into();
    }
    let version = |(name, secret): (String, Secret)| (name, secret.resource_version().unwrap_or_default());
    Ok(Definition { body, secret_versions: found.into_iter().map(version).collect() })
}

/// Whether a definition from the broker matches the spec. The broker masks passwords, so the values from Secrets
/// are left out, and the caller compares the versions of the Secrets instead.
pub fn matches(spec: &BridgeSpec, in_broker: &Value) -> bool {
    let mut in_broker = in_broker.clone();
    for pointer in ["/from/remote", "/to/remote"] {
        if let Some(Value::Object(remote)) = in_broker.pointer_mut(pointer) {
            remote.retain(|field, _| !SECRET_FIELDS.contains(&field.as_str()));
        }
    }
    is_equal(&in_broker, &without_secrets(spec))
}

/// Repeats the CRD's rule for URLs, because the broker would accept a password in a URL and may quote an invalid one.
fn check_urls(spec: &BridgeSpec) -> Result<(), Error> {
    let is_valid = |url: &String| {
        let rest = url.strip_prefix("amqp://").or(url.strip_prefix("amqps://"));
        rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/') && !rest.contains(['@', '?', '#']))
    };
    for (end, remote) in spec.remotes() {
        if let Some(index) = remote.urls.iter().position(|url| !is_valid(url)) {
            return Err(Error::Invalid {
                field: format!("spec.{end}.remote.urls[{index}]"),
                value: "invalid".into(),
                expected: "amqp[s]://HOST:PORT/VHOST without a user, a password or query parameters".into(),
            });
        }
    }
    Ok(())
}

/// The definition without the values from Secrets.
pub fn without_secrets(spec: &BridgeSpec) -> Value {
    let BridgeSpec { from, to, .. } = spec;
    let buffer = from.buffer.as_ref().map(|buffer| {
        without_nulls(json!({
            "max_bytes": buffer.max_bytes,
            "expires_ms": buffer.expires_ms,
            "message_ttl_ms": buffer.message_ttl_ms,
            "queue_type": buffer.queue_type,
        }))
    });
    let keys = if from.follow { json!("follow") } else { json!(from.keys) };
    let source = json!({
        "remote": from.remote.as_ref().map(|it| remote(it, spec.is_of_tenant)),
        "vhost": from.vhost,
        "queue": from.queue,
        "exchange": from.exchange,
        "address": from.address,
        "keys": keys,
        "declare": from.declare,
        "arguments": (!from.arguments.is_empty()).then_some(&from.arguments),
        "buffer": buffer,
    });
    let target = json!({
        "remote": to.remote.as_ref().map(|it| remote(it, spec.is_of_tenant)),
        "vhost": to.vhost,
        "queue": to.queue,
        "exchange": to.exchange,
        "address": to.address,
        "key": to.key,
        "declare": to.declare,
        "arguments": (!to.arguments.is_empty()).then_some(&to.arguments),
    });
    without_nulls(json!({
        "from": without_nulls(source),
        "to": without_nulls(target),
        "when": spec.when,
        "max_hops": spec.max_hops,
        "prefetch": spec.prefetch,
        "consumer_priority": spec.consumer_priority,
        "trust_user_id": spec.trust_user_id,
        "skip_bridged_queues": spec.skip_bridged_queues,
        "keep_routing_key": spec.keep_routing_key,
        "wait_for_room": spec.wait_for_room,
        "copy_stream": spec.copy_stream,
    }))
}

fn remote(remote: &Remote, is_of_tenant: bool) -> Value {
    without_nulls(json!({
        "urls": remote.urls,
        "protocol": remote.protocol,
        "server_name": remote.server_name,
        "heartbeat_seconds": remote.heartbeat_seconds,
        // A name that resolves to the broker itself would otherwise open any virtual host with the operator's rights.
        "refuse_self": is_of_tenant.then_some(true),
    }))
}

/// Omits the unset fields of an object, so that the broker applies its own defaults.
fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

//! The converted resources, and the Secrets of the input. Later kinds look up the resources that they are merged into.

use super::source::{Level, Outcome, Source, compact};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;

/// Identifies a BrokerCluster.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) namespace: String,
}

pub(super) struct Resource {
    kind: &'static str,
    cluster: Cluster,
    pub(super) metadata: Value,
    pub(super) spec: Value,
}

pub(super) struct Conversion {
    suffix: String,
    /// By namespace and name.
    given_secrets: BTreeMap<(String, String), Value>,
    secrets: Vec<Value>,
    resources: Vec<Resource>,
}

impl Conversion {
    pub(super) fn new(sources: &[Source], suffix: Option<String>) -> Conversion {
        let secrets = sources.iter().rev().filter(|source| source.is_secret());
        Conversion {
            suffix: suffix.map(|it| format!("-{}", it.trim_start_matches('-'))).unwrap_or_default(),
            given_secrets: secrets
                .map(|it| ((it.namespace.clone(), it.name.clone()), it.rest.clone()))
                .collect(),
            secrets: Vec::new(),
            resources: Vec::new(),
        }
    }

    /// The BrokerCluster that replaces a RabbitmqCluster.
    pub(super) fn cluster(&self, namespace: &str, name: &str) -> Cluster {
        Cluster { name: format!("{name}{}", self.suffix), namespace: namespace.to_owned() }
    }

    /// Takes a resource's reference to its cluster.
    pub(super) fn take_cluster(&self, source: &mut Source) -> Outcome<Cluster> {
        if source.take("spec.rabbitmqClusterReference.connectionSecret.name").is_some() {
            return Err("spec.rabbitmqClusterReference.connectionSecret is not supported, expected the name of a cluster".into());
        }
        let name = source.required("spec.rabbitmqClusterReference.name")?;
        let namespace = source.text("spec.rabbitmqClusterReference.namespace")?;
        Ok(self.cluster(namespace.as_ref().unwrap_or(&source.namespace), &name))
    }

    /// Reads a key of a Secret in the resource's namespace. Returns `None` if the input lacks either.
    pub(super) fn secret(&self, source: &Source, name: &str, key: &str) -> Outcome<Option<String>> {
        let Some(secret) = self.given_secrets.get(&(source.namespace.clone(), name.to_owned())) else {
            return Ok(None);
        };
        if secret.get("sops").is_some() {
            return Err(format!("Secret '{name}' is encrypted, expected its decrypted form"));
        }
        let text = match (&secret["stringData"][key], &secret["data"][key]) {
            (Value::Null, Value::Null) => return Ok(None),
            (Value::Null, Value::String(encoded)) => {
                BASE64.decode(encoded.replace('\n', "")).ok().and_then(|bytes| String::from_utf8(bytes).ok())
            }
            (plain, _) => plain.as_str().map(str::to_owned),
        };
        let invalid = || {
            format!("{key} of Secret '{name}' is invalid, expected a string in stringData or base64 in data")
        };
        text.map(Some).ok_or_else(invalid)
    }

    /// Adds a Secret with the label that lets the operator read it.
    pub(super) fn add_secret(&mut self, source: &mut Source, cluster: &Cluster, name: &str, data: Value) {
        let mut metadata = source.metadata_named(name);
        metadata["labels"] = json!({ "fairlead.dev/cluster": cluster.name });
        self.secrets
            .push(json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data }));
        source.note(
            Level::Changed,
            format!("the output has the password in Secret '{name}'; keep it out of version control"),
        );
    }

    pub(super) fn add(&mut self, kind: &'static str, cluster: Cluster, metadata: Value, mut spec: Value) {
        if kind != "BrokerCluster" {
            let is_foreign = metadata["namespace"].as_str().unwrap_or_default() != cluster.namespace;
            spec["clusterRef"] = compact(
                json!({ "name": cluster.name, "namespace": is_foreign.then_some(&cluster.namespace) }),
            );
        }
        self.resources.push(Resource { kind, cluster, metadata, spec });
    }

    /// The spec of the first matching resource of a cluster.
    pub(super) fn find(
        &mut self,
        kind: &str,
        cluster: &Cluster,
        matches: impl Fn(&Resource) -> bool,
    ) -> Option<&mut Value> {
        let found =
            self.resources.iter_mut().find(|it| it.kind == kind && it.cluster == *cluster && matches(it));
        found.map(|resource| &mut resource.spec)
    }

    /// The Secrets come first, because the operator generates a password for a User that has none.
    pub(super) fn into_yaml(self) -> io::Result<String> {
        let resources = self.resources.into_iter().map(|Resource { kind, metadata, spec, .. }| {
            json!({ "apiVersion": "fairlead.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": compact(spec) })
        });
        let document = |value| {
            serde_yaml::to_string(&value).map(|text| format!("---\n{text}")).map_err(io::Error::other)
        };
        self.secrets.into_iter().chain(resources).map(document).collect()
    }
}

/// Adds an entry to a list unless it is there already. Null counts as an empty list.
pub(super) fn append(list: &mut Value, entry: Value) {
    match list {
        Value::Array(entries) if entries.contains(&entry) => {}
        Value::Array(entries) => entries.push(entry),
        _ => *list = json!([entry]),
    }
}

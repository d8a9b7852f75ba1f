//! Runs kubectl, so that every request has the user's kubeconfig, login and rights.

use super::cannot;
use crate::api::CtlError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};

/// The labels of a broker's objects, from the operator and from the chart `fairlead-standalone`.
const BROKERS: &str = "app.kubernetes.io/name=fairlead,app.kubernetes.io/component=broker";
const INSTANCE: &str = "app.kubernetes.io/instance";

/// The options that select a broker.
#[derive(Args, Debug)]
pub(super) struct Kubernetes {
    /// The broker's namespace [default: that of the context]
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// The broker's name, if the namespace has several
    #[arg(short, long, value_name = "NAME", global = true)]
    broker: Option<String>,
    /// Use only this pod [default: the first that is ready]
    #[arg(long, value_name = "NAME", global = true)]
    pod: Option<String>,
    /// Log in with the keys `username` and `password` of this Secret [default: BROKER-admin]
    #[arg(long, value_name = "NAME", global = true)]
    secret: Option<String>,
    /// The kubeconfig file to use
    #[arg(long, value_name = "FILE", global = true)]
    kubeconfig: Option<String>,
    /// The kubeconfig context to use
    #[arg(long, value_name = "NAME", global = true)]
    context: Option<String>,
    /// The Kubernetes user to impersonate
    #[arg(long = "as", value_name = "USER", global = true)]
    impersonate: Option<String>,
}

/// A single broker or a cluster.
pub(super) struct Broker {
    pub(super) name: String,
    /// The ready pods come first.
    pub(super) pods: Vec<Value>,
}

/// A login to the broker.
#[derive(Clone, serde::Serialize)]
pub(super) struct Login {
    pub(super) username: String,
    pub(super) password: String,
}

impl Kubernetes {
    pub(super) fn command(&self, arguments: &[&str]) -> Command {
        let options = [
            ("namespace", &self.namespace),
            ("kubeconfig", &self.kubeconfig),
            ("context", &self.context),
            ("as", &self.impersonate),
        ];
        let mut command = Command::new("kubectl");
        command
            .args(options.iter().filter_map(|(name, value)| Some(format!("--{name}={}", value.as_ref()?))));
        // Standard input may hold a message or a password for the broker.
        command.args(arguments).stdin(Stdio::null());
        command
    }

    /// Returns what kubectl prints. `operation` describes the call in an error.
    pub(super) fn output(&self, operation: &str, arguments: &[&str]) -> Result<String, CtlError> {
        let output = self.command(arguments).output().map_err(|error| cannot("run kubectl", error))?;
        if !output.status.success() {
            return Err(cannot(operation, last_error(&String::from_utf8_lossy(&output.stderr))));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    pub(super) fn list(&self, kind: &str, selector: &str) -> Result<Vec<Value>, CtlError> {
        let operation = format!("list {kind}");
        items(&operation, &self.output(&operation, &["get", kind, "--selector", selector, "--output=json"])?)
    }

    pub(super) fn find_broker(&self) -> Result<Broker, CtlError> {
        // The label of StatefulSets excludes the pods of checks and backups.
        let selector = format!("--selector={BROKERS},statefulset.kubernetes.io/pod-name");
        let mut list = self.command(&["get", "pods", &selector, "--output=json"]);
        // This is the first request, so a credential plugin may have to show a link for its login.
        let output = list.stderr(Stdio::inherit()).output().map_err(|error| cannot("run kubectl", error))?;
        if !output.status.success() {
            return Err(cannot("list pods", "kubectl has failed"));
        }
        let mut pods = items("list pods", &String::from_utf8_lossy(&output.stdout))?;
        let instance = |pod: &Value| pod["metadata"]["labels"][INSTANCE].as_str().map(str::to_owned);
        if let Some(wanted) = &self.pod {
            pods.retain(|pod| name_of(pod) == wanted);
            if pods.is_empty() {
                return Err(cannot(
                    format!("find pod '{wanted}'"),
                    "no broker in the namespace has that pod",
                ));
            }
        }
        let name = match &self.broker {
            Some(name) => name.clone(),
            None => self.only_broker(pods.iter().filter_map(instance).collect())?,
        };
        pods.retain(|pod| instance(pod).as_ref() == Some(&name));
        pods.sort_by_key(|pod| !is_ready(pod));
        Ok(Broker { name, pods })
    }

    fn only_broker(&self, mut names: BTreeSet<String>) -> Result<String, CtlError> {
        // While one of two brokers has no pod, its commands must not go to the other. The CRD may be absent or forbidden.
        if self.pod.is_none() {
            let clusters = self.list("brokerclusters.fairlead.dev", "").unwrap_or_default();
            names.extend(clusters.iter().map(|cluster| name_of(cluster).to_owned()));
        }
        match &Vec::from_iter(names)[..] {
            [name] => Ok(name.clone()),
            [] => Err(cannot("find a broker", "the namespace has none; select another with --namespace")),
            names => Err(cannot(
                "choose a broker",
                format!("the namespace has {}; select one with --broker", names.join(", ")),
            )),
        }
    }

    pub(super) fn login(&self, broker: &Broker) -> Result<Login, CtlError> {
        let name = self.secret.clone().unwrap_or_else(|| format!("{}-admin", broker.name));
        let operation = format!("read the broker's login from Secret '{name}'");
        let text = self.output(&operation, &["get", &format!("secret/{name}"), "--output=json"])?;
        let secret: Value = serde_json::from_str(&text).map_err(|error| cannot(&operation, error))?;
        let read = |key: &str| {
            let bytes = secret["data"][key].as_str().and_then(|value| BASE64.decode(value).ok());
            let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            text.ok_or_else(|| cannot(&operation, format!("it has no text under the key '{key}'")))
        };
        Ok(Login { username: read("username")?, password: read("password")? })
    }
}

impl Broker {
    /// The selector for the broker's Kubernetes objects.
    pub(super) fn selector(&self) -> String {
        format!("app.kubernetes.io/name=fairlead,{INSTANCE}={}", self.name)
    }

    /// A ready pod if there is one. A pod that only runs can still report why it is not ready.
    pub(super) fn running_pod(&self) -> Result<&str, CtlError> {
        let pod = self.pods.iter().find(|pod| pod["status"]["phase"] == "Running");
        pod.map(name_of).ok_or_else(|| {
            let reason = "it has no running pod; `kubectl fairlead report` collects its events and logs";
            cannot(format!("reach broker '{}'", self.name), reason)
        })
    }
}

pub(super) fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// kubectl's last line has the error. Earlier lines are warnings and retries.
pub(super) fn last_error(text: &str) -> &str {
    text.trim().lines().next_back().unwrap_or("kubectl has ended").trim_start_matches("error: ")
}

fn items(operation: &str, text: &str) -> Result<Vec<Value>, CtlError> {
    let mut list: Value = serde_json::from_str(text).map_err(|error| cannot(operation, error))?;
    let items = list.get_mut("items").and_then(Value::as_array_mut);
    items.map(std::mem::take).ok_or_else(|| cannot(operation, "kubectl did not print a list"))
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    pod["metadata"]["deletionTimestamp"].is_null()
        && conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

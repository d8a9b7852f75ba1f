//! `kubectl fairlead report`: collects a support archive. A broken broker needs it most, so a failed part is only listed.

use super::kubernetes::{Broker, Kubernetes, name_of};
use super::redact::Redactor;
use super::tunnel::{Tunnel, agent};
use super::{cannot, random_name};
use crate::api::CtlError;
use clap::Args;
use serde_json::Value;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

/// Secrets and ConfigMaps are never collected.
const KINDS: [&str; 4] = ["pods", "statefulsets", "services", "persistentvolumeclaims"];
/// The routes whose responses differ between pods. No route in these two lists returns messages or password hashes.
const POD_ROUTES: &str =
    "overview nodes findings memory configuration discards connections channels consumers";
const SHARED_ROUTES: &str =
    "vhosts vhost-limits queues exchanges bindings policies operator-policies bridges";
const LOG_LINES: &str = "--tail=10000";
/// The archive's top directory.
const ROOT: &str = "fairlead-report";

#[derive(Args, Debug)]
pub(super) struct Report {
    /// The file to create [default: fairlead-report-BROKER-TIME.tar.gz]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

struct Archive {
    redactor: Redactor,
    /// Paths and contents.
    files: Vec<(String, String)>,
    /// One line for each part that could not be collected.
    missing: String,
}

impl Report {
    pub(super) fn run(self, kubernetes: &Kubernetes) -> Result<String, CtlError> {
        let broker = kubernetes.find_broker()?;
        let redactor = Redactor::new().map_err(|error| cannot("prepare the report", error))?;
        let mut archive = Archive { redactor, files: Vec::new(), missing: String::new() };
        archive.add_objects(kubernetes, &broker);
        archive.add_logs(kubernetes, &broker);
        let added = archive.add_responses(kubernetes, &broker);
        archive.attempt("the broker's responses", added);
        archive.add("missing.txt", Ok(archive.missing.clone()));

        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace([':', '-'], "");
        let file = self.output.unwrap_or_else(|| format!("{ROOT}-{}-{time}.tar.gz", broker.name).into());
        let staging = std::env::temp_dir().join(format!("{ROOT}-{}", random_name()?));
        let written = archive.stage(&staging).and_then(|()| pack(&staging, &file));
        let _ = fs::remove_dir_all(&staging);
        written.map_err(|error| cannot(format!("write {}", file.display()), error))?;
        let output = format!("{}wrote {}\n", archive.missing, file.display());
        if archive.missing.is_empty() {
            return Ok(output);
        }
        Err(CtlError::Unmet { output, reason: "the archive lacks some parts".into() })
    }
}

impl Archive {
    fn attempt<T>(&mut self, part: &str, result: Result<T, CtlError>) -> Option<T> {
        result.map_err(|error| self.missing += &format!("{part}: {error}\n")).ok()
    }

    fn add(&mut self, path: &str, content: Result<String, CtlError>) {
        if let Some(content) = self.attempt(path, content) {
            self.files.push((path.to_owned(), content));
        }
    }

    fn add_json(&mut self, path: &str, content: Result<Value, CtlError>) {
        let text = content.map(|mut value| {
            self.redactor.blank_fields(&mut value);
            format!("{value:#}\n")
        });
        self.add(&format!("{path}.json"), text);
    }

    fn add_objects(&mut self, kubernetes: &Kubernetes, broker: &Broker) {
        self.add("kubernetes/version.txt", kubernetes.output("get the version", &["version"]));
        let mut lists = Vec::from(KINDS.map(|kind| (kind, kubernetes.list(kind, &broker.selector()))));
        let is_standalone =
            |pod: &Value| pod["metadata"]["labels"]["app.kubernetes.io/managed-by"] != "fairlead-operator";
        if !broker.pods.iter().any(is_standalone) {
            let is_related =
                |it: &Value| it["spec"]["clusterRef"]["name"].as_str().unwrap_or(name_of(it)) == broker.name;
            let resources = kubernetes.list("fairlead", "");
            lists.push(("resources", resources.map(|all| all.into_iter().filter(is_related).collect())));
        }
        let objects = lists.iter().flat_map(|(_, list)| list).flatten();
        let names: Vec<_> = objects.map(|object| (&object["kind"], &object["metadata"]["name"])).collect();
        let is_related =
            |it: &Value| names.contains(&(&it["involvedObject"]["kind"], &it["involvedObject"]["name"]));
        let events = kubernetes.list("events", "").map(|all| all.into_iter().filter(is_related).collect());
        lists.push(("events", events));
        for (kind, list) in lists {
            self.add_json(&format!("kubernetes/{kind}"), list.map(Value::Array));
        }
    }

    /// Adds only the broker's container, because a sidecar may log anything.
    fn add_logs(&mut self, kubernetes: &Kubernetes, broker: &Broker) {
        for pod in &broker.pods {
            let name = name_of(pod);
            let log = |which| {
                kubernetes.output("read the log", &["logs", name, "--container=broker", LOG_LINES, which])
            };
            self.add(&format!("pods/{name}/current.log"), log("--previous=false"));
            let mut containers = pod["status"]["containerStatuses"].as_array().into_iter().flatten();
            if containers.any(|container| container["name"] == "broker" && container["restartCount"] != 0) {
                self.add(&format!("pods/{name}/previous.log"), log("--previous"));
            }
        }
    }

    fn add_responses(&mut self, kubernetes: &Kubernetes, broker: &Broker) -> Result<(), CtlError> {
        let login = kubernetes.login(broker)?;
        self.redactor.remember(&login.password);
        broker.running_pod()?;
        let mut shared = SHARED_ROUTES.split(' ');
        for pod in broker.pods.iter().map(name_of) {
            // One request finds out whether the pod responds, so that a hung pod costs only one timeout.
            let opened =
                Tunnel::open(kubernetes, pod, &login).and_then(|it| Ok((it.api()?.get("session")?, it)));
            let Some((session, tunnel)) = self.attempt(&format!("pods/{pod}"), opened) else { continue };
            let api = tunnel.api()?;
            for route in POD_ROUTES.split(' ').chain((session["clustered"] == true).then_some("cluster")) {
                self.add_json(&format!("pods/{pod}/{route}"), api.get(route));
            }
            let metrics = agent().get(tunnel.url("metrics")).call();
            let metrics =
                metrics.and_then(|response| response.into_body().into_with_config().read_to_string());
            self.add(
                &format!("pods/{pod}/metrics.txt"),
                metrics.map_err(|it| cannot("read the metrics", it)),
            );
            for route in &mut shared {
                self.add_json(&format!("broker/{route}"), api.get(route));
            }
        }
        Ok(())
    }

    fn stage(&self, staging: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(staging)?;
        self.files.iter().try_for_each(|(path, content)| {
            let path = staging.join(ROOT).join(path);
            fs::create_dir_all(path.parent().unwrap_or(staging))?;
            fs::write(path, self.redactor.scrub(content))
        })
    }
}

fn pack(staging: &Path, path: &Path) -> io::Result<()> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let reason =
        match Command::new("tar").args(["-czf", "-", ROOT]).current_dir(staging).stdout(file).status() {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => format!("tar has failed with {status}"),
            Err(error) => format!("cannot run tar: {error}"),
        };
    fs::remove_file(path)?;
    Err(io::Error::other(reason))
}

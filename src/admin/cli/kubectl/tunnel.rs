//! A `kubectl port-forward` to the HTTP port of one pod.
//!
//! Kubernetes encrypts the connection and opens it inside the pod. The broker therefore sees a local client, and accepts a
//! password on this port even if it has TLS.

use super::cannot;
use super::kubernetes::{Kubernetes, Login, last_error};
use crate::api::{Api, CtlError, Target};
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::thread;
use std::time::Duration;
use tokio::sync::oneshot;
use ureq::Agent;

const TIMEOUT: Duration = Duration::from_secs(40);

/// The forward ends when this is dropped.
pub(super) struct Tunnel {
    _process: Process,
    /// The local end.
    pub(super) address: SocketAddr,
    pub(super) login: Login,
    /// Receives kubectl's error when it exits.
    pub(super) ended: oneshot::Receiver<String>,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Tunnel {
    pub(super) fn open(kubernetes: &Kubernetes, pod: &str, login: &Login) -> Result<Tunnel, CtlError> {
        let failed = |reason: String| cannot(format!("forward a port to pod '{pod}'"), reason);
        let mut command =
            kubernetes.command(&["port-forward", "--address=127.0.0.1", &format!("pod/{pod}"), ":15672"]);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut process = Process(child.map_err(|error| cannot("run kubectl", error))?);
        let pipes = process.0.stdout.take().zip(process.0.stderr.take());
        let (output, errors) = pipes.ok_or_else(|| failed("kubectl has no output".into()))?;
        let (end, ended) = oneshot::channel();
        thread::spawn(move || {
            end.send(last_error(&io::read_to_string(errors).unwrap_or_default()).to_owned())
        });
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        // The line is "Forwarding from 127.0.0.1:PORT -> 15672".
        let Some(address) = lines.find_map(|line| line.split(' ').find_map(|word| word.parse().ok())) else {
            return Err(failed(ended.blocking_recv().unwrap_or_default()));
        };
        // kubectl prints a line per connection, and would block on a full pipe.
        thread::spawn(move || lines.for_each(drop));
        Ok(Tunnel { _process: process, address, login: login.clone(), ended })
    }

    pub(super) fn api(&self) -> Result<Api, CtlError> {
        let user = format!("{}:{}", self.login.username, self.login.password);
        Api::new(&Target { url: self.url(""), user: Some(user), cacert: None })
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }
}

/// A client for the requests that [`Api`] does not cover.
pub(super) fn agent() -> Agent {
    Agent::config_builder().timeout_global(Some(TIMEOUT)).proxy(None).build().new_agent()
}

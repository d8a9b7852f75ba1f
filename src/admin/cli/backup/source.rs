//! Finds the brokers that a backup must read, and reads their exports over the HTTP API.

use super::identity::CLUSTER_SOURCE;
use super::manifest::{File, Part};
use super::outcome::{Failure, Reason};
use crate::api::{Api, CtlError, Target};
use fairlead_api::exports::{ExportMember, ExportSource};
use serde_json::json;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;
use ureq::http::StatusCode;

const EXPORTS: &str = "journal/exports";
/// A broker ends an export after 30 s without a request.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// The delays before a request is repeated. The broker closes every connection after some minutes.
const RETRY_DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_millis(500), Duration::from_secs(2)];

/// A single broker, or all nodes of a cluster.
pub(super) struct Source {
    /// Distinguishes this broker or cluster from others that use the same location.
    pub(super) identity: String,
    /// The identity of the data, as in [`ExportSource`].
    pub(super) data_id: Option<String>,
    pub(super) version: String,
    /// The number of cluster nodes that take part. It is 0 for a single broker.
    pub(super) nodes: usize,
    /// Ordered by name, so that two commands cannot each reserve a node that the other needs.
    brokers: Vec<Broker>,
    /// The members that are down.
    absent: Vec<String>,
}

#[derive(Clone)]
struct Broker {
    api: Api,
    /// The name of a cluster node.
    node: Option<String>,
}

/// An export that is reserved on one broker. It is renewed in the background, and ends when this is dropped.
pub(super) struct Export {
    broker: Broker,
    path: String,
    _stop_renewing: mpsc::Sender<()>,
}

fn retried<T>(request: impl Fn() -> Result<T, CtlError>) -> Result<T, CtlError> {
    let mut result = request();
    for delay in RETRY_DELAYS {
        match &result {
            Err(CtlError::Unreachable { source: ureq::Error::Timeout(_), .. }) => break,
            Err(
                CtlError::Unreachable { .. }
                | CtlError::Refused { status: StatusCode::SERVICE_UNAVAILABLE, .. },
            ) => thread::sleep(delay),
            _ => break,
        }
        result = request();
    }
    result
}

fn describe(api: &Api) -> Result<ExportSource, CtlError> {
    api.parse(&retried(|| api.get(EXPORTS))?)
}

impl Broker {
    fn failure(&self, error: &CtlError) -> Failure {
        let unreachable =
            if self.node.is_some() { Reason::ClusterIncomplete } else { Reason::BrokerUnreachable };
        let reason = match error {
            CtlError::Refused { status, .. } => match status.as_u16() {
                401 | 403 | 429 => Reason::BrokerLoginRefused,
                409 => Reason::BackupInProgress,
                502..=504 => unreachable,
                _ => Reason::BrokerError,
            },
            CtlError::Unreachable { .. } | CtlError::Handshake { .. } => unreachable,
            _ => Reason::BrokerError,
        };
        let node = self.node.as_ref().map(|name| format!("node {name}: ")).unwrap_or_default();
        reason.because(format!("{node}{error}"))
    }

    /// Finds the HTTP port of a member, and checks that this member responds there.
    fn of_member(
        api: &Api,
        member: &ExportMember,
        url: Option<&str>,
        cluster: &str,
    ) -> Result<Broker, Failure> {
        let name = &member.name;
        let host = member.address.rsplit_once(':').map_or(&*member.address, |(host, _)| host);
        let at = |api| Broker { api, node: Some(name.clone()) };
        // The nodes behind one address usually share its certificate. Otherwise each has one for its own host.
        let mut broker = at(url.map_or_else(|| api.through(host), |url| api.at(url)));
        let mut description = describe(&broker.api);
        if url.is_none() && matches!(description, Err(CtlError::Handshake { .. })) {
            broker = at(api.at(&api.url_on(host)));
            description = describe(&broker.api);
        }
        let tried = url.map_or_else(|| api.url_on(host), |_| broker.api.authority().to_owned());
        let problem = match description {
            Ok(found) if found.name == *name && found.cluster.as_deref() == Some(cluster) => {
                return Ok(broker);
            }
            Ok(found) => format!("another broker, {}, responds there", found.name),
            Err(CtlError::Unreachable { source, .. }) => source.to_string(),
            Err(error) => return Err(broker.failure(&error)),
        };
        Err(Reason::ClusterIncomplete.because(format!(
            "cannot reach node {name} at {tried}: {problem}; if it has another URL, use --node-url {name}=URL; if it has \
             just failed, try again when the cluster has declared it down"
        )))
    }
}

impl Source {
    /// Asks the broker at the target's URL for its members. `urls` has the names and URLs of some of them.
    pub(super) fn find(target: &Target, urls: &[(String, String)]) -> Result<Source, Failure> {
        let api = Api::new(target).map_err(|error| Reason::InvalidArgument.because(error.to_string()))?;
        let first = Broker { api, node: None };
        let ExportSource { name, version, cluster, data_id, mut members } =
            describe(&first.api).map_err(|error| first.failure(&error))?;
        let incomplete = |message| Err(Reason::ClusterIncomplete.because(message));
        if cluster.is_none() && !members.is_empty() {
            return incomplete(format!("node {name} has not joined its cluster"));
        }
        if let Some((unknown, _)) = urls.iter().find(|(name, _)| members.iter().all(|it| it.name != *name)) {
            let message =
                format!("--node-url names {unknown:?}, expected the name of a member of the cluster");
            return Err(Reason::InvalidArgument.because(message));
        }
        let Some(cluster) = cluster else {
            let identity = format!("{name} at {}", first.api.authority());
            return Ok(Source {
                identity,
                data_id,
                version,
                nodes: 0,
                brokers: vec![first],
                absent: Vec::new(),
            });
        };
        // The coordinating node decides whether the backup can do without these members.
        let absent = members.extract_if(.., |member| !member.up).map(|member| member.name).collect();
        if members.is_empty() {
            return incomplete(format!("node {name} is unavailable"));
        }
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let brokers = members.iter().map(|member| {
            let url = urls.iter().find(|(name, _)| *name == member.name).map(|(_, url)| url.as_str());
            if members.len() == 1 && url.is_none() {
                return Ok(Broker { api: first.api.clone(), node: Some(member.name.clone()) });
            }
            Broker::of_member(&first.api, member, url, &cluster)
        });
        let brokers = brokers.collect::<Result<_, _>>()?;
        Ok(Source {
            identity: format!("{CLUSTER_SOURCE}{cluster}"),
            data_id,
            version,
            nodes: members.len(),
            brokers,
            absent,
        })
    }

    /// Checks that the data was not replaced since [`Source::find`]. A later replacement ends the exports.
    fn check_data_id(&self) -> Result<(), Failure> {
        let Some(broker) = self.brokers.first() else { return Ok(()) };
        let found = describe(&broker.api).map_err(|error| broker.failure(&error))?.data_id;
        if found.zip(self.data_id.as_ref()).is_some_and(|(found, expected)| found != *expected) {
            return Err(
                Reason::BrokerError.because("the broker's data was replaced while the backup started")
            );
        }
        Ok(())
    }

    /// Reserves an export on every broker. In a cluster, it also has the nodes choose the moment of the backup.
    pub(super) fn reserve(&self, id: u64) -> Result<Vec<Export>, Failure> {
        let exports = self.brokers.iter().map(|broker| Export::reserve(broker, id));
        let exports = exports.collect::<Result<Vec<_>, _>>()?;
        self.check_data_id()?;
        if let Some(Export { broker, path, .. }) = exports.first().filter(|_| self.nodes > 0) {
            broker.api.post(&format!("{path}/cut"), &json!({})).map_err(|error| broker.failure(&error))?;
        }
        for name in &self.absent {
            eprintln!(
                "warning: node {name} is down; the backup takes its replicated queues from the other nodes"
            );
        }
        Ok(exports)
    }
}

impl Export {
    fn reserve(broker: &Broker, id: u64) -> Result<Export, Failure> {
        let path = format!("{EXPORTS}/{id}");
        retried(|| broker.api.put(&path, &json!({}))).map_err(|error| broker.failure(&error))?;
        let (stop, stopped) = mpsc::channel();
        let export = Export { broker: broker.clone(), path: path.clone(), _stop_renewing: stop };
        let api = broker.api.clone();
        thread::spawn(move || {
            while stopped.recv_timeout(RENEW_EVERY) == Err(RecvTimeoutError::Timeout) {
                // If the export has ended, the next read reports the reason.
                let _ = api.post(&path, &json!({}));
            }
        });
        Ok(export)
    }

    pub(super) fn files(&self) -> Result<Vec<File>, Failure> {
        let (api, path) = (&self.broker.api, format!("{}/files", self.path));
        let files = retried(|| api.post(&path, &json!({}))).and_then(|answer| api.parse(&answer));
        files.map_err(|error| self.broker.failure(&error))
    }

    pub(super) fn read(&self, Part { file, offset, length, .. }: Part) -> Result<Vec<u8>, Failure> {
        let (api, path) = (&self.broker.api, format!("{}/data?file={file}&offset={offset}", self.path));
        let bytes = retried(|| api.get_bytes(&path, length)).map_err(|error| self.broker.failure(&error))?;
        if bytes.len() as u64 != length {
            let message = format!("the broker sent {} bytes for {path}, expected {length}", bytes.len());
            return Err(Reason::BrokerError.because(message));
        }
        Ok(bytes)
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        // If the broker does not get this, it ends the export after its idle timeout.
        let _ = self.broker.api.delete(&self.path);
    }
}

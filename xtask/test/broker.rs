//! A broker for a suite: the release binary on free ports of the loopback, with a data folder of its own.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use super::{TestError, io};
use crate::machine::logged;

/// How long a start, or a stop, may take.
const PATIENCE: Duration = Duration::from_secs(30);

/// A running broker; it ends when this is dropped.
pub struct Broker {
    child: Child,
    /// For clients.
    pub amqp_url: String,
    /// For health, metrics and the API.
    pub http_url: String,
}

impl Broker {
    /// Start one and wait until it says that it runs.
    ///
    /// # Errors
    /// It did not start in time; with the last line that it wrote.
    pub fn start(
        binary: &Path,
        logs: &Path,
        name: &str,
        configuration: Option<&Path>,
    ) -> Result<Broker, TestError> {
        let data = logs.join(format!("{name}-data"));
        fs::create_dir_all(&data).map_err(|source| io(&data, source))?;
        let log = logs.join(format!("{name}-broker.log"));
        let child = logged(&log)?
            .apply(Command::new(binary).args([
                "--amqp",
                "127.0.0.1:0",
                "--http",
                "127.0.0.1:0",
                "--data-dir",
            ]))
            .arg(&data)
            .args(configuration.into_iter().flat_map(|file| [Path::new("--config"), file]))
            .spawn()
            .map_err(|source| io(binary, source))?;
        let mut broker = Broker { child, amqp_url: String::new(), http_url: String::new() };
        let end = Instant::now() + PATIENCE;
        while Instant::now() < end {
            let lines = lines(&log)?;
            if lines.iter().any(|line| line.contains("Broker running")) {
                let port = after(&lines, "Listening on TCP/TCP6 port ")?;
                broker.amqp_url = format!("amqp://guest:guest@127.0.0.1:{port}/%2F");
                broker.http_url = format!("http://{}", after(&lines, "HTTP listening on ")?);
                return Ok(broker);
            }
            if !matches!(broker.child.try_wait(), Ok(None)) {
                break;
            }
            std::thread::yield_now();
        }
        Err(TestError::Broker(lines(&log)?.pop().unwrap_or_default()))
    }
}

/// Start a cluster of two nodes, whose shared queues all live on the second.
///
/// # Errors
/// One did not start in time.
pub fn two_nodes(
    binary: &Path,
    logs: &Path,
    suite: &str,
    configuration: Option<&Path>,
) -> Result<Vec<Broker>, TestError> {
    let common =
        configuration.map(|file| fs::read_to_string(file).map_err(|source| io(file, source))).transpose()?;
    // Nothing else uses these addresses, so the ports stay free until the nodes take them.
    let free =
        |host| TcpListener::bind((host, 0)).and_then(|it| it.local_addr()).map_err(|source| io(logs, source));
    let (first, second) = (free("127.0.16.1")?, free("127.0.16.2")?);
    let start = |(node, address)| {
        let name = format!("{suite}-{node}");
        // The folder of an earlier run has other addresses. Mostly there is none.
        let _removed = fs::remove_dir_all(logs.join(format!("{name}-data")));
        let (file, common) = (logs.join(format!("{name}.yaml")), common.as_deref().unwrap_or_default());
        let peers = format!("{{c1: '{first}', c2: '{second}'}}");
        let text =
            format!("{common}cluster: {{name: {node}, listen: '{address}', place: c2, peers: {peers}}}\n");
        fs::write(&file, text).map_err(|source| io(&file, source))?;
        Broker::start(binary, logs, &name, Some(&file))
    };
    let nodes = [("c1", first), ("c2", second)].into_iter().map(start).collect::<Result<_, _>>()?;
    let end = Instant::now() + PATIENCE;
    for node in ["c1", "c2"] {
        let log = logs.join(format!("{suite}-{node}-broker.log"));
        while !lines(&log)?.iter().any(|line| line.contains("has joined the cluster")) {
            if Instant::now() > end {
                return Err(TestError::Broker(format!("{node} has not joined its cluster")));
            }
            std::thread::yield_now();
        }
    }
    Ok(nodes)
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Whatever it still holds is of no use to anybody.
        let _gone = self.child.kill();
        let _status = self.child.wait();
    }
}

fn lines(log: &Path) -> Result<Vec<String>, TestError> {
    let file = File::open(log).map_err(|source| io(log, source))?;
    BufReader::new(file).lines().collect::<Result<_, _>>().map_err(|source| io(log, source))
}

/// The word behind `mark`, wherever it stands.
fn after(lines: &[String], mark: &str) -> Result<String, TestError> {
    lines
        .iter()
        .find_map(|line| line.split_once(mark)?.1.split_whitespace().next().map(str::to_owned))
        .ok_or_else(|| TestError::Broker(format!("it did not say \"{mark}\"")))
}

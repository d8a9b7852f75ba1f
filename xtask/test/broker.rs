//! A broker for a suite: the real binary on free loopback ports, with an empty data directory and the memory limit of
//! the chart's default pod.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use super::within::cpu_time;
use super::{TestError, io};
use crate::machine::logged;

/// How long a start may take.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// How often the log is checked meanwhile.
pub const POLL: Duration = Duration::from_millis(10);
/// The memory limit of the chart's default pod. No cgroup enforces it here, because that would need root.
const MEMORY_LIMIT_MIB: u64 = 512;

/// A running broker; it ends when this is dropped.
pub struct Broker {
    child: Child,
    data: PathBuf,
    log: PathBuf,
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
        // An interrupted run may have left one.
        let _removed = fs::remove_dir_all(&data);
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
            .env("FAIRLEAD_MEMORY_LIMIT", format!("{MEMORY_LIMIT_MIB}MiB"))
            .spawn()
            .map_err(|source| io(binary, source))?;
        let mut broker =
            Broker { child, data, log: log.clone(), amqp_url: String::new(), http_url: String::new() };
        let end = Instant::now() + TIMEOUT;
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
            std::thread::sleep(POLL);
        }
        Err(TestError::Broker(lines(&log)?.pop().unwrap_or_default()))
    }

    /// Whether a line of its log contains `text`.
    pub fn has_logged(&self, text: &str) -> bool {
        lines(&self.log).is_ok_and(|lines| lines.iter().any(|line| line.contains(text)))
    }

    /// The CPU time that it has used so far.
    pub fn cpu_time(&self) -> Duration {
        cpu_time(&self.child)
    }

    /// Describes what went wrong if the broker has panicked, exited or exceeded its memory limit.
    pub fn failure(&mut self) -> Option<String> {
        let panicked = self.has_logged("panicked");
        let exited = !matches!(self.child.try_wait(), Ok(None));
        let problem = if panicked || exited {
            "the broker panicked or exited".to_owned()
        } else {
            // A system without `/proc` does not report the peak.
            excess_memory(&fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?)?
        };
        Some(format!("{problem}; its log is {}", self.log.display()))
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Whatever it still holds is of no use to anybody.
        let _gone = self.child.kill();
        let _status = self.child.wait();
        let _removed = fs::remove_dir_all(&self.data);
    }
}

/// Describes the peak resident memory in `status`, which has the format of `proc_pid_status(5)`, if it exceeds the limit.
fn excess_memory(status: &str) -> Option<String> {
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"))?;
    let mebibytes = peak.trim().parse::<u64>().ok()?.div_ceil(1024);
    (mebibytes > MEMORY_LIMIT_MIB).then(|| {
        format!("the broker's memory peaked at {mebibytes} MiB, above its limit of {MEMORY_LIMIT_MIB} MiB")
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peak_above_the_limit_is_a_failure() {
        let status = |peak: u64| format!("VmPeak:\t 9000000 kB\nVmHWM:\t  {peak} kB\nVmRSS:\t    1000 kB\n");
        assert_eq!(excess_memory(&status(512 * 1024)), None);
        assert_eq!(
            excess_memory(&status(512 * 1024 + 1)).unwrap(),
            "the broker's memory peaked at 513 MiB, above its limit of 512 MiB"
        );
    }
}

//! A broker of one's own for a test: real binary, free ports, a data folder that goes with it.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::memory::{LIMIT_KIB, MEMORY_LIMIT, peak_kib};
use crate::until;

/// How long a broker may serve its test. Then it is killed, so that a client that waits for something that does not
/// come fails with its socket, and the test says so.
const LIFETIME: Duration = Duration::from_secs(300);

/// Why a broker is not running.
#[derive(Debug)]
pub enum StartError {
    /// There is no binary, and why.
    NoBinary(String),
    /// The folder or the process could not be made.
    Io(io::Error),
    /// It ended, or was not ready in time; this is its log.
    NotReady(String),
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl std::fmt::Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NoBinary(why) => f.write_str(why),
            Self::Io(error) => write!(f, "the broker could not be started: {error}"),
            Self::NotReady(log) => write!(f, "the broker did not become ready; its log:\n{log}"),
        }
    }
}

impl std::error::Error for StartError {}

/// A running broker on loopback. It is killed, and its folder removed, when this value is dropped, in a panic too;
/// a panic also prints its log. It has the default pod's memory limit, and the drop panics if it has exceeded that.
#[derive(Debug)]
pub struct Broker {
    process: Child,
    watch: Option<Watch>,
    folder: PathBuf,
    data: PathBuf,
    amqp_port: u16,
    http: Option<SocketAddr>,
    peak_kib: u64,
}

impl Broker {
    /// Starts a broker with the defaults.
    ///
    /// # Errors
    /// When there is no binary, or it does not become ready.
    pub fn start() -> Result<Self, StartError> {
        Self::start_with("")
    }

    /// Starts a broker with this configuration (YAML; empty for the defaults).
    ///
    /// # Errors
    /// When there is no binary, or it does not become ready.
    pub fn start_with(configuration: &str) -> Result<Self, StartError> {
        Self::start_at("127.0.0.1:0", configuration)
    }

    /// Runs the binary's `ctl` with these arguments against this broker.
    ///
    /// # Errors
    /// When it has no management port or the process cannot be run.
    pub fn ctl(&self, arguments: &[&str]) -> io::Result<Output> {
        let url = self.http_url().ok_or(io::ErrorKind::NotConnected)?;
        let binary = crate::binary::path().map_err(io::Error::other)?;
        Command::new(binary).arg("ctl").args(arguments).args(["--url", &url]).output()
    }

    /// Runs the binary with these arguments.
    ///
    /// # Errors
    /// When there is no binary or the process cannot be run.
    pub fn command(arguments: &[&str]) -> io::Result<Output> {
        let binary = crate::binary::path().map_err(io::Error::other)?;
        Command::new(binary).args(arguments).output()
    }

    /// Starts a broker that listens for AMQP at this address, whose port should be 0.
    ///
    /// # Errors
    /// When there is no binary, or it does not become ready.
    pub fn start_at(amqp: &str, configuration: &str) -> Result<Self, StartError> {
        Self::launch(amqp, configuration, None, None)
    }

    /// Starts a broker whose data folder is a file system of its own with so many MiB, which only it sees.
    ///
    /// # Errors
    /// When there is no binary, it does not become ready, or this machine lets nobody mount.
    pub fn start_on_volume(mebibytes: u32, configuration: &str) -> Result<Self, StartError> {
        Self::launch("127.0.0.1:0", configuration, None, Some(mebibytes))
    }

    /// Starts a broker with the defaults on a data folder that there is, and that stays.
    ///
    /// # Errors
    /// When there is no binary, or it does not become ready.
    pub fn start_on(data: &Path) -> Result<Self, StartError> {
        Self::launch("127.0.0.1:0", "", Some(data), None)
    }

    fn launch(
        amqp: &str,
        configuration: &str,
        data: Option<&Path>,
        volume: Option<u32>,
    ) -> Result<Self, StartError> {
        let binary = crate::binary::path().map_err(StartError::NoBinary)?;
        let folder = new_folder()?;
        let data = data.map_or_else(|| folder.join("data"), Path::to_path_buf);
        let mut command = match volume {
            Some(mebibytes) => on_volume(mebibytes, &data, &binary)?,
            None => Command::new(binary),
        };
        if !configuration.is_empty() {
            let file = configuration_path(&folder);
            fs::write(&file, configuration)?;
            command.arg("--config").arg(file);
        }
        let log = File::create(log_path(&folder))?;
        command.args(["--amqp", amqp, "--http", "127.0.0.1:0"]);
        command.arg("--data-dir").arg(&data);
        command.envs([MEMORY_LIMIT]);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = command.spawn()?;
        let watch = Some(Watch::over(pid_of(&process)?));
        let mut broker = Self { process, watch, folder, data, amqp_port: 0, http: None, peak_kib: 0 };
        broker.await_ready()?;
        Ok(broker)
    }

    fn await_ready(&mut self) -> Result<(), StartError> {
        let running = |log: &str| log.contains("Broker running");
        until(|| (running(&self.log()) || !matches!(self.process.try_wait(), Ok(None))).then_some(()));
        let log = self.log();
        self.amqp_port = after(&log, "Listening on TCP/TCP6 port ").unwrap_or_default();
        self.http = after(&log, "HTTP listening on ");
        if running(&log) && self.amqp_port != 0 { Ok(()) } else { Err(StartError::NotReady(log)) }
    }

    /// The data folder. What lies beside it goes with this value too, unless the folder was there before.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.data
    }

    /// The process' number.
    #[must_use]
    pub fn process(&self) -> u32 {
        self.process.id()
    }

    /// The port for AMQP on 127.0.0.1.
    #[must_use]
    pub fn amqp_port(&self) -> u16 {
        self.amqp_port
    }

    /// The address for AMQP clients, as user `guest`.
    #[must_use]
    pub fn amqp_url(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2f", self.amqp_port)
    }

    /// The address of the management port, `http://HOST:PORT`; none if the log names none.
    #[must_use]
    pub fn http_url(&self) -> Option<String> {
        self.http.map(|address| format!("http://{address}"))
    }

    /// Writes this configuration in place of the one it was started with, which must not have been empty, and sends
    /// SIGHUP; returns what is logged from then on until the broker has taken it, or has not.
    ///
    /// # Errors
    /// When the file cannot be written, the process has gone, or no end of the reload is logged in time.
    pub fn reload(&self, configuration: &str) -> io::Result<String> {
        let before = self.log().len();
        self.write_configuration(configuration)?;
        self.signal(Signal::HUP)?;
        self.await_log(|log| log[before..].contains("configuration ")).map(|log| log[before..].to_owned())
    }

    /// Writes this configuration in place of the one it was started with, which must not have been empty, and tells nobody.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write_configuration(&self, configuration: &str) -> io::Result<()> {
        fs::write(configuration_path(&self.folder), configuration)
    }

    /// Waits until the log is as wanted; returns it.
    ///
    /// # Errors
    /// When it does not become so in time; the text is the log.
    pub fn await_log(&self, wanted: impl Fn(&str) -> bool) -> io::Result<String> {
        until(|| Some(self.log()).filter(|log| wanted(log)))
            .ok_or_else(|| io::Error::new(io::ErrorKind::TimedOut, self.log()))
    }

    /// What the broker has logged so far.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(log_path(&self.folder)).unwrap_or_default()
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// When the process has gone.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        kill_process(pid_of(&self.process)?, signal).map_err(Into::into)
    }

    /// Sends SIGTERM and waits for the end.
    ///
    /// # Errors
    /// When the process has gone already, or does not end in time.
    pub fn terminate(&mut self) -> io::Result<ExitStatus> {
        self.record_peak();
        self.signal(Signal::TERM)?;
        self.wait()
    }

    /// Waits for the end of the process.
    ///
    /// # Errors
    /// When it does not end in time.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        self.record_peak();
        let status = until(|| self.process.try_wait().transpose())
            .ok_or_else(|| io::Error::new(io::ErrorKind::TimedOut, "the broker does not exit"))??;
        // Its process id may soon be reused.
        self.watch.take().map(Watch::end);
        Ok(status)
    }

    /// The peak can be read only until the process exits. Once the watch has ended, its id may be reused.
    fn record_peak(&mut self) {
        if self.watch.is_some() {
            self.peak_kib = self.peak_kib.max(peak_kib(self.process.id()).unwrap_or(0));
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.record_peak();
        // While the process has not been waited for, its number means nobody else.
        let overstayed = self.watch.take().is_some_and(Watch::end);
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("the broker's log:\n{}", self.log());
        }
        if overstayed {
            eprintln!("the broker was killed after {} s", LIFETIME.as_secs());
        }
        let log = self.log();
        let _ = fs::remove_dir_all(&self.folder);
        assert!(std::thread::panicking() || !log.contains("panicked"), "the broker panicked:\n{log}");
        let peak = self.peak_kib;
        assert!(std::thread::panicking() || peak <= LIMIT_KIB, "the broker's memory peaked at {peak} KiB");
    }
}

/// Kills a broker that has lived too long.
#[derive(Debug)]
struct Watch {
    ended: Sender<()>,
    thread: JoinHandle<bool>,
}

impl Watch {
    fn over(process: Pid) -> Self {
        let (ended, end) = channel();
        let thread = spawn(move || {
            let overstayed = end.recv_timeout(LIFETIME) == Err(RecvTimeoutError::Timeout);
            if overstayed {
                let _ = kill_process(process, Signal::KILL);
            }
            overstayed
        });
        Self { ended, thread }
    }

    /// True if the broker was killed.
    fn end(self) -> bool {
        drop(self.ended);
        self.thread.join().unwrap_or(false)
    }
}

/// A command that mounts a file system at a folder, in a namespace of its own, and then becomes the binary.
fn on_volume(mebibytes: u32, folder: &Path, binary: &Path) -> io::Result<Command> {
    const MOUNT: &str = r#"mount -t tmpfs -o "size=$0m" none "$1" && shift && exec "$@""#;
    fs::create_dir_all(folder)?;
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "sh", "-c", MOUNT, &mebibytes.to_string()]);
    command.arg(folder).arg(binary);
    Ok(command)
}

fn pid_of(process: &Child) -> io::Result<Pid> {
    let pid = i32::try_from(process.id()).ok().and_then(Pid::from_raw);
    pid.ok_or_else(|| io::Error::other("no such process"))
}

fn configuration_path(folder: &Path) -> PathBuf {
    folder.join("broker.yaml")
}

fn log_path(folder: &Path) -> PathBuf {
    folder.join("log")
}

/// A folder that no other test has.
fn new_folder() -> io::Result<PathBuf> {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let folder = std::env::temp_dir().join(format!("fairlead-tests-{}-{number}", std::process::id()));
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// The word after a label in the log.
fn after<T: std::str::FromStr>(log: &str, label: &str) -> Option<T> {
    let (_, rest) = log.split_once(label)?;
    rest.split(|c: char| c.is_whitespace() || c == '"').next()?.parse().ok()
}

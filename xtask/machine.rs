//! Checks the prerequisites of the project's tools. Missing ones are installed with apt when running as root,
//! and reported otherwise. Also runs commands with their output in a log file.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

/// What can go wrong.
#[derive(Debug, thiserror::Error)]
pub enum MachineError {
    /// A file or a program could not be used.
    #[error("{what}: {source}")]
    Io {
        /// Which.
        what: String,
        /// Why.
        source: std::io::Error,
    },
    /// A step that everything else needs did not work.
    #[error("{what} failed; its output is in {log}")]
    Step {
        /// Which.
        what: String,
        /// Where.
        log: PathBuf,
    },
    /// The same, of a program that has said why itself.
    #[error("{0} failed")]
    Program(String),
    /// The machine has not what a tool needs.
    #[error("{name} is missing{hint}")]
    Missing {
        /// What.
        name: &'static str,
        /// The Debian packages that bring it, if there are any.
        hint: String,
    },
}

/// A file's or a program's error.
pub fn io(what: &Path, source: std::io::Error) -> MachineError {
    MachineError::Io { what: what.display().to_string(), source }
}

/// Creates a directory and its parents.
///
/// # Errors
/// The directory could not be created.
pub fn create_directory(path: &Path) -> Result<(), MachineError> {
    std::fs::create_dir_all(path).map_err(|source| io(path, source))
}

/// Copies a file, and creates the directories that lead to `to`.
///
/// # Errors
/// The file could not be copied.
pub fn copy(from: &Path, to: &Path) -> Result<(), MachineError> {
    to.parent().map_or(Ok(()), create_directory)?;
    std::fs::copy(from, to).map(drop).map_err(|source| io(from, source))
}

/// Writes a file, and creates the directories that lead to it.
///
/// # Errors
/// The file could not be written.
pub fn write(path: &Path, content: &str) -> Result<(), MachineError> {
    path.parent().map_or(Ok(()), create_directory)?;
    std::fs::write(path, content).map_err(|source| io(path, source))
}

/// Reads a text file. Bytes that are not UTF-8 are replaced.
///
/// # Errors
/// The file could not be read.
pub fn read(path: &Path) -> Result<String, MachineError> {
    let bytes = std::fs::read(path).map_err(|source| io(path, source))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The project's folder.
pub fn root() -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    folder.parent().unwrap_or(folder).to_owned()
}

/// The folder of the tools' logs, which is made if need be.
///
/// # Errors
/// The folder's.
pub fn logs(root: &Path) -> Result<PathBuf, MachineError> {
    let logs = root.join("target/test-logs");
    std::fs::create_dir_all(&logs).map_err(|source| io(&logs, source))?;
    Ok(logs)
}

/// Something that a tool needs.
pub struct Need {
    /// For whoever has to install it.
    pub name: &'static str,
    /// The Debian packages that bring it.
    pub packages: &'static [&'static str],
    /// Whether it is there.
    pub is_there: fn() -> bool,
}

/// Go, for clients and for programs of Kubernetes.
pub const GO: Need = Need {
    name: "Go 1.27 or newer",
    packages: &[],
    is_there: || go_version().is_some_and(|version| version >= (1, 27)),
};

/// A file that takes a program's output.
pub struct Log(File);

/// Open a log.
///
/// # Errors
/// The file's.
pub fn logged(path: &Path) -> Result<Log, MachineError> {
    File::create(path).map(Log).map_err(|source| io(path, source))
}

impl Log {
    /// Let `command` write both of its outputs here.
    pub fn apply(self, command: &mut Command) -> &mut Command {
        if let Ok(copy) = self.0.try_clone() {
            command.stderr(copy);
        }
        command.stdout(self.0).stdin(Stdio::null())
    }
}

/// Make sure of a need, by apt if that is possible.
///
/// # Errors
/// It is missing; with what brings it.
pub fn need(need: &Need, logs: &Path) -> Result<(), MachineError> {
    if (need.is_there)() {
        return Ok(());
    }
    if need.packages.is_empty() {
        return Err(MachineError::Missing { name: need.name, hint: String::new() });
    }
    let install = || {
        step(logs, "apt-update", apt().arg("update"))?;
        // apt refuses what this release of Debian lacks, such as Python 2.7. Its message is in the log.
        step(logs, "apt-install", apt().args(["install", "--no-install-recommends"]).args(need.packages))
    };
    if is_root() && with_apt(install).is_ok() && (need.is_there)() {
        return Ok(());
    }
    Err(MachineError::Missing {
        name: need.name,
        hint: format!(" (Debian packages: {})", need.packages.join(" ")),
    })
}

/// Serialises the threads that use apt, which fails if another instance is running.
pub fn with_apt<T>(work: impl FnOnce() -> T) -> T {
    static APT: Mutex<()> = Mutex::new(());
    let _guard = APT.lock();
    work()
}

/// Cargo, in the project's directory.
///
/// `cargo xtask` sets variables that describe this package. Some build scripts watch them, so inheriting them would
/// recompile those dependencies whenever a build from the shell alternates with one from here.
pub fn cargo(root: &Path) -> Command {
    let mut cargo = Command::new("cargo");
    for (name, _) in std::env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            cargo.env_remove(name);
        }
    }
    cargo.current_dir(root);
    cargo
}

fn apt() -> Command {
    let mut apt = Command::new("apt-get");
    apt.env("DEBIAN_FRONTEND", "noninteractive").args(["--quiet", "--yes"]);
    apt
}

/// Run a step, with its output in a log of its own.
///
/// # Errors
/// It could not be run, or failed.
pub fn step(logs: &Path, name: &str, command: &mut Command) -> Result<(), MachineError> {
    let log = logs.join(format!("set-up-{name}.log"));
    let status = logged(&log)?.apply(command).status().map_err(|source| io(Path::new(name), source))?;
    if status.success() { Ok(()) } else { Err(MachineError::Step { what: name.to_owned(), log }) }
}

/// Whether a program ends well; what it writes is thrown away.
pub fn works(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// What a program writes to its standard output.
pub fn says(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    String::from_utf8(output.stdout).ok()
}

/// Runs a command that must succeed, and returns its standard output. Its error output is passed on.
///
/// # Errors
/// The command could not be started, or failed.
pub fn output(command: &mut Command) -> Result<String, MachineError> {
    let program = PathBuf::from(command.get_program());
    let output = command.stderr(Stdio::inherit()).output().map_err(|source| io(&program, source))?;
    if !output.status.success() {
        return Err(MachineError::Program(program.display().to_string()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether this process runs as root.
pub fn is_root() -> bool {
    says("id", &["-u"]).is_some_and(|id| id.trim() == "0")
}

/// Of `go version go1.26.8 linux/amd64`.
fn go_version() -> Option<(u32, u32)> {
    parse_go_version(&says("go", &["version"])?)
}

fn parse_go_version(text: &str) -> Option<(u32, u32)> {
    let mut parts = text.split_whitespace().nth(2)?.strip_prefix("go")?.split(['.', 'r', 'b']);
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::parse_go_version;

    #[test]
    fn versions_of_go_are_read() {
        for (text, version) in [
            ("go version go1.26.8 linux/amd64", Some((1, 26))),
            ("go version go1.21 linux/arm64", Some((1, 21))),
            ("go version go1.27rc1 linux/amd64", Some((1, 27))),
            ("go version devel linux/amd64", None),
        ] {
            assert_eq!(parse_go_version(text), version, "{text}");
        }
    }
}

//! The binary's other names: the kubectl plugin, and the programs of RabbitMQ that it stands in for.

use crate::config::rabbitmq::Translation;
use crate::config::{self, Overrides};
use clap::Parser;
use fairlead_cli::USAGE;
use fairlead_engine::JOURNAL_FOLDER;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs};

const SERVER: &str = "rabbitmq-server";
/// The file that marks a data directory whose quorum queues get RabbitMQ 4's defaults.
const QUORUM_DEFAULTS_MARKER: &str = "rabbitmq-4-quorum-defaults";

/// Runs the program that the binary's name stands for. `None` if it has another name.
pub fn run() -> Option<ExitCode> {
    let mut line = env::args_os();
    let path = line.next()?;
    if Path::new(&path).ends_with(fairlead_cli::kubectl::PROGRAM) {
        return Some(fairlead_cli::kubectl::run());
    }
    let name = Path::new(&path)
        .file_name()?
        .to_str()
        .filter(|name| *name == SERVER || fairlead_cli::rabbitmq::PROGRAMS.contains(name))?;
    let Ok(words) = line.map(|word| word.into_string()).collect::<Result<Vec<_>, _>>() else {
        eprintln!("error: an argument is not UTF-8");
        return Some(ExitCode::from(USAGE));
    };
    Some(if name == SERVER {
        server(&words)
    } else {
        fairlead_cli::rabbitmq::run(name, &words, &|| find_socket(&variables()))
    })
}

/// Fairlead's own environment variables, which also apply under these names.
fn variables() -> Overrides {
    crate::Start::parse_from([SERVER]).overrides
}

/// The socket of the broker that has this configuration.
pub fn find_socket(overrides: &Overrides) -> Result<PathBuf, String> {
    if let Some(path) = overrides.socket.as_ref().filter(|path| !["", "auto"].contains(&path.as_str())) {
        return Ok(path.into());
    }
    let socket = config::load(overrides).map_err(|error| error.to_string())?.socket();
    let (path, _) =
        socket.ok_or("no socket is known: set FAIRLEAD_SOCKET to the broker's management.socket")?;
    Ok(path)
}

/// Turns RabbitMQ 4's quorum defaults on, unless the data directory was created without them. The applications of such a
/// directory may not expect a delivery limit.
fn with_quorum_defaults(mut overrides: Overrides) -> Overrides {
    // The startup reports an invalid configuration, and a directory that cannot be written.
    let Ok(directory) = config::load(&overrides).map(|config| config.data_dir) else { return overrides };
    let marker = directory.join(QUORUM_DEFAULTS_MARKER);
    let mark = || {
        fs::create_dir_all(&directory)?;
        fs::write(&marker, "")?;
        fs::File::open(&directory)?.sync_all()
    };
    if marker.exists() || (!directory.join(JOURNAL_FOLDER).exists() && mark().is_ok()) {
        overrides.rabbitmq.iter_mut().for_each(Translation::preset_quorum_defaults);
    }
    overrides
}

fn server(words: &[String]) -> ExitCode {
    let fail = |error: &dyn std::fmt::Display| {
        eprintln!("{error}");
        ExitCode::from(USAGE)
    };
    let overrides = match Translation::of_container() {
        Ok(translation) => Overrides { rabbitmq: Some(translation), ..variables() },
        Err(error) => return fail(&error),
    };
    match words {
        [] => crate::start(&with_quorum_defaults(overrides)),
        [word] if word == "-detached" => {
            let detach = || {
                let mut broker = Command::new(env::current_exe()?);
                broker
                    .arg0(SERVER)
                    .process_group(0)
                    .stdin(Stdio::null())
                    .stdout(Stdio::null())
                    .stderr(Stdio::null())
                    .spawn()
            };
            // The detached broker could not show an error in the configuration.
            match config::load(&overrides).map(|_| detach()) {
                Ok(Ok(_)) => ExitCode::SUCCESS,
                Ok(Err(error)) => fail(&error),
                Err(error) => fail(&error),
            }
        }
        _ => fail(&"error: rabbitmq-server takes no arguments but -detached"),
    }
}

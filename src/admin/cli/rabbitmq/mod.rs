//! `rabbitmqctl`, `rabbitmq-diagnostics` and `rabbitmq-plugins`, with the output and exit codes that scripts rely on. They use
//! the HTTP API through the broker's Unix socket.
//!
//! - `arguments`: parses the command line.
//! - `call`: what a command works with.
//! - `output`: tables, JSON and CSV.
//! - `health`, `lists`, `objects`, `parameters`, `plugins`, `users`: the commands.
//! - `replacements`: what to use instead of the other commands.

mod arguments;
mod call;
mod health;
mod lists;
mod objects;
mod output;
mod parameters;
pub mod plugins;
mod replacements;
mod users;

use crate::api::CtlError;
use crate::escape::{escaped, is_invisible};
use arguments::Arguments;
use call::Call;
use std::path::PathBuf;
use std::process::ExitCode;

/// The names under which the binary runs these commands.
pub const PROGRAMS: [&str; 3] = ["rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-plugins"];

/// Finds the broker's socket, or says why there is none.
pub type FindSocket<'a> = &'a dyn Fn() -> Result<PathBuf, String>;

/// The exit codes of `sysexits.h`.
#[derive(Clone, Copy, Debug)]
enum Exit {
    Usage = 64,
    Data = 65,
    NoUser = 67,
    Unavailable = 69,
    Software = 70,
    Timeout = 75,
}

#[derive(Debug)]
struct Failure {
    exit: Exit,
    message: String,
    /// The HTTP status, if the broker has refused a request.
    status: Option<u16>,
}

impl Exit {
    fn because(self, message: impl Into<String>) -> Failure {
        Failure { exit: self, message: message.into(), status: None }
    }
}

impl From<CtlError> for Failure {
    fn from(error: CtlError) -> Failure {
        match error {
            CtlError::Refused { status, reason, .. } => Failure { status: Some(status.as_u16()), ..Exit::Unavailable.because(reason) },
            CtlError::Unreachable { source: ureq::Error::Timeout(_), .. } => Exit::Timeout.because("the broker did not respond in time"),
            CtlError::Unreachable { source, .. } => Exit::Unavailable.because(format!(
                "cannot use the broker's socket: {source}; check that the broker is running, and that this is its user or root"
            )),
            CtlError::File { .. } => Exit::Data.because(error.to_string()),
            other => Exit::Software.because(other.to_string()),
        }
    }
}

type Outcome<T = ()> = Result<T, Failure>;

/// What a command makes of an object that does not exist. RabbitMQ has no common rule for that.
trait IfMissing<T> {
    fn if_missing(self, exit: Exit) -> Outcome<T>;
    fn optional(self) -> Outcome<Option<T>>;
}

impl<T> IfMissing<T> for Outcome<T> {
    fn if_missing(self, exit: Exit) -> Outcome<T> {
        self.map_err(
            |failure| if failure.status == Some(404) { Failure { exit, ..failure } } else { failure },
        )
    }

    fn optional(self) -> Outcome<Option<T>> {
        self.map(Some).or_else(|failure| if failure.status == Some(404) { Ok(None) } else { Err(failure) })
    }
}

/// A command's synopsis, and its function. The synopsis has the name, `WORD`, `[WORD]`, `[WORD...]`, `[--flag]` and
/// `[--option=VALUE]`, and is also what the command line is checked against.
type Command = (&'static str, fn(&Call<'_>) -> Outcome);

fn commands(program: &str) -> Vec<Command> {
    if program == "rabbitmq-plugins" {
        return plugins::COMMANDS.to_vec();
    }
    [health::COMMANDS, users::COMMANDS, objects::COMMANDS, parameters::COMMANDS, lists::COMMANDS].concat()
}

/// Runs one of [`PROGRAMS`] with the words that follow its name.
pub fn run(program: &str, words: &[String], find_socket: FindSocket<'_>) -> ExitCode {
    match execute(program, words, find_socket) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { exit, message, .. }) => {
            eprintln!("Error:\n{}", escaped(&message, |it| it.is_control() || is_invisible(it)));
            ExitCode::from(exit as u8)
        }
    }
}

fn execute(program: &str, words: &[String], find_socket: FindSocket<'_>) -> Outcome {
    let commands = commands(program);
    let synopses: Vec<&str> = commands.iter().map(|(synopsis, _)| *synopsis).collect();
    let arguments = Arguments::parse(words, &synopses)?;
    if arguments.command.is_empty() && arguments.has("version") {
        return output::print(fairlead_api::RABBITMQ_VERSION);
    }
    if arguments.command == "help" || arguments.has("help") {
        return output::print(&format!(
            "Usage: {program} {} COMMAND\n\n  {}",
            arguments::COMMON,
            synopses.join("\n  ")
        ));
    }
    let found = commands.iter().find(|(synopsis, _)| synopsis.split(' ').next() == Some(&arguments.command));
    let (synopsis, run) =
        found.ok_or_else(|| Exit::Usage.because(replacements::advice(program, &arguments.command)))?;
    arguments.check(synopsis)?;
    run(&Call::new(arguments, find_socket)?)
}

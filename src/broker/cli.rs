//! The command line of `fairlead`.
//!
//! Without a command, the broker starts. The client commands are in the crate `fairlead-cli`.

use crate::config::{self, Overrides};
use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use fairlead_cli::{Tool, USAGE};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

const EXAMPLES: &str = "\
To start a broker, run `fairlead`. Its console is at http://127.0.0.1:15672.
To see how it is doing, run `fairlead ctl status`.
To create a queue, run `fairlead ctl --user guest:guest queues declare orders`.";

/// A message broker for AMQP, MQTT and STOMP.
///
/// Without a command, starts the broker. No configuration is required. Each flag overrides a key of the
/// configuration file, and can also be set as an environment variable.
#[derive(Debug, Parser)]
#[command(name = "fairlead", version, after_help = EXAMPLES)]
pub struct Arguments {
    /// Overrides for configuration keys.
    #[command(flatten)]
    pub overrides: Overrides,
    /// A command to run instead of starting the broker.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// A command to run instead of starting the broker.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Validate a configuration without starting the broker
    CheckConfig {
        /// YAML files, or directories of YAML files [default: those of --config]
        #[arg(value_name = "PATH")]
        files: Vec<PathBuf>,
    },
    /// Print a broker.yaml with the settings of RabbitMQ's rabbitmq.conf, and list what it leaves out
    ///
    /// The exit code is 3 if a setting is left out that is not harmless to ignore.
    ConvertConfig {
        /// Files in the format of rabbitmq.conf, or directories of *.conf files; later ones take precedence
        #[arg(value_name = "PATH", required = true)]
        files: Vec<PathBuf>,
    },
    /// Print Fairlead's Kubernetes resources for those of RabbitMQ's operators, and list what they leave out
    ///
    /// The exit code is 3 if something is left out that is not harmless to ignore.
    ConvertManifests(crate::manifests::ConvertManifests),
    #[command(flatten)]
    Tool(Box<Tool>),
    /// Print a shell completion script
    ///
    /// For bash: fairlead completion bash > /etc/bash_completion.d/fairlead
    Completion {
        /// The shell to generate the script for
        shell: Shell,
    },
}

impl Command {
    /// Runs the command. The answer goes to standard output, errors to standard error.
    pub fn run(self, overrides: Overrides) -> ExitCode {
        match self {
            Command::CheckConfig { files } => check_config(files, overrides),
            Command::ConvertConfig { files } => convert_config(&files),
            Command::ConvertManifests(command) => command.run(),
            Command::Tool(tool) => {
                let find_data_dir = |data_dir: Option<String>| {
                    let overrides =
                        Overrides { data_dir: data_dir.or(overrides.data_dir.clone()), ..overrides.clone() };
                    config::load(&overrides).map(|config| config.data_dir).map_err(|error| error.to_string())
                };
                tool.run(&find_data_dir, &|| crate::aliases::find_socket(&overrides).ok())
            }
            Command::Completion { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut Arguments::command(), "fairlead", &mut script);
                match io::stdout().write_all(&script) {
                    Ok(()) => ExitCode::SUCCESS,
                    Err(_) => ExitCode::FAILURE,
                }
            }
        }
    }
}

fn convert_config(files: &[PathBuf]) -> ExitCode {
    let translation = match config::rabbitmq::Translation::of_files(files) {
        Ok(translation) => translation,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(USAGE);
        }
    };
    translation.ignored.iter().for_each(|problem| eprintln!("ignored: {problem}"));
    translation.refused.iter().for_each(|problem| eprintln!("refused: {problem}"));
    match io::stdout().write_all(translation.to_yaml().as_bytes()) {
        Ok(()) if translation.refused.is_empty() => ExitCode::SUCCESS,
        Ok(()) => ExitCode::from(fairlead_cli::UNMET),
        Err(_) => ExitCode::FAILURE,
    }
}

fn check_config(files: Vec<PathBuf>, mut overrides: Overrides) -> ExitCode {
    if !files.is_empty() {
        overrides.config = files;
    }
    match config::load(&overrides) {
        Ok(config) => {
            match crate::lifecycle::check_files(&config) {
                Ok(warnings) => config
                    .warnings()
                    .into_iter()
                    .chain(warnings)
                    .for_each(|warning| eprintln!("warning: {warning}")),
                Err(error) => {
                    eprintln!("{error}");
                    return ExitCode::from(USAGE);
                }
            }
            let names: Vec<&str> = config.files.iter().map(|file| &*file.name).collect();
            match &names[..] {
                [] => println!("the built-in configuration is valid"),
                names => println!("{}: the configuration is valid", names.join(", ")),
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(USAGE)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definitions_agree_with_each_other() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn no_help_text_shows_a_variable_that_may_hold_a_password() {
        let mut commands: Vec<_> = Arguments::command().get_subcommands().cloned().collect();
        while let Some(command) = commands.pop() {
            for argument in command.get_arguments().filter(|it| !it.is_hide_env_values_set()) {
                assert!(argument.get_env().is_none_or(|name| name == "FAIRLEAD_CACERT"), "{argument:?}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn flags_and_commands() {
        let parse = |line: &str| Arguments::try_parse_from(line.split_whitespace());
        let given = parse("fairlead --config f.yaml --data-dir d --amqp 127.0.0.1:0 --http [::1]:0").unwrap();
        assert_eq!(given.overrides.config, [PathBuf::from("f.yaml")]);
        assert_eq!(given.overrides.http.as_deref(), Some("[::1]:0"));
        assert!(given.command.is_none());
        let given = parse("fairlead --config a.yaml --config b check-config").unwrap();
        assert_eq!(given.overrides.config, ["a.yaml", "b"].map(PathBuf::from));
        assert!(matches!(
            parse("fairlead check-config f.yaml g.yaml").unwrap().command,
            Some(Command::CheckConfig { files }) if files.len() == 2
        ));
        for ctl in [
            "list queues",
            "--json list consumers",
            "list consumers --json --url http://127.0.0.1:1",
            "list channels --vhost v",
            "purge q",
            "purge q --vhost v --json",
            "close 127.0.0.1:1 --reason enough",
            "list queues --user ann:secret",
        ] {
            assert!(parse(&format!("fairlead ctl {ctl}")).is_ok(), "{ctl}");
        }
        for journal in [
            "verify",
            "verify --data-dir d --json",
            "dump --json",
            "stats --data-dir d",
            "snapshot d --url http://127.0.0.1:1 --json",
            "snapshot d --user ann",
        ] {
            assert!(parse(&format!("fairlead journal {journal}")).is_ok(), "{journal}");
        }
        for wrong in [
            "ctl list things",
            "ctl purge",
            "journal",
            "journal snapshot",
            "journal verify d",
            "start",
            "--amqp",
        ] {
            assert_eq!(
                parse(&format!("fairlead {wrong}")).unwrap_err().exit_code(),
                i32::from(USAGE),
                "{wrong}"
            );
        }
    }
}

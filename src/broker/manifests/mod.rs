//! `fairlead convert-manifests`: converts the resources of RabbitMQ's two Kubernetes operators into Fairlead's.
//!
//! - `input`: reads the files.
//! - `source`: one resource, from which a conversion takes fields. The fields that remain are reported.
//! - `conversion`: the resources that have been converted so far.
//! - `cluster`, `topology`, `users`, `shovel`: one function per kind.

mod cluster;
mod conversion;
mod input;
mod shovel;
mod source;
mod topology;
mod users;

use conversion::Conversion;
use fairlead_cli::escape::{escaped, is_invisible};
use fairlead_cli::{UNMET, USAGE};
use source::{Level, Outcome, Source};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

type Convert = fn(&mut Source, &mut Conversion) -> Outcome;

/// Each kind comes after the kinds that it is merged into.
const KINDS: [(&str, Convert); 10] = [
    ("RabbitmqCluster", cluster::convert),
    ("Vhost", topology::vhost),
    ("Exchange", topology::exchange),
    ("Queue", topology::queue),
    ("Binding", topology::binding),
    ("Policy", topology::policy),
    ("User", users::user),
    ("Permission", users::permission),
    ("TopicPermission", users::topic_permission),
    ("Shovel", shovel::convert),
];

/// The arguments of the command.
#[derive(clap::Args, Debug)]
pub struct ConvertManifests {
    /// YAML or JSON files, directories of such files, or - for standard input
    #[arg(value_name = "PATH", required = true)]
    files: Vec<PathBuf>,
    /// Name each BrokerCluster NAME-SUFFIX, so that it can run beside the RabbitmqCluster NAME
    #[arg(long, value_name = "SUFFIX")]
    cluster_suffix: Option<String>,
}

impl ConvertManifests {
    /// Prints the resources on standard output, and the notes on standard error.
    pub fn run(self) -> ExitCode {
        let mut sources = match input::read(&self.files) {
            Ok(sources) => sources,
            Err(error) => {
                print_note(&format!("error: {error}"));
                return ExitCode::from(USAGE);
            }
        };
        let mut conversion = Conversion::new(&sources, self.cluster_suffix);
        convert_all(&mut sources, &mut conversion);
        let mut notes: Vec<_> = sources.into_iter().flat_map(|source| source.notes).collect();
        notes.sort_by_key(|(level, _)| *level);
        notes.iter().for_each(|(level, text)| print_note(&format!("{}: {text}", level.name())));
        match conversion.into_yaml().and_then(|text| io::stdout().write_all(text.as_bytes())) {
            Ok(()) if notes.iter().any(|(level, _)| *level == Level::Refused) => ExitCode::from(UNMET),
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: cannot write the resources: {error}");
                ExitCode::FAILURE
            }
        }
    }
}

fn print_note(text: &str) {
    eprintln!("{}", escaped(text, |it| it.is_control() || is_invisible(it)));
}

fn convert_all(sources: &mut [Source], conversion: &mut Conversion) {
    let position = |source: &Source| KINDS.iter().position(|(kind, _)| *kind == source.kind);
    sources.sort_by_key(position);
    let mut seen = BTreeSet::new();
    for source in sources.iter_mut().filter(|source| source.is_rabbitmq() || source.is_secret()) {
        let is_first = seen.insert([&source.kind, &source.namespace, &source.name].map(String::clone));
        let outcome = match position(source) {
            _ if source.name.is_empty() => Err("metadata.name is missing, expected a string".into()),
            _ if !is_first => {
                Err("the input has it twice, and the first counts; render overlays before the conversion"
                    .into())
            }
            _ if source.is_secret() => continue,
            Some(index) => KINDS[index].1(source, conversion),
            None => Err(unsupported(&source.kind).into()),
        };
        source.finish(outcome);
    }
    for source in sources.iter_mut().filter(|source| !source.is_rabbitmq()) {
        match position(source) {
            _ if source.is_secret() => {
                source.note(Level::Ignored, "not copied; it is only read for logins and URIs")
            }
            Some(_) if !source.api_version.starts_with("fairlead.dev/") => {
                source.finish(Err(format!(
                    "apiVersion is {:?}, expected rabbitmq.com/v1beta1",
                    source.api_version
                )));
            }
            _ => {
                source.note(Level::Ignored, "not copied, because it does not belong to RabbitMQ's operators")
            }
        }
    }
}

fn unsupported(kind: &str) -> &'static str {
    match kind {
        "Federation" => {
            "declare a Bridge per queue or exchange, or import the upstream with `kubectl fairlead definitions import`"
        }
        "OperatorPolicy" => "no resource declares it; use `kubectl fairlead operator-policies set`",
        "SuperStream" => {
            "RabbitMQ's stream protocol is not supported; declare an Exchange and a Queue per partition"
        }
        _ => "the kind is unknown or not supported",
    }
}

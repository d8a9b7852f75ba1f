//! `fairlead ctl definitions`: saves and loads definitions.

use super::api::{Api, CtlError, segment};
use clap::Subcommand;
use serde_json::Value;
use std::fmt::Write;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum Definitions {
    /// Print users, virtual hosts, permissions, policies, exchanges, queues and bindings as JSON
    Export {
        /// Only exchanges, queues, bindings and policies of this virtual host
        #[arg(long)]
        vhost: Option<String>,
    },
    /// Make what a file has, and overwrite users, permissions and policies by it: all of it, or nothing
    Import {
        /// An export, of RabbitMQ or of Fairlead
        file: PathBuf,
        /// Into this virtual host, from an export of one
        #[arg(long)]
        vhost: Option<String>,
        /// Only list what would be made, what differs, and what has no counterpart
        #[arg(long)]
        dry_run: bool,
    },
}

/// The path for all definitions, or for those of one virtual host.
fn path(vhost: Option<&str>) -> String {
    vhost.map_or_else(|| "definitions".to_owned(), |vhost| format!("definitions/{}", segment(vhost)))
}

impl Definitions {
    pub fn run(&self, api: &Api, json: bool) -> Result<String, CtlError> {
        match self {
            Definitions::Export { vhost } => {
                let all = api.get(&path(vhost.as_deref()))?;
                for lacking in all["incomplete"].as_array().into_iter().flatten() {
                    eprintln!("warning: the export lacks {lacking}");
                }
                Ok(format!("{all:#}\n"))
            }
            Definitions::Import { file, vhost, dry_run } => {
                let unreadable = |reason: String| CtlError::File { file: file.clone(), reason };
                let text = std::fs::read_to_string(file).map_err(|error| unreadable(error.to_string()))?;
                let text = text.trim_start_matches('\u{feff}');
                let definitions =
                    serde_json::from_str(text).map_err(|error| unreadable(error.to_string()))?;
                let path = format!("{}?dry_run={dry_run}", path(vhost.as_deref()));
                let imported = api.post(&path, &definitions)?;
                Ok(if json { format!("{imported:#}\n") } else { in_words(&imported, *dry_run) })
            }
        }
    }
}

/// What was done, or would be, one thing a line.
fn in_words(imported: &Value, dry_run: bool) -> String {
    let lists = [
        ("made", if dry_run { "would make" } else { "made" }),
        ("changed", if dry_run { "would change" } else { "changed" }),
        ("differing", "differs, and stays:"),
        ("left_out", "no counterpart for"),
    ];
    let mut text = String::new();
    for (list, word) in lists {
        for thing in imported[list].as_array().into_iter().flatten().filter_map(Value::as_str) {
            // A name with a line end in it must not look like two things.
            let _ = writeln!(text, "{word} {}", thing.replace(char::is_control, "?"));
        }
    }
    let _ = writeln!(text, "{} unchanged", imported["unchanged"]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_import_is_told_in_lines() {
        let imported = json!({
            "made": ["queue 'a\nb' in virtual host '/'"],
            "changed": [],
            "differing": ["queue 'q' in virtual host '/'"],
            "left_out": ["parameters 'up'"],
            "unchanged": 3,
        });
        assert!(in_words(&imported, true).starts_with("would make queue 'a?b' in virtual host '/'\n"));
        assert!(in_words(&imported, false).ends_with("no counterpart for parameters 'up'\n3 unchanged\n"));
    }
}

//! `fairlead ctl definitions`: exports and imports definitions.

use super::api::{Api, CtlError, Method, segment};
use super::objects::{Call, Confirmation, describe_preview, standard_input};
use clap::Subcommand;
use fairlead_api::definitions_text;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fmt::Write;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The largest file that a broker takes, in bytes.
const FILE_BYTES: u64 = 64 << 20;

#[derive(Debug, Subcommand)]
pub enum Definitions {
    /// Print users, virtual hosts, permissions, policies, exchanges, queues and bindings as JSON
    Export {
        /// Write to this file; - is standard output
        #[arg(default_value = "-")]
        file: PathBuf,
        /// Only exchanges, queues, bindings and policies of this virtual host
        #[arg(long)]
        vhost: Option<String>,
        /// Include the passwords of bridges instead of masking them
        #[arg(long)]
        secrets: bool,
    },
    /// Create the objects in a file, overwriting existing users, permissions and policies; imports all or
    /// nothing
    Import {
        /// A file exported by RabbitMQ or Fairlead; - is standard input
        file: PathBuf,
        /// Import a single virtual host's export into this virtual host
        #[arg(long)]
        vhost: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
        /// Do nothing if the last import with this option had the same content
        #[arg(long, conflicts_with = "dry_run")]
        if_changed: bool,
        /// Start the imported shovels, federation links and bridges; new ones are paused by default
        #[arg(long)]
        start_bridges: bool,
    },
}

/// The path for all definitions, or for those of one virtual host.
fn path(vhost: Option<&str>) -> String {
    vhost.map_or_else(|| "definitions".to_owned(), |vhost| format!("definitions/{}", segment(vhost)))
}

impl Definitions {
    pub fn run(&self, api: &Api, json: bool) -> Result<String, CtlError> {
        match self {
            Definitions::Export { file, vhost, secrets } => {
                let (text, _) = export(api, vhost.as_deref(), *secrets)?;
                if file == Path::new("-") { Ok(text) } else { save(file, &text).map(|()| String::new()) }
            }
            Definitions::Import { file, vhost, confirmation, if_changed, start_bridges } => {
                let dry_run = confirmation.dry_run;
                // The digest covers this text, and must stay equal to the one that the broker has stored.
                let start = if *start_bridges { "&start_bridges=true" } else { "" };
                let (path, content) = (path(vhost.as_deref()), load(file)?);
                let digest = if_changed.then(|| digest(&format!("{path}?dry_run=false{start}"), &content));
                if let Some(digest) = &digest
                    && was_imported(api, digest)?
                {
                    eprintln!("these definitions were imported before, so nothing was changed");
                    return Ok(if json { "{}\n".to_owned() } else { String::new() });
                }
                let (call, path) = (Call { api, json }, path + &start.replace('&', "?"));
                let (_, imported) = confirmation.send(&call, Method::Post(&content), &path, None)?;
                if let Some(digest) = digest {
                    api.put(&format!("global-parameters/{IMPORTED}"), &json!({ "value": digest }))?;
                }
                Ok(match imported.get("preview") {
                    _ if json => format!("{imported:#}\n"),
                    Some(preview) => in_words(&imported, dry_run) + &describe_preview(&api.parse(preview)?),
                    None => in_words(&imported, dry_run),
                })
            }
        }
    }
}

/// The text of an export, and whether it is complete.
pub(crate) fn export(api: &Api, vhost: Option<&str>, with_secrets: bool) -> Result<(String, bool), CtlError> {
    let all = api.get(&(path(vhost) + if with_secrets { "?secrets=true" } else { "" }))?;
    for lacking in all["incomplete"].as_array().into_iter().flatten() {
        eprintln!("warning: the export does not include {lacking}");
    }
    if !with_secrets && all["incomplete"].to_string().contains("the password of") {
        eprintln!("note: --secrets includes the passwords of bridges, which an import needs to create them");
    }
    Ok((format!("{all:#}\n"), all["incomplete"].get(0).is_none()))
}

/// The global parameter with the digest of the last import with `--if-changed`.
const IMPORTED: &str = "fairlead_imported_definitions";

fn digest(path: &str, content: &Value) -> String {
    Sha256::digest(format!("{path}\n{content}")).iter().map(|byte| format!("{byte:02x}")).collect()
}

fn was_imported(api: &Api, digest: &str) -> Result<bool, CtlError> {
    let parameters = api.get("global-parameters")?;
    Ok(parameters.as_array().into_iter().flatten().any(|it| it["name"] == IMPORTED && it["value"] == digest))
}

fn unusable(file: &Path, reason: &dyn std::fmt::Display) -> CtlError {
    CtlError::File { file: file.to_owned(), reason: reason.to_string() }
}

pub(crate) fn load(file: &Path) -> Result<Value, CtlError> {
    let bytes = if file == Path::new("-") {
        standard_input(FILE_BYTES)?
    } else {
        std::fs::read(file).map_err(|error| unusable(file, &error))?
    };
    let text = definitions_text(&bytes).map_err(|error| unusable(file, &error))?;
    serde_json::from_str(&text).map_err(|error| unusable(file, &format!("invalid JSON: {error}")))
}

/// A new file is for its owner alone, because it has hashes of passwords.
pub(crate) fn save(file: &Path, text: &str) -> Result<(), CtlError> {
    let opened = std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(file);
    opened.and_then(|mut opened| opened.write_all(text.as_bytes())).map_err(|error| unusable(file, &error))
}

/// What was done, or would be, one thing a line.
fn in_words(imported: &Value, dry_run: bool) -> String {
    let lists = [
        ("made", if dry_run { "would create" } else { "created" }),
        ("changed", if dry_run { "would change" } else { "changed" }),
        ("differing", "differs, left unchanged:"),
        ("left_out", "not applied:"),
        ("incomplete", "not in the file:"),
        ("warnings", "warning:"),
        ("paused", "paused:"),
    ];
    let mut text = String::new();
    for (list, word) in lists {
        for thing in imported[list].as_array().into_iter().flatten().filter_map(Value::as_str) {
            // A name with a line end in it must not look like two things.
            let _ = writeln!(text, "{word} {}", thing.replace(char::is_control, "?"));
        }
    }
    let _ = writeln!(text, "{} unchanged", imported["unchanged"]);
    if imported["paused"].is_array() {
        text += "Paused bridges move no messages. Start them with `fairlead ctl bridges resume --all`, or import with --start-bridges.\n";
    }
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
        assert!(in_words(&imported, true).starts_with("would create queue 'a?b' in virtual host '/'\n"));
        assert!(in_words(&imported, false).ends_with("not applied: parameters 'up'\n3 unchanged\n"));
    }
}

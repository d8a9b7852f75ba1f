//! Reads manifests as kubectl does: YAML 1.1 or JSON, with several documents per file, and with lists of resources.

use super::source::Source;
use crate::config::decode;
use serde_json::Value;
use serde_yaml::{DuplicateKeyPolicy, MessageFormatter, Options, UserMessageFormatter};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const MAX_FILE_BYTES: usize = 64 << 20;

/// Returns the resources of all files, or the first error with its place.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<Source>, String> {
    let mut sources = Vec::new();
    paths.iter().try_for_each(|path| read_path(path, &mut sources))?;
    if !sources.iter().any(Source::is_rabbitmq) {
        return Err("nothing to convert, expected resources with apiVersion rabbitmq.com/v1beta1".into());
    }
    Ok(sources)
}

fn read_path(path: &Path, sources: &mut Vec<Source>) -> Result<(), String> {
    let is_stdin = path == Path::new("-");
    let file = if is_stdin { "standard input".into() } else { path.to_string_lossy() };
    let unreadable = |error: io::Error| format!("{file}: cannot be read: {error}");
    if path.is_dir() {
        return entries(path).map_err(unreadable)?.iter().try_for_each(|path| read_path(path, sources));
    }
    let reader: Box<dyn Read> =
        if is_stdin { Box::new(io::stdin()) } else { Box::new(File::open(path).map_err(unreadable)?) };
    let mut bytes = Vec::new();
    if reader.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(unreadable)? > MAX_FILE_BYTES {
        return Err(format!("{file}: the file is too large, expected at most 64 MiB"));
    }
    let text = decode(&bytes).map_err(|it| format!("{file}:{}:{}: {}", it.line, it.column, it.message))?;
    for (number, document) in (1..).zip(parse(&file, &text)?) {
        add(&file, document, sources).map_err(|reason| format!("{file}: document {number}: {reason}"))?;
    }
    Ok(())
}

/// The manifests and subdirectories of a directory, without hidden ones.
fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let is_manifest = [".yaml", ".yml", ".json"].iter().any(|ending| name.ends_with(ending));
        if !name.starts_with('.') && (is_manifest || entry.path().is_dir()) {
            paths.push(entry.path());
        }
    }
    paths.sort_unstable();
    Ok(paths)
}

fn parse(file: &str, text: &str) -> Result<Vec<Value>, String> {
    let mut options = Options::default();
    options.duplicate_keys = DuplicateKeyPolicy::Error;
    options.legacy_octal_numbers = true;
    // A snippet could show a password.
    options.with_snippet = false;
    // The defaults are too small for the export of a large installation. The limits for aliases still apply.
    if let Some(budget) = &mut options.budget {
        [budget.max_documents, budget.max_nodes, budget.max_events, budget.max_merge_keys] =
            [MAX_FILE_BYTES; 4];
        budget.enforce_alias_anchor_ratio = false;
    }
    // Joined files have a byte-order mark at the start of each part.
    serde_yaml::from_str_multiple_with_options(&text.replace("\n\u{feff}", "\n"), options).map_err(|error| {
        let place = error.location().map(|it| format!(":{}:{}", it.line(), it.column())).unwrap_or_default();
        let hint = if text.contains("{{") { "; render a chart with `helm template` first" } else { "" };
        format!(
            "{file}{place}: not valid YAML: {}{hint}",
            UserMessageFormatter.format_message(error.without_snippet())
        )
    })
}

fn add(file: &str, mut document: Value, sources: &mut Vec<Source>) -> Result<(), &'static str> {
    if document["kind"].as_str().is_some_and(|kind| kind.ends_with("List")) && document.get("items").is_some()
    {
        document = document["items"].take();
    }
    match document {
        Value::Null => {}
        Value::Array(items) => items.into_iter().try_for_each(|item| add(file, item, sources))?,
        _ if document["apiVersion"].is_string() && document["kind"].is_string() => {
            sources.push(Source::new(file, document))
        }
        _ => return Err("not a Kubernetes resource, expected apiVersion and kind"),
    }
    Ok(())
}

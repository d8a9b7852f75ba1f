//! Reads the `key = value` lines of `rabbitmq.conf`. No error repeats a value, because it may be a password.

use crate::config::yaml::problem::{ConfigError, Place, Problem};
use crate::config::yaml::text::decode;
use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fs};

const MAX_FILE_BYTES: u64 = 1 << 20;

/// A key with its value.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) place: Place,
}

impl Setting {
    pub(super) fn problem(&self, message: impl Into<String>) -> Problem {
        Problem { place: self.place.clone(), key: self.key.clone(), message: message.into() }
    }
}

/// The settings by key. As in RabbitMQ, the last value of a key counts.
#[derive(Debug, Default)]
pub(super) struct Settings(pub(super) BTreeMap<String, Setting>);

impl Settings {
    pub(super) fn set(&mut self, key: &str, value: &str, place: Place) {
        self.0.insert(key.to_owned(), Setting { key: key.to_owned(), value: value.to_owned(), place });
    }

    pub(super) fn has_prefix(&self, prefix: &str) -> bool {
        self.0.keys().any(|key| key.starts_with(prefix))
    }

    /// Reads a file, or the `*.conf` files of a directory in the order of their names.
    pub(super) fn read_path(&mut self, path: &Path) -> Result<(), ConfigError> {
        if !path.is_dir() {
            return self.read_file(path);
        }
        let entries = fs::read_dir(path).and_then(|all| all.map(|it| Ok(it?.path())).collect());
        let mut files: Vec<PathBuf> =
            entries.map_err(|error| about_file(path, format!("cannot be read: {error}")))?;
        files.retain(|file| file.extension().is_some_and(|ending| ending == "conf"));
        files.sort_unstable();
        files.iter().try_for_each(|file| self.read_file(file))
    }

    pub(super) fn read_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let mut problems = Vec::new();
        for (place, line) in lines(path, &read_text(path)?) {
            match parse_line(line) {
                Ok((key, value)) => self.set(key, &value, place),
                Err(message) => problems.push(Problem { place, key: String::new(), message }),
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(ConfigError { problems }) }
    }
}

pub(super) fn about_file(path: &Path, message: impl Into<String>) -> Problem {
    Problem {
        place: Place::WholeFile(path.to_string_lossy().into()),
        key: String::new(),
        message: message.into(),
    }
}

pub(super) fn read_text(path: &Path) -> Result<String, Problem> {
    if path.is_dir() {
        return Err(about_file(
            path,
            "is a directory, expected a file; Docker creates one if a mounted file is missing",
        ));
    }
    let mut bytes = Vec::new();
    let read = fs::File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| about_file(path, format!("cannot be read: {error}")))? as u64 > MAX_FILE_BYTES {
        return Err(about_file(path, "the file is too large, expected at most 1 MiB"));
    }
    let text = decode(&bytes).map_err(|error| {
        let place =
            Place::File { file: path.to_string_lossy().into(), line: error.line, column: error.column };
        Problem { place, key: String::new(), message: error.message }
    })?;
    // With the line endings of old Macs, a first comment would hide the whole file.
    Ok(text.replace('\r', "\n"))
}

/// The lines that are neither empty nor comments.
pub(super) fn lines<'a>(path: &Path, text: &'a str) -> impl Iterator<Item = (Place, &'a str)> {
    let file: Arc<str> = path.to_string_lossy().into();
    let numbered = (1..).zip(text.lines().map(str::trim));
    numbered
        .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(move |(line, text)| (Place::File { file: Arc::clone(&file), line, column: 1 }, text))
}

pub(super) fn parse_line(line: &str) -> Result<(&str, String), String> {
    let is_key = |key: &str| {
        !key.is_empty() && key.chars().all(|it| it.is_ascii_alphanumeric() || "._-\\".contains(it))
    };
    let Some((key, value)) =
        line.split_once('=').map(|(key, value)| (key.trim(), value.trim())).filter(|(key, _)| is_key(key))
    else {
        return Err(match line.chars().next() {
            Some('[' | '{' | '%') => "Erlang syntax is not supported, expected KEY = VALUE",
            _ if line.starts_with("include ") => "include is not supported; put the file into conf.d",
            _ => "invalid line, expected KEY = VALUE or a comment that begins with #",
        }
        .to_owned());
    };
    if value.is_empty() || value.starts_with('#') {
        return Err(format!("{key}: no value, expected one after the equals sign"));
    }
    let value = match value.strip_prefix('\'') {
        Some(quoted) => {
            quoted
                .split_once('\'')
                .filter(|(_, rest)| rest.is_empty() || rest.trim_start().starts_with('#'))
                .ok_or_else(|| format!("{key}: unbalanced quotes, expected the value to end with '"))?
                .0
        }
        None => value.split('#').next().unwrap_or_default().trim_end(),
    };
    Ok((
        key,
        with_variables(value)
            .map_err(|name| format!("{key}: the environment variable {name:?} is not set"))?,
    ))
}

/// Replaces each `$(NAME)`. The error is a name without a value.
fn with_variables(mut rest: &str) -> Result<String, &str> {
    let mut value = String::new();
    while let Some((before, after)) = rest.split_once("$(")
        && let Some((name, behind)) = after.split_once(')')
    {
        value += before;
        value += &env::var(name).map_err(|_| name)?;
        rest = behind;
    }
    Ok(value + rest)
}

//! Configuration errors, with their source locations.

use std::fmt;
use std::sync::Arc;

/// Where a value was given.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The value is a built-in default.
    BuiltIn,
    /// In a file; lines and columns count from 1, columns in characters.
    File {
        /// The path of the file, as it was given.
        file: Arc<str>,
        /// The line.
        line: u64,
        /// The column.
        column: u64,
    },
    /// In a file, as a whole.
    WholeFile(Arc<str>),
    /// By a flag or an environment variable.
    Override(&'static str),
}

impl Place {
    /// The file that contains it.
    #[must_use]
    pub fn file(&self) -> Option<&str> {
        match self {
            Place::File { file, .. } | Place::WholeFile(file) => Some(file),
            Place::BuiltIn | Place::Override(_) => None,
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::BuiltIn => f.write_str("built-in default"),
            Place::File { file, line, column } => write!(f, "{file}:{line}:{column}"),
            Place::WholeFile(file) => f.write_str(file),
            Place::Override(name) => f.write_str(name),
        }
    }
}

/// An error of the configuration. Its text is `PLACE: key.path: what was wrong, what was expected`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The place of the error.
    pub place: Place,
    /// The path of the key; empty if the whole file is wrong.
    pub key: String,
    /// What was wrong, and what was expected.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Problem { place, key, message } = self;
        if key.is_empty() { write!(f, "{place}: {message}") } else { write!(f, "{place}: {key}: {message}") }
    }
}

/// All errors of a configuration that cannot be used, one line each.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.problems))]
pub struct ConfigError {
    /// The errors, at least one, in the order of the text.
    pub problems: Vec<Problem>,
}

impl From<Problem> for ConfigError {
    fn from(problem: Problem) -> ConfigError {
        ConfigError { problems: vec![problem] }
    }
}

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

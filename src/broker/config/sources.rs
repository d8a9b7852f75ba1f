//! Finds and reads the files of a configuration, and notices when they change.
//!
//! [`Sources::read`] reads the files that [`Overrides`] names, with their hashes, and [`Sources::config`]
//! builds a configuration from them. [`Stamp`] is a cheap check for whether the files may have changed since.

use super::overrides::Overrides;
use super::{Config, DEFAULTS, from_tree, parse_text};
use crate::config::yaml::join::join;
use crate::config::yaml::node::{self, Node};
use crate::config::yaml::problem::{ConfigError, Place, Problem};
use crate::config::yaml::text::decode;
use sha2::{Digest, Sha256};
use std::fmt::Write;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A file that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileVersion {
    /// The path of the file: as it was given, or within the folder that was given.
    pub name: Arc<str>,
    /// The SHA-256 hash of its bytes, in hexadecimal.
    pub sha256: String,
    /// Whether it contains only whitespace.
    pub is_empty: bool,
}

/// The files of a configuration, which are read once.
#[derive(Debug)]
pub struct Sources {
    files: Vec<FileVersion>,
    /// The content of each file, in order, or why it cannot be used.
    trees: Vec<Result<Node, Problem>>,
}

impl Sources {
    /// Reads all files that `overrides` names.
    #[must_use]
    pub fn read(overrides: &Overrides) -> Sources {
        let mut sources = Sources { files: Vec::new(), trees: Vec::new() };
        for given in overrides.paths() {
            match files_of(&given) {
                Ok(files) => files.iter().for_each(|file| sources.add(file)),
                Err(problem) => sources.trees.push(Err(problem)),
            }
        }
        sources
    }

    /// A configuration that is in no file.
    #[must_use]
    pub fn of_text(name: &str, text: &str) -> Sources {
        Sources { files: Vec::new(), trees: vec![parse_text(&name.into(), text)] }
    }

    fn add(&mut self, path: &Path) {
        let name: Arc<str> = path.to_string_lossy().into();
        let tree = match fs::read(path) {
            Ok(bytes) => {
                let is_empty = bytes.trim_ascii().is_empty();
                self.files.push(FileVersion { name: Arc::clone(&name), sha256: hash(&bytes), is_empty });
                parse(&name, &bytes)
            }
            Err(error) => Err(whole(&name, format!("cannot be read: {error}"))),
        };
        self.trees.push(tree);
    }

    /// The files that could be read.
    #[must_use]
    pub fn versions(&self) -> &[FileVersion] {
        &self.files
    }

    /// Returns the configuration of the files, with the defaults and the other overrides.
    ///
    /// # Errors
    /// The error lists everything that is wrong, each with its place, or says that a file cannot be read.
    pub fn config(self, overrides: &Overrides) -> Result<Config, ConfigError> {
        let mut said = overrides.rabbitmq.as_ref().map(|it| it.tree_beside(self.trees.iter().flatten()));
        let mut problems = Vec::new();
        for tree in self.trees {
            match (tree, &mut said) {
                (Ok(tree), Some(said)) => join(said, tree),
                (Ok(tree), None) => said = Some(tree),
                (Err(problem), _) => problems.push(problem),
            }
        }
        if !problems.is_empty() {
            return Err(ConfigError { problems });
        }
        let mut tree = node::parse(None, DEFAULTS)?;
        if let Some(said) = said {
            tree.overlay(said);
        }
        overrides.apply(&mut tree);
        let config = from_tree(&tree)?;
        overrides.rabbitmq.iter().try_for_each(|translation| translation.check_against(&config))?;
        Ok(Config { files: self.files, is_drop_in: overrides.rabbitmq.is_some(), ..config })
    }
}

fn hash(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().fold(String::with_capacity(64), |mut text, byte| {
        // Writing to a String does not fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn parse(name: &Arc<str>, bytes: &[u8]) -> Result<Node, Problem> {
    let text = decode(bytes).map_err(|error| {
        let place = Place::File { file: Arc::clone(name), line: error.line, column: error.column };
        Problem { place, key: String::new(), message: error.message }
    })?;
    parse_text(name, &text)
}

fn whole(name: &Arc<str>, message: String) -> Problem {
    Problem { place: Place::WholeFile(Arc::clone(name)), key: String::new(), message }
}

/// Returns the path itself, or the YAML files of a folder sorted by name. Names that begin with a dot are
/// left out, because Kubernetes keeps versions of a mounted volume under such names, and editors their
/// copies.
fn files_of(given: &Path) -> Result<Vec<PathBuf>, Problem> {
    if !given.is_dir() {
        return Ok(vec![given.to_path_buf()]);
    }
    let name: Arc<str> = given.to_string_lossy().into();
    let is_yaml = |path: &PathBuf| {
        let hidden = path.file_name().is_none_or(|name| name.as_encoded_bytes().starts_with(b"."));
        !hidden && path.extension().is_some_and(|ending| ending == "yaml" || ending == "yml")
    };
    let entries = fs::read_dir(given).and_then(|entries| {
        entries.map(|entry| entry.map(|entry| entry.path())).collect::<io::Result<Vec<_>>>()
    });
    let entries = entries.map_err(|error| whole(&name, format!("the directory cannot be read: {error}")))?;
    let mut files: Vec<_> = entries.into_iter().filter(is_yaml).collect();
    files.sort_unstable();
    if files.is_empty() {
        return Err(whole(
            &name,
            "the directory has no *.yaml or *.yml file, expected at least one".to_owned(),
        ));
    }
    Ok(files)
}

/// What the system tells about the files without reading them. It changes when a file is written or replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp(Vec<(PathBuf, Option<[i64; 7]>)>);

impl Stamp {
    /// Checks all files that `overrides` names.
    #[must_use]
    pub fn of(overrides: &Overrides) -> Stamp {
        let files = overrides.paths().into_iter().flat_map(|given| files_of(&given).unwrap_or(vec![given]));
        Stamp(files.map(|file| (file.clone(), fs::metadata(&file).ok().map(|it| identity(&it)))).collect())
    }
}

/// Identifies a version of a file. For a link, this is the file that it leads to.
fn identity(it: &fs::Metadata) -> [i64; 7] {
    let (device, inode, size) = (it.dev().cast_signed(), it.ino().cast_signed(), it.size().cast_signed());
    [device, inode, size, it.mtime(), it.mtime_nsec(), it.ctime(), it.ctime_nsec()]
}

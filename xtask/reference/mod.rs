//! `cargo xtask reference`: generates the reference pages for the configuration and the CRDs.
//!
//! `configuration` reads config/broker.yaml and `crds` reads config/crds. Both write Markdown through `page`.
//! A test fails if a committed page is stale.

mod configuration;
mod crds;
mod page;

use std::fs;
use std::path::{Path, PathBuf};

const CONFIGURATION_PAGE: &str = "docs/reference/configuration.md";
const CRDS_PAGE: &str = "docs/reference/crds.md";

/// The files in config/crds, in the order of the page.
const CRD_FILES: [&str; 8] =
    ["brokerclusters", "vhosts", "exchanges", "queues", "policies", "users", "bridges", "backups"];

/// Why the pages could not be generated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The error from the OS.
        source: std::io::Error,
    },
    /// config/broker.yaml does not follow the comment format that `configuration` describes.
    #[error("config/broker.yaml:{line}: {problem}")]
    Configuration {
        /// The line number, starting at 1.
        line: usize,
        /// What is wrong with the line.
        problem: &'static str,
    },
    /// A file in config/crds is not a CRD.
    #[error("{path}: {source}")]
    Crd {
        /// The file.
        path: PathBuf,
        /// The parser's error.
        source: Box<serde_yaml::Error>,
    },
}

/// Writes the pages that are stale.
pub fn run() -> Result<(), Error> {
    let root = crate::machine::root();
    for (name, text) in generate(&root)? {
        let path = root.join(name);
        if read(&path).is_ok_and(|committed| committed == text) {
            continue;
        }
        fs::write(&path, text).map_err(|source| Error::Io { path, source })?;
        println!("wrote {name}");
    }
    Ok(())
}

/// Returns the path and the content of each page.
fn generate(root: &Path) -> Result<[(&'static str, String); 2], Error> {
    let mut definitions = Vec::new();
    for name in CRD_FILES {
        let path = root.join(format!("config/crds/{name}.yaml"));
        let parsed = serde_yaml::from_str(&read(&path)?);
        definitions.push(parsed.map_err(|error| Error::Crd { path, source: Box::new(error) })?);
    }
    let configuration = configuration::render(&read(&root.join("config/broker.yaml"))?)?;
    Ok([(CONFIGURATION_PAGE, configuration), (CRDS_PAGE, crds::render(&definitions))])
}

fn read(path: &Path) -> Result<String, Error> {
    fs::read_to_string(path).map_err(|source| Error::Io { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::root;

    #[test]
    fn the_committed_pages_are_current() {
        for (name, text) in generate(&root()).unwrap() {
            assert!(
                read(&root().join(name)).unwrap() == text,
                "{name} is stale: run `cargo xtask reference`"
            );
        }
    }

    #[test]
    fn every_crd_is_on_the_page() {
        let files = root().join("config/crds").read_dir().unwrap().count();
        assert_eq!(files, CRD_FILES.len(), "update CRD_FILES to match config/crds");
    }
}

//! Finds the crates that are linked into a program.
//!
//! The graph comes from `cargo tree`, which resolves features for one package as the build does. `cargo metadata` only
//! supplies the details, because its graph has the features of the whole workspace, including those of the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::DistError;
use crate::image::Program;
use crate::machine::{self, output};

/// The name and version of a crate.
pub type Id = (String, String);

/// The crates of one program. Build dependencies and procedural macros are left out, because they are not linked.
pub struct Graph {
    /// The name of the binary.
    pub program: &'static str,
    /// The crate that contains the binary.
    pub root: Id,
    /// All crates, including the root.
    pub crates: BTreeMap<Id, Crate>,
}

/// A package of `cargo metadata`, with its place in the graph.
#[derive(Deserialize)]
pub struct Crate {
    name: String,
    version: String,
    license: Option<String>,
    /// The URL of its source repository.
    pub repository: Option<String>,
    /// The path of its Cargo.toml.
    pub manifest_path: PathBuf,
    /// The SHA-256 hash of its archive in the registry. It is `None` for the crates of this workspace.
    #[serde(skip)]
    pub checksum: Option<String>,
    /// Its direct dependencies.
    #[serde(skip)]
    pub dependencies: BTreeSet<Id>,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Crate>,
}

impl Crate {
    /// Its licence as an SPDX expression. Old crates separate alternatives with a slash.
    pub fn licence(&self) -> Option<String> {
        Some(self.license.as_ref()?.split('/').map(str::trim).collect::<Vec<_>>().join(" OR "))
    }
}

impl Graph {
    /// Asks Cargo for the crates of a program on this platform.
    pub fn resolve(root: &Path, program: &Program) -> Result<Graph, DistError> {
        let cargo = |arguments: &[&str]| output(machine::cargo(root).args(arguments).arg("--locked"));
        let metadata = cargo(&["metadata", "--format-version=1", "--filter-platform=host-tuple"])?;
        let tree = cargo(&[
            "tree",
            "--edges=normal,no-proc-macro",
            "--prefix=depth",
            "--format= {p}",
            "-p",
            program.package,
        ])?;
        Graph::parse(program.name, &tree, &metadata, &machine::read(&root.join("Cargo.lock"))?)
    }

    fn parse(program: &'static str, tree: &str, metadata: &str, lock: &str) -> Result<Graph, DistError> {
        let packages = serde_json::from_str::<Metadata>(metadata)?.packages.into_iter();
        let mut unused: BTreeMap<Id, Crate> =
            packages.map(|package| ((package.name.clone(), package.version.clone()), package)).collect();
        let mut checksums = checksums(lock);
        let mut crates = BTreeMap::new();
        // The crates from the root to the previous line.
        let mut path: Vec<Id> = Vec::new();
        for line in tree.lines() {
            let unexpected = || DistError::Tree(line.to_owned());
            let (depth, id) = parse_line(line).ok_or_else(unexpected)?;
            if !crates.contains_key(&id) {
                let package = unused.remove(&id).ok_or_else(unexpected)?;
                crates.insert(id.clone(), Crate { checksum: checksums.remove(&id), ..package });
            }
            path.truncate(depth);
            if let Some(parent) = path.last().and_then(|parent| crates.get_mut(parent)) {
                parent.dependencies.insert(id.clone());
            }
            path.push(id);
        }
        let root = path.into_iter().next().ok_or_else(|| DistError::Tree(String::new()))?;
        Ok(Graph { program, root, crates })
    }
}

/// Reads a line such as `2 bytes v1.12.0 (*)`.
fn parse_line(line: &str) -> Option<(usize, Id)> {
    let mut words = line.split_whitespace();
    let depth = words.next()?.parse().ok()?;
    Some((depth, (words.next()?.to_owned(), words.next()?.strip_prefix('v')?.to_owned())))
}

/// The checksums in Cargo.lock, which `cargo metadata` does not report.
fn checksums(lock: &str) -> BTreeMap<Id, String> {
    let entry = |package: &str| {
        let field = |key: &str| {
            let value = package.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))?;
            Some(value.trim_matches('"').to_owned())
        };
        Some(((field("name")?, field("version")?), field("checksum")?))
    };
    lock.split("[[package]]").filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const METADATA: &str = r#"{"packages": [
        {"name": "app", "version": "0.1.0", "manifest_path": "app/Cargo.toml"},
        {"name": "a", "version": "1.0.0", "license": "MIT / Apache-2.0", "manifest_path": "a/Cargo.toml"},
        {"name": "b", "version": "1.0.0", "manifest_path": "b1/Cargo.toml"},
        {"name": "b", "version": "2.0.0", "manifest_path": "b2/Cargo.toml"},
        {"name": "only-in-tests", "version": "1.0.0", "manifest_path": "t/Cargo.toml"}]}"#;
    const LOCK: &str = "version = 4\n[[package]]\nname = \"a\"\nversion = \"1.0.0\"\nchecksum = \"c0ffee\"\n\
                        [[package]]\nname = \"app\"\nversion = \"0.1.0\"\n";

    fn id(name: &str, version: &str) -> Id {
        (name.to_owned(), version.to_owned())
    }

    #[test]
    fn a_graph_has_only_the_crates_and_edges_of_the_tree() {
        let tree = "0 app v0.1.0 (src/app)\n1 a v1.0.0\n2 b v1.0.0\n1 b v2.0.0\n2 a v1.0.0 (*)\n";
        let graph = Graph::parse("app", tree, METADATA, LOCK).unwrap();
        assert_eq!((&graph.root, graph.crates.len()), (&id("app", "0.1.0"), 4));
        let (app, a) = (&graph.crates[&graph.root], &graph.crates[&id("a", "1.0.0")]);
        assert_eq!(app.dependencies, [id("a", "1.0.0"), id("b", "2.0.0")].into());
        assert_eq!(a.dependencies, [id("b", "1.0.0")].into());
        assert_eq!((app.checksum.as_deref(), a.checksum.as_deref()), (None, Some("c0ffee")));
        assert_eq!(a.licence().as_deref(), Some("MIT OR Apache-2.0"));
    }

    #[test]
    fn an_unexpected_tree_is_an_error() {
        for tree in ["", "app v0.1.0", "0 unknown v1.0.0"] {
            assert!(matches!(Graph::parse("app", tree, METADATA, LOCK), Err(DistError::Tree(_))), "{tree}");
        }
    }
}

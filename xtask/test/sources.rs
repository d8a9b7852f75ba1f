//! Computes the hash of everything that a job's result depends on: the product's sources, the job's own sources, and the
//! variables that change what tests do.
//!
//! A file counts for a job unless a rule here excludes it. An omission therefore repeats a job, but never skips one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use super::plan::Job;
use super::runners::{AMQP_0_9_1, Runner};
use crate::machine::{self, MachineError, io};

/// Only the Rust tests read these files, or depend on them.
const UNREAD: [&str; 5] =
    [".github/", "docs/decisions/", "docs/internals/", "xtask/test/budgets.rs", "xtask/test/estimates.rs"];

/// The state of the working tree, including changes that are not committed.
#[derive(Clone, Default)]
pub struct Sources {
    /// The hash of each file, by its path from the project's root.
    files: BTreeMap<String, u64>,
    /// The paths of the modules that Python files import. Some test files are imported by other suites.
    imported: BTreeSet<String>,
    /// The variables that select tests or change their sizes and seeds.
    variables: BTreeMap<String, String>,
}

impl Sources {
    /// Reads the files that git tracks or would add, and this process's variables.
    ///
    /// # Errors
    /// git failed, or a file could not be read.
    pub fn read(root: &Path) -> Result<Sources, MachineError> {
        let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
        let mut sources = Sources::default();
        for path in machine::output(Command::new("git").args(list).current_dir(root))?.split_terminator('\0')
        {
            match fs::read(root.join(path)) {
                Ok(content) => sources.add_file(path, &content),
                // git also lists deleted files, and the directories of nested repositories.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => {}
                Err(error) => return Err(io(&root.join(path), error)),
            }
        }
        for (name, value) in std::env::vars_os() {
            sources.add_variable(&name.to_string_lossy(), &value.to_string_lossy());
        }
        Ok(sources)
    }

    /// Adds or replaces a file.
    pub fn add_file(&mut self, path: &str, content: &[u8]) {
        self.files.insert(path.to_owned(), hash(content));
        if path.ends_with(".py") {
            self.imported.extend(String::from_utf8_lossy(content).lines().flat_map(imported_paths));
        }
    }

    fn add_variable(&mut self, name: &str, value: &str) {
        if name.starts_with("FAIRLEAD_") || name == "PYTEST_ADDOPTS" {
            self.variables.insert(name.to_owned(), value.to_owned());
        }
    }

    /// The hash for `job`. Another Rust version may compute a different one, which only repeats the job.
    pub fn hash_for(&self, job: &Job) -> u64 {
        let files: Vec<_> = self.files.iter().filter(|(path, _)| self.affects(path, job)).collect();
        hash((files, &self.variables, job.part))
    }

    fn affects(&self, path: &str, job: &Job) -> bool {
        match job.suite.runner {
            Runner::Cargo => true,
            _ if UNREAD.iter().any(|prefix| path.starts_with(prefix)) => false,
            Runner::Simulation(_) | Runner::Generator | Runner::Fuzz => {
                !path.starts_with("tests/") && !path.ends_with(".md")
            }
            // The manual counts, because tests run its examples.
            _ if !self.is_private_test(path) => true,
            Runner::Pytest(own) | Runner::Kubernetes(own) => {
                let own = own.split_once("::").map_or(own, |(file, _)| file);
                Path::new(path).starts_with(Path::new("tests").join(own))
            }
            Runner::Lapin | Runner::Node | Runner::Go | Runner::Qpid => false,
        }
    }

    /// Whether only its own suite uses this file. The differential suite runs the AMQP 0-9-1 tests without importing them.
    fn is_private_test(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        let is_test = path.starts_with("tests/") && name.starts_with("test_") && name.ends_with(".py");
        is_test && !self.imported.contains(path) && !path.starts_with(AMQP_0_9_1)
    }
}

/// The files that a line of Python may import. In `from a import b`, `b` can be a module too.
fn imported_paths(line: &str) -> Vec<String> {
    let mut words = line.split([' ', ',', '(', ')']).filter(|word| !word.is_empty());
    let modules: Vec<String> = match (words.next(), words.next()) {
        (Some("from"), Some(module)) => {
            words.map(|name| format!("{module}.{name}")).chain([module.into()]).collect()
        }
        (Some("import"), Some(module)) => vec![module.to_owned()],
        _ => Vec::new(),
    };
    modules.iter().map(|module| format!("tests/{}.py", module.replace('.', "/"))).collect()
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::super::plan::{Part, Selection, Tier};
    use super::super::suites::ALL;
    use super::*;

    const SUITES: [&str; 5] = ["rust", "cluster", "shop", "jms_two_nodes", "simulation"];

    fn job(suite: &str) -> Job {
        Selection { tier: Tier::Long, skip_core: false, names: &[suite.to_owned()] }.jobs(ALL)[0]
    }

    /// The suites whose hash is changed by `change`.
    fn affected(change: impl FnOnce(&mut Sources)) -> Vec<&'static str> {
        let mut before = Sources::default();
        before.add_file(
            "tests/shop/test_shop.py",
            b"from cluster.test_a import b\nfrom cluster import c, test_d",
        );
        let mut after = before.clone();
        change(&mut after);
        SUITES
            .into_iter()
            .filter(|suite| before.hash_for(&job(suite)) != after.hash_for(&job(suite)))
            .collect()
    }

    #[test]
    fn a_file_affects_the_jobs_that_may_use_it() {
        for (path, suites) in [
            ("src/broker/main.rs", &SUITES[..]),
            ("Cargo.lock", &SUITES),
            ("tests/support/node.py", &SUITES[..4]),
            ("docs/clients/queues.md", &SUITES[..4]),
            ("tests/cluster/test_a.py", &SUITES[..4]),
            ("tests/cluster/test_d.py", &SUITES[..4]),
            ("tests/protocols/amqp_0_9_1/python/test_limits.py", &SUITES[..4]),
            ("tests/cluster/test_moving.py", &["rust", "cluster"]),
            ("tests/shop/test_shop.py", &["rust", "shop"]),
            ("tests/protocols/amqp_0_10/jms/test_jms.py", &["rust", "jms_two_nodes"]),
            ("docs/internals/build.md", &["rust"]),
        ] {
            assert_eq!(affected(|sources| sources.add_file(path, b"changed")), suites, "{path}");
        }
    }

    #[test]
    fn a_run_of_selected_tests_or_other_seeds_has_its_own_hash() {
        assert_eq!(affected(|sources| sources.add_variable("PYTEST_ADDOPTS", "-k upgrade")), SUITES);
        assert_eq!(affected(|sources| sources.add_variable("FAIRLEAD_SEED", "7")), SUITES);
        assert!(affected(|sources| sources.add_variable("TERM", "xterm")).is_empty());
    }

    #[test]
    fn a_part_has_another_hash_if_its_suite_is_divided_differently() {
        let first_of = |count| Job { part: Some(Part { number: 1, count }), ..job("cluster") };
        assert_ne!(Sources::default().hash_for(&first_of(3)), Sources::default().hash_for(&first_of(4)));
    }
}

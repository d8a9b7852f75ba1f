//! Keeps the tools of higher tiers away from a job, even if the same run has installed them.
//!
//! Otherwise a core test could use an extended tool, pass in CI, and fail on a machine that has only Rust and Python.
//! A job does not get the variables of such tools, and finds `withheld.sh` on its `PATH` in place of their programs.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::plan::Tier;
use super::suites::tier_of;
use super::tools::{self, Tool};
use crate::machine::{self, MachineError, io};

/// The programs that tests find on the `PATH`, each with a tool of the lowest tier that provides it.
const PROGRAMS: &[(Tool, &[&str])] = &[
    (Tool::QpidPython, &["python2", "python2.7"]),
    (Tool::Jms, &["java", "javac", "mvn"]),
    (Tool::Go, &["go"]),
    (Tool::Node, &["node", "nodejs", "npm", "npx"]),
    (Tool::Browser, &["chromium-headless-shell"]),
    (Tool::Strace, &["strace"]),
    (Tool::Runc, &["runc"]),
    (Tool::Libraries, &["php"]),
    (Tool::NetworkFaults, &["vde_switch", "wirefilter"]),
    (Tool::Testcontainers, &["podman"]),
];

/// What one job may not use. Its directory is deleted when this is dropped.
pub struct Access {
    /// The directory of the links to `withheld.sh`.
    directory: PathBuf,
    /// The withheld variables, with the tiers of their tools.
    variables: Vec<(&'static str, Tier)>,
}

impl Access {
    /// Gives `command` the tools of `tier` and below, and withholds the others. `directory` is created for this job.
    ///
    /// # Errors
    /// The directory or a link in it could not be created.
    pub fn restrict(
        command: &mut Command,
        tier: Tier,
        root: &Path,
        directory: &Path,
    ) -> Result<Access, MachineError> {
        let mut access = Access { directory: directory.to_owned(), variables: Vec::new() };
        for (tool, name, value) in tools::variables(root) {
            if tier_of(tool) <= tier {
                command.env(name, value);
            } else {
                // The user may have exported it.
                command.env_remove(name);
                access.variables.push((name, tier_of(tool)));
            }
        }
        // An interrupted run may have left one.
        let _removed = fs::remove_dir_all(directory);
        machine::create_directory(directory)?;
        for (program, _) in programs().filter(|(_, needed)| *needed > tier) {
            let link = directory.join(program);
            symlink(root.join("xtask/test/withheld.sh"), &link).map_err(|source| io(&link, source))?;
        }
        let mut path = directory.as_os_str().to_owned();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        command.env("PATH", path);
        Ok(access)
    }

    /// Describes each attempt to use a withheld tool. A missing variable shows only in the `errors` that the job printed.
    pub fn violations(&self, errors: &str) -> BTreeSet<String> {
        let calls = fs::read_to_string(self.directory.join("calls")).unwrap_or_default();
        let called = calls.lines().filter_map(|line| {
            let (program, test) = line.split_once(' ')?;
            let (_, tier) = programs().find(|(name, _)| *name == program)?;
            Some(violation(test, program, tier))
        });
        let missed = self.variables.iter().filter(|(name, _)| is_missed(name, errors));
        called.chain(missed.map(|(name, tier)| violation("a test", name, *tier))).collect()
    }
}

impl Drop for Access {
    fn drop(&mut self) {
        let _removed = fs::remove_dir_all(&self.directory);
    }
}

fn programs() -> impl Iterator<Item = (&'static str, Tier)> {
    PROGRAMS.iter().flat_map(|(tool, names)| names.iter().map(|name| (*name, tier_of(*tool))))
}

/// Recognises the errors of `support.provided`, of `os.environ`, and of importing the package that a variable locates.
fn is_missed(variable: &str, errors: &str) -> bool {
    let messages = [
        format!(" {variable} is not set"),
        format!("KeyError: '{variable}'"),
        format!("No module named '{}'", variable.to_lowercase()),
    ];
    messages.iter().any(|message| errors.contains(message))
}

fn violation(test: &str, tool: &str, tier: Tier) -> String {
    let tier = format!("{tier:?}").to_lowercase();
    format!("{test} used {tool}, which is a tool of the {tier} tier; mark the test as `{tier}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script as a job of `tier`. Returns its output, and the violations.
    fn run(name: &str, tier: Tier, script: &str) -> (String, Vec<String>) {
        let directory = std::env::temp_dir().join(format!("xtask-access-{name}-{}", std::process::id()));
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).env("QPID_PYTHON", "exported").env("PYTEST_CURRENT_TEST", "a.py::test_b");
        let access = Access::restrict(&mut shell, tier, &machine::root(), &directory).unwrap();
        let output = String::from_utf8(shell.output().unwrap().stdout).unwrap();
        let violations = access.violations(&output).into_iter().collect();
        (output, violations)
    }

    #[test]
    fn a_job_has_only_the_variables_of_its_tier_and_below() {
        let script = "echo ${EXAMPLES:+core} ${QPID_PYTHON:+extended} ${RABBITMQ:+long}";
        assert_eq!(run("variables", Tier::Core, script).0, "core\n");
        assert_eq!(run("variables", Tier::Extended, script).0, "core extended\n");
        assert_eq!(run("variables", Tier::Long, script).0, "core extended long\n");
    }

    #[test]
    fn a_program_of_a_higher_tier_is_reported_even_if_the_test_ignores_its_failure() {
        let (output, violations) = run("programs", Tier::Core, "java -version; echo $?");
        assert_eq!(output, "127\n");
        assert_eq!(
            violations,
            ["a.py::test_b used java, which is a tool of the extended tier; mark the test as `extended`"]
        );
        assert_eq!(
            run("programs", Tier::Extended, "php -v").1,
            ["a.py::test_b used php, which is a tool of the long tier; mark the test as `long`"]
        );
    }

    #[test]
    fn the_programs_of_a_jobs_own_tier_are_not_replaced() {
        let replaced = |tier| run("replaced", tier, "ls \"${PATH%%:*}\"").0;
        for program in ["python2.7", "java", "go", "node", "php"] {
            assert!(replaced(Tier::Core).lines().any(|line| line == program), "{program}");
        }
        assert_eq!(replaced(Tier::Extended), "php\npodman\nvde_switch\nwirefilter\n");
        assert_eq!(replaced(Tier::Long), "");
    }

    #[test]
    fn an_error_about_a_withheld_variable_is_explained() {
        for (error, variable) in [
            ("AssertionError: PYTHON_2 is not set", "PYTHON_2"),
            ("KeyError: 'API_TOOLS'", "API_TOOLS"),
            ("No module named 'proton'", "PROTON"),
        ] {
            let script = format!("echo \"{error}\"");
            assert_eq!(run("errors", Tier::Core, &script).1, [violation("a test", variable, Tier::Extended)]);
            assert!(run("errors", Tier::Extended, &script).1.is_empty());
        }
    }
}

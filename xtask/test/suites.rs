//! The suites: what each needs, and how it is run.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::broker::{Broker, two_nodes};
use super::outcome::Outcome;
use super::within::run_within;
use super::{TestError, io, reports, set_up};
use crate::cluster;
use crate::machine::{MachineError, logged};

/// Where the foreign clients' cases are.
pub const FOLDER: &str = "tests/conformance/amqp_0_9_1";

/// How long a suite may take, its building included: several times of what the slowest needs on two cores.
pub const TIME: Duration = Duration::from_secs(1200);

/// One suite.
pub struct Suite {
    /// Its name on the command line, in logs and in the list of known failures.
    pub name: &'static str,
    /// Installs what it needs.
    pub set_up: fn(&Path, &Path) -> Result<(), MachineError>,
    runner: Runner,
    broker: Wanted,
}

/// What runs a suite.
enum Runner {
    /// pytest, in that folder.
    Pytest(&'static str),
    /// A program, with what counts the cases in its output.
    Program(fn(&Path) -> Command, fn(&str) -> Outcome),
}

/// The broker that a suite wants to be started for it.
enum Wanted {
    /// None: its cases start their own.
    Nothing,
    /// One with the defaults.
    Usual,
    /// One with that configuration.
    Configured(&'static str),
    /// Two nodes, perhaps with a configuration. Clients use one, and their shared queues live on the other.
    TwoNodes(Option<&'static str>),
}

/// Cases in Python that start their own brokers.
const fn pytest(
    name: &'static str,
    folder: &'static str,
    set_up: fn(&Path, &Path) -> Result<(), MachineError>,
) -> Suite {
    Suite { name, set_up, runner: Runner::Pytest(folder), broker: Wanted::Nothing }
}

const PYTHON: Suite = Suite {
    name: "python",
    set_up: set_up::python,
    runner: Runner::Pytest("tests/conformance/amqp_0_9_1/python"),
    broker: Wanted::Usual,
};
const JAVASCRIPT: Suite = Suite {
    name: "javascript",
    set_up: set_up::javascript,
    runner: Runner::Program(node_test, reports::tap),
    broker: Wanted::Usual,
};
const GO: Suite = Suite {
    name: "go",
    set_up: set_up::go,
    runner: Runner::Program(go_test, reports::go),
    broker: Wanted::Usual,
};
const JMS: &str = "tests/conformance/amqp_0_10/jms";
const QPID_CONFIGURATION: &str = "tests/conformance/amqp_0_10/broker.yaml";
/// The suites of Apache Qpid's Python client, over AMQP 0-10.
const QPID_PYTHON: Suite = Suite {
    name: "qpid_python",
    set_up: set_up::qpid_python,
    runner: Runner::Program(qpid_python, reports::qpid),
    broker: Wanted::Configured(QPID_CONFIGURATION),
};

/// The suites that run only with `--long`, or by their names.
pub const LONG: [&str; 2] = ["jms_two_nodes", "qpid_python_two_nodes"];

/// All, in the order in which they run. `rust` is the whole workspace; its cases start their own brokers, and so do
/// those about what is on disk.
pub static ALL: [Suite; 26] = [
    Suite {
        name: "rust",
        set_up: set_up::nothing,
        runner: Runner::Program(cargo_test, reports::cargo),
        broker: Wanted::Nothing,
    },
    PYTHON,
    JAVASCRIPT,
    GO,
    QPID_PYTHON,
    Suite { name: "python_two_nodes", broker: Wanted::TwoNodes(None), ..PYTHON },
    Suite { name: "javascript_two_nodes", broker: Wanted::TwoNodes(None), ..JAVASCRIPT },
    Suite { name: "go_two_nodes", broker: Wanted::TwoNodes(None), ..GO },
    Suite {
        name: "lapin_two_nodes",
        set_up: set_up::nothing,
        runner: Runner::Program(lapin_cases, reports::cargo),
        broker: Wanted::TwoNodes(None),
    },
    Suite {
        name: "jms_two_nodes",
        set_up: set_up::qpid_clients,
        runner: Runner::Program(jms_cases, reports::pytest),
        broker: Wanted::TwoNodes(Some(QPID_CONFIGURATION)),
    },
    Suite {
        name: "qpid_python_two_nodes",
        broker: Wanted::TwoNodes(Some(QPID_CONFIGURATION)),
        ..QPID_PYTHON
    },
    // JMS over AMQP 0-10, by Apache Qpid's client.
    pytest("jms", JMS, set_up::qpid_clients),
    // Messages that come by one protocol and go by another.
    pytest("crossing", "tests/conformance/crossing", set_up::qpid_clients),
    // Apache Qpid's own tools, on a broker of ours.
    pytest("qpid_tools", "tests/qpid_tools", set_up::python_and_qpid),
    // Brokers whose system calls are looked at.
    pytest("system_calls", "tests/system_calls", set_up::python_and_strace),
    // The guide's walkthroughs.
    pytest("walkthroughs", "tests/walkthroughs", set_up::qpid_clients),
    // Apache Qpid's clients, whose connections are cut.
    pytest("reconnect", "tests/conformance/amqp_0_10/reconnect", set_up::qpid_clients),
    // The architectures that the guide names.
    pytest("architectures", "tests/architectures", set_up::qpid_clients),
    // Libraries that applications are built on, and restarts.
    pytest("libraries", "tests/libraries", set_up::libraries),
    // Our tools beside Apache Qpid's.
    pytest("tools", "tests/tools", set_up::python_and_qpid),
    // TLS, logins, permissions and the audit trail.
    pytest("security", "tests/security", set_up::security),
    // The HTTP API, definitions and `fairlead ctl`, beside RabbitMQ and with its tools.
    pytest("management", "tests/management", set_up::api_tools),
    // Traces, as an OTLP receiver gets them.
    pytest("traces", "tests/traces", set_up::traces),
    // Brokers that are stopped, killed and started again, and what clients find then.
    pytest("durability", "tests/durability", set_up::python_and_qpid),
    // Several brokers as one, and what happens when nodes and links fail.
    pytest("cluster", "tests/cluster", set_up::cluster_of_brokers),
    // Charts, operator and broker on a real Kubernetes.
    Suite {
        name: "kubernetes",
        set_up: set_up::kubernetes,
        runner: Runner::Program(kubernetes, reports::pytest),
        broker: Wanted::Nothing,
    },
];

/// Those that can run against any broker: of the workspace, lapin's cases.
pub static AGAINST_PEER: [Suite; 4] = [
    Suite {
        name: "rust",
        set_up: set_up::nothing,
        runner: Runner::Program(lapin_test, reports::cargo),
        broker: Wanted::Usual,
    },
    PYTHON,
    JAVASCRIPT,
    GO,
];

/// The broker that a suite is run against.
pub enum Target<'a> {
    /// A fresh one of this binary.
    Fresh(&'a Path),
    /// One that runs already, at this address.
    Peer(&'a str),
}

impl Suite {
    /// Run it and read what came; `long` cases only if they are wanted.
    ///
    /// # Errors
    /// The program could not be run, or wrote no case.
    pub fn run(&self, root: &Path, logs: &Path, target: &Target, long: bool) -> Result<Outcome, TestError> {
        let log = logs.join(format!("{}.log", self.name));
        let (mut command, read) = match self.runner {
            Runner::Pytest(folder) => (pytest_in(root, folder), reports::pytest as fn(&str) -> Outcome),
            Runner::Program(command, read) => (command(root), read),
        };
        if !long {
            command.env("PYTEST_ADDOPTS", "-m 'not long'");
        }
        // Held until the suite has ended.
        let mut _brokers = Vec::new();
        match *target {
            Target::Peer(url) => {
                command.env("AMQP_URL", url);
            }
            Target::Fresh(binary) => {
                command.env("FAIRLEAD_BIN", binary);
                _brokers = match self.broker {
                    Wanted::Nothing => Vec::new(),
                    Wanted::Usual => vec![Broker::start(binary, logs, self.name, None)?],
                    Wanted::Configured(file) => {
                        vec![Broker::start(binary, logs, self.name, Some(&root.join(file)))?]
                    }
                    Wanted::TwoNodes(file) => {
                        two_nodes(binary, logs, self.name, file.map(|file| root.join(file)).as_deref())?
                    }
                };
                if let Some(broker) = _brokers.first() {
                    command.env("AMQP_URL", &broker.amqp_url).env("FAIRLEAD_HTTP", &broker.http_url);
                }
            }
        }
        let status =
            run_within(logged(&log)?.apply(&mut command), TIME).map_err(|source| io(root, source))?;
        let Some(status) = status else {
            return Err(TestError::Endless { what: format!("the {} suite", self.name), log });
        };
        let text = std::fs::read_to_string(&log).map_err(|source| io(&log, source))?;
        let outcome = read(&text);
        let explained = status.success() || !outcome.failed.is_empty();
        if outcome.passed == 0 || !explained {
            return Err(MachineError::Step { what: format!("the {} suite", self.name), log }.into());
        }
        Ok(outcome)
    }
}

fn cargo_test(root: &Path) -> Command {
    let mut command = Command::new("cargo");
    command.args(["test", "--workspace", "--locked", "--no-fail-fast"]).current_dir(root);
    command
}

/// Without the cases that need a broker with a configuration of theirs.
fn lapin_test(root: &Path) -> Command {
    let mut command = Command::new("cargo");
    command
        .args(["test", "--locked", "--package", "fairlead-tests", "--test", "amqp_0_9_1"])
        .current_dir(root);
    command.args(["--", "--skip", "operation::"]);
    command
}

/// The cases that need nothing but a broker's address. They are built as for the suite `rust`, and so only once.
fn lapin_cases(root: &Path) -> Command {
    let mut command = cargo_test(root);
    command.args(["--test", "amqp_0_9_1", "--", "--skip", "operation::", "--skip", "stock_lines_run::"]);
    command
}

/// Without the cases that start a broker of their own.
fn jms_cases(root: &Path) -> Command {
    let mut command = pytest_in(root, JMS);
    command.arg("test_jms.py::test_case");
    command
}

/// Told where Apache Qpid's clients and others' libraries are: cases that run them ask.
fn pytest_in(root: &Path, folder: &str) -> Command {
    let mut command = Command::new(set_up::python_environment(root).join("bin/python"));
    command.env("PYTHON_2", set_up::python_2()).env("QPID_PYTHON", set_up::qpid_python_packages(root));
    command.env("QPID_JMS", set_up::jms_archives(root)).env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("LIBRARIES", set_up::libraries_packages(root)).env("SPRING", set_up::spring_archives(root));
    command.env("WATERMILL", set_up::watermill(root)).env("API_TOOLS", set_up::api_tools_python(root));
    command.args(["-m", "pytest", "-q", "-rfEs", "--tb=short"]).current_dir(root.join(folder));
    command
}

/// Within a cluster that ends with this process, however that ends.
fn kubernetes(root: &Path) -> Command {
    let pytest = pytest_in(root, "tests/kubernetes");
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(cluster::script(root, "with.sh").get_program());
    command.arg(pytest.get_program()).args(pytest.get_args());
    command.env("PROMETHEUS", set_up::prometheus(root)).env("FAIRLEAD_IMAGES", root.join("target/image"));
    command.env("PYTHONDONTWRITEBYTECODE", "1").current_dir(root.join("tests/kubernetes"));
    command
}

/// Their runner, with the address that it reads from the environment: a shell puts it into the command.
fn qpid_python(root: &Path) -> Command {
    let packages = set_up::qpid_python_packages(root);
    let mut command = Command::new("sh");
    command.env("PYTHONPATH", &packages).env("PYTHONDONTWRITEBYTECODE", "1").env("PACKAGES", &packages);
    command.env("PYTHON", set_up::python_2()).arg("-c").arg(
        "address=${AMQP_URL#*@}; exec \"$PYTHON\" \"$PACKAGES/bin/qpid-python-test\" -b \"${address%%/*}\" \
         -m qpid_tests.broker_0_10 -m qpid.tests 'qpid_tests.broker_0_10.*' 'qpid.tests.messaging.*'",
    );
    command
}

fn node_test(root: &Path) -> Command {
    let mut command = Command::new("node");
    command.args(["--test-reporter=tap", "all.js"]).current_dir(root.join(FOLDER).join("javascript"));
    command
}

fn go_test(root: &Path) -> Command {
    let mut command = Command::new("go");
    command.args(["test", "-v", "-count=1", "./..."]).current_dir(root.join(FOLDER).join("go"));
    command
}

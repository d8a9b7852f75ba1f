//! The table of suites: the tier of each, what it needs, and what runs it.

use super::plan::Tier::{self, Core, Extended, Long};
use super::runners::Runner;
use super::tools::Tool::{self, *};

/// One suite.
pub struct Suite {
    /// Its name on the command line, in logs and in the list of known failures.
    pub name: &'static str,
    /// Its lowest tier. Markers put single tests of a pytest suite into higher tiers.
    pub tier: Tier,
    /// What its tests need, from each tier on.
    pub tools: &'static [(Tier, &'static [Tool])],
    /// What runs it.
    pub runner: Runner,
    /// The broker that is started for it.
    pub broker: Wanted,
    /// When it runs.
    pub stage: Stage,
}

/// The broker that is started for a suite.
pub enum Wanted {
    /// None, because its tests start their own.
    Nothing,
    /// One broker, with this configuration file or with the defaults.
    Single(Option<&'static str>),
    /// Two nodes. Clients use one, and their shared queues live on the other.
    TwoNodes(Option<&'static str>),
}

/// The stages run one after another, so that work which keeps every core busy does not disturb tests with real timers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Suites that use the whole machine, one at a time.
    Alone,
    /// End-to-end suites, which mostly wait.
    EndToEnd,
    /// Suites that keep one core busy and have no real timers.
    Compute,
}

impl Stage {
    /// How many suites of this stage run at the same time.
    pub fn workers(self) -> usize {
        match self {
            Stage::Alone => 1,
            // One more than CI has cores, because some suites spend minutes waiting for timeouts.
            Stage::EndToEnd => 3,
            Stage::Compute => 2,
        }
    }
}

impl Suite {
    /// The tiers in which it may have tests.
    pub fn tiers(&self) -> impl Iterator<Item = Tier> {
        let highest = if self.runner.has_higher_tiers() { Long } else { self.tier };
        [Core, Extended, Long].into_iter().filter(move |tier| (self.tier..=highest).contains(tier))
    }

    /// An end-to-end suite whose tests start their own brokers. Its tier is the first one in `tools`.
    const fn new(name: &'static str, runner: Runner, tools: &'static [(Tier, &'static [Tool])]) -> Suite {
        Suite { name, tier: tools[0].0, tools, runner, broker: Wanted::Nothing, stage: Stage::EndToEnd }
    }

    const fn on(self, broker: Wanted) -> Suite {
        Suite { broker, ..self }
    }

    const fn stage(self, stage: Stage) -> Suite {
        Suite { stage, ..self }
    }

    /// The same tests, across two nodes.
    const fn two_nodes(self, name: &'static str, configuration: Option<&'static str>) -> Suite {
        Suite { name, tier: Long, broker: Wanted::TwoNodes(configuration), ..self }
    }
}

/// `path` is relative to `tests/`.
const fn pytest(name: &'static str, path: &'static str, tools: &'static [(Tier, &'static [Tool])]) -> Suite {
    Suite::new(name, Runner::Pytest(path), tools)
}

const QPID_CONFIGURATION: Option<&str> = Some("tests/protocols/amqp_0_10/broker.yaml");
const WITH_QPID: &[(Tier, &[Tool])] = &[(Extended, &[Python, QpidPython])];
const WITH_JMS: &[(Tier, &[Tool])] = &[(Extended, &[Python, QpidPython, Jms])];

const PYTHON: Suite =
    pytest("python", "protocols/amqp_0_9_1/python", &[(Core, &[Python])]).on(Wanted::Single(None));
const JAVASCRIPT: Suite =
    Suite::new("javascript", Runner::Node, &[(Extended, &[Node])]).on(Wanted::Single(None));
const GO: Suite = Suite::new("go", Runner::Go, &[(Extended, &[Go])]).on(Wanted::Single(None));
const LAPIN: Suite = Suite::new("rust", Runner::Lapin, &[(Core, &[TestBuild])]);
const QPID_PYTHON: Suite = Suite::new("qpid_python", Runner::Qpid, &[(Extended, &[QpidPython])])
    .on(Wanted::Single(QPID_CONFIGURATION));

/// Every suite. tests/README.md says what each is about. The slow ones come first, so that the workers finish together.
pub static ALL: &[Suite] = &[
    Suite::new("rust", Runner::Cargo, &[(Core, &[TestBuild])]).stage(Stage::Alone),
    QPID_PYTHON,
    pytest("differential", "protocols/differential", &[(Long, &[Python, RabbitMq])]),
    pytest("security", "operations/security", &[(Extended, &[Python, QpidPython, Jms, Spring, Node, Go])]),
    pytest(
        "cluster",
        "cluster",
        &[(Core, &[Python]), (Extended, &[QpidPython, Libraries]), (Long, &[NetworkFaults, EarlierRelease])],
    ),
    pytest("durability", "storage/durability", &[(Core, &[Python]), (Extended, &[QpidPython])]),
    pytest(
        "libraries",
        "clients/libraries",
        &[(Extended, &[TestBuild, Python, Libraries, Spring, Node, Go])],
    ),
    pytest("architectures", "clients/architectures", WITH_QPID),
    pytest("jms", "protocols/amqp_0_10/jms", WITH_JMS),
    pytest(
        "management",
        "operations/management",
        &[(Core, &[Python]), (Extended, &[ApiTools]), (Long, &[DebianRabbitMq])],
    ),
    PYTHON,
    pytest("qpid_tools", "clients/qpid_tools", WITH_QPID),
    pytest("reconnect", "protocols/amqp_0_10/reconnect", WITH_JMS),
    pytest("traces", "operations/traces", &[(Extended, &[Python, QpidPython, Node])]),
    pytest("tools", "clients/tools", WITH_QPID),
    pytest("walkthroughs", "clients/walkthroughs", WITH_JMS),
    pytest("crossing", "protocols/crossing", WITH_JMS),
    pytest("system_calls", "storage/system_calls", &[(Extended, &[Python, Strace])]),
    JAVASCRIPT,
    GO,
    QPID_PYTHON.two_nodes("qpid_python_two_nodes", QPID_CONFIGURATION),
    pytest("", "protocols/amqp_0_10/jms/test_jms.py::test_case", WITH_JMS)
        .two_nodes("jms_two_nodes", QPID_CONFIGURATION),
    PYTHON.two_nodes("python_two_nodes", None),
    JAVASCRIPT.two_nodes("javascript_two_nodes", None),
    GO.two_nodes("go_two_nodes", None),
    LAPIN.two_nodes("lapin_two_nodes", None),
    Suite::new(
        "kubernetes_smoke",
        Runner::Kubernetes("kubernetes/test_first_message.py"),
        &[(Extended, &[Python, Images, Kubernetes])],
    )
    .stage(Stage::Alone),
    Suite::new(
        "kubernetes",
        Runner::Kubernetes("kubernetes"),
        &[(Long, &[Python, Images, Kubernetes, Prometheus])],
    )
    .stage(Stage::Alone),
    Suite::new("cluster_simulation", Runner::Simulation { cluster: true }, &[(Extended, &[TestBuild])])
        .stage(Stage::Compute),
    Suite::new("fuzz", Runner::Fuzz, &[(Long, &[Fuzzer])]).stage(Stage::Compute),
    Suite::new("simulation", Runner::Simulation { cluster: false }, &[(Extended, &[TestBuild])])
        .stage(Stage::Compute),
];

/// The suites that can run against any broker.
pub static AGAINST_PEER: &[Suite] = &[LAPIN, PYTHON, JAVASCRIPT, GO];

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::{Path, PathBuf};

    fn test_files(directory: &Path) -> Vec<PathBuf> {
        let paths = directory.read_dir().unwrap().map(|entry| entry.unwrap().path());
        let is_test = |name: &str| name.starts_with("test_") && name.ends_with(".py");
        paths
            .flat_map(|path| if path.is_dir() { test_files(&path) } else { vec![path] })
            .filter(|path| is_test(&path.file_name().unwrap().to_string_lossy()))
            .collect()
    }

    #[test]
    fn every_python_test_file_belongs_to_a_suite() {
        let tests = crate::machine::root().join("tests");
        let files = test_files(&tests);
        assert!(files.len() > 50);
        for file in files {
            let covers = |suite: &Suite| matches!(suite.runner, Runner::Pytest(path) | Runner::Kubernetes(path) if file.starts_with(tests.join(path)));
            assert!(ALL.iter().any(covers), "{} is in no suite of xtask/test/suites.rs", file.display());
        }
    }
}

//! The table of suites: the tier of each, what it needs, and what runs it.

use super::nodes::Layout::{self, FarLeader, NearLeader, TwoNodes};
use super::plan::Tier::{self, Core, Extended, Long};
use super::runners::Runner;
use super::seeds::Scenario;
use super::tools::Tool::{self, *};

/// The suite whose one test takes an hour, so that it cannot be divided into jobs of the usual length.
pub const SOAK: &str = "soak";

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
    /// How it uses the machine, which determines when it runs.
    pub load: Load,
    /// The number of jobs that share the tests of its lowest tier, so that each stays far below the time limit.
    /// `estimates.rs` divides the long tier.
    pub parts: usize,
}

/// The broker that is started for a suite.
pub enum Wanted {
    /// None, because its tests start their own.
    Nothing,
    /// One broker, with this configuration file or with the defaults.
    Single(Option<&'static str>),
    /// A cluster, whose nodes have this configuration file or the defaults.
    Cluster(Layout, Option<&'static str>),
}

/// How a suite uses the machine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Load {
    /// It starts brokers and clients, and often waits for them.
    EndToEnd,
    /// It runs a Kubernetes cluster, of which a machine has only one, or its long tests saturate the CPUs and the disk.
    Machine,
    /// It keeps every core busy and has no real timers.
    Compute,
}

impl Suite {
    /// The tiers in which it may have tests.
    pub fn tiers(&self) -> impl Iterator<Item = Tier> {
        let highest = if self.runner.has_higher_tiers() { Long } else { self.tier };
        [Core, Extended, Long].into_iter().filter(move |tier| (self.tier..=highest).contains(tier))
    }

    /// An end-to-end suite whose tests start their own brokers. Its tier is the first one in `tools`.
    const fn new(name: &'static str, runner: Runner, tools: &'static [(Tier, &'static [Tool])]) -> Suite {
        Suite {
            name,
            tier: tools[0].0,
            tools,
            runner,
            broker: Wanted::Nothing,
            load: Load::EndToEnd,
            parts: 1,
        }
    }

    const fn on(self, broker: Wanted) -> Suite {
        Suite { broker, ..self }
    }

    const fn load(self, load: Load) -> Suite {
        Suite { load, ..self }
    }

    const fn in_parts(self, parts: usize) -> Suite {
        assert!(matches!((self.runner, parts), (Runner::Pytest(_), _) | (Runner::Cargo, 3)));
        Suite { parts, ..self }
    }

    /// The same tests and configuration, in a cluster.
    const fn clustered(self, name: &'static str, layout: Layout) -> Suite {
        let configuration = if let Wanted::Single(file) = self.broker { file } else { None };
        Suite { name, tier: Long, broker: Wanted::Cluster(layout, configuration), ..self }
    }
}

/// The lowest tier in which a suite needs `tool`. Every test of that tier and above may use it.
pub fn tier_of(tool: Tool) -> Tier {
    let needs = ALL.iter().flat_map(|suite| suite.tools).filter(|(_, tools)| tools.contains(&tool));
    needs.map(|(tier, _)| *tier).min().unwrap_or(Long)
}

/// `path` is relative to `tests/`.
const fn pytest(name: &'static str, path: &'static str, tools: &'static [(Tier, &'static [Tool])]) -> Suite {
    Suite::new(name, Runner::Pytest(path), tools)
}

const QPID_CONFIGURATION: Option<&str> = Some("tests/protocols/amqp_0_10/broker.yaml");
const WITH_QPID: &[(Tier, &[Tool])] = &[(Extended, &[Python, QpidPython])];
const WITH_JMS: &[(Tier, &[Tool])] = &[(Extended, &[Python, QpidPython, Jms])];
const SIMULATION: &[(Tier, &[Tool])] = &[(Extended, &[TestBuild]), (Long, &[OptimisedSimulation])];
const LONG_SIMULATION: &[(Tier, &[Tool])] = &[(Long, &[OptimisedSimulation])];

const PYTHON: Suite =
    pytest("python", "protocols/amqp_0_9_1/python", &[(Core, &[Python])]).on(Wanted::Single(None));
const JAVASCRIPT: Suite =
    Suite::new("javascript", Runner::Node, &[(Extended, &[Node])]).on(Wanted::Single(None));
const GO: Suite = Suite::new("go", Runner::Go, &[(Extended, &[Go])]).on(Wanted::Single(None));
const LAPIN: Suite = Suite::new("rust", Runner::Lapin, &[(Core, &[TestBuild])]);
const QPID_PYTHON: Suite = Suite::new("qpid_python", Runner::Qpid, &[(Extended, &[QpidPython])])
    .on(Wanted::Single(QPID_CONFIGURATION));
const JMS_CASES: Suite = pytest("jms", "protocols/amqp_0_10/jms/test_jms.py::test_case", WITH_JMS)
    .on(Wanted::Single(QPID_CONFIGURATION));
const AMQP_1_0_CONFORMANCE: Suite =
    pytest("amqp_1_0", "protocols/amqp_1_0/conformance", &[(Extended, &[Python, Proton, Amqp10Clients])]);

/// Every suite. tests/README.md says what each is about. Jobs with equal budgets start in this order.
pub static ALL: &[Suite] = &[
    Suite::new("rust", Runner::Cargo, &[(Core, &[TestBuild])]).in_parts(3),
    QPID_PYTHON,
    pytest("console", "console", &[(Extended, &[Python, QpidPython, Browser]), (Long, &[Keycloak])])
        .in_parts(3),
    pytest("differential", "protocols/differential", &[(Long, &[TestBuild, Python, Proton, RabbitMq])]),
    pytest(
        "security",
        "operations/security",
        &[(Extended, &[Python, QpidPython, Proton, Jms, Spring, Node, Go])],
    ),
    pytest(
        "cluster",
        "cluster",
        &[
            (Core, &[Python]),
            (Extended, &[QpidPython]),
            (
                Long,
                &[
                    Libraries,
                    Proton,
                    NetworkFaults,
                    Strace,
                    EarlierRelease,
                    PreviousRelease,
                    LatestRelease,
                    Rc1Release,
                    Jms,
                    Spring,
                ],
            ),
        ],
    )
    .in_parts(3),
    pytest(
        "bridges",
        "operations/bridges",
        &[(Core, &[Python]), (Extended, &[QpidPython]), (Long, &[RabbitMq, Proton, Rc1Release])],
    ),
    pytest(
        "amqp_1_0",
        "protocols/amqp_1_0",
        &[(Extended, &[Python, QpidPython, Proton, Amqp10Clients, Jms]), (Long, &[Quarkus])],
    ),
    pytest("shop", "shop", &[(Extended, &[Python, QpidPython, Proton]), (Long, &[RabbitMq, Rc1Release])]),
    pytest("durability", "storage/durability", &[(Core, &[Python]), (Extended, &[QpidPython, Strace])]),
    pytest(
        "libraries",
        "clients/libraries",
        &[(Extended, &[TestBuild, Python, Spring, Node, Go]), (Long, &[Libraries])],
    ),
    pytest(
        "drop_in",
        "operations/drop_in",
        &[(Core, &[Python]), (Extended, &[Images, Runc, OpenLdap]), (Long, &[RabbitMq, Testcontainers])],
    ),
    pytest(
        "backends",
        "operations/backends",
        &[(Core, &[Python]), (Extended, &[OpenLdap]), (Long, &[RabbitMq])],
    ),
    pytest(
        "mqtt",
        "protocols/mqtt",
        &[
            (Core, &[Python]),
            (Extended, &[Proton, MqttClients]),
            (Long, &[Go, Mosquitto, LatestRelease, Rc1Release]),
        ],
    ),
    pytest(
        "stomp",
        "protocols/stomp",
        &[
            (Core, &[Python]),
            (Extended, &[Amqp10Clients, Browser, MqttClients, StompClients]),
            (Long, &[RabbitMq]),
        ],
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
    pytest("object_storage", "storage/object_storage", &[(Long, &[Python, Seaweed])]),
    // Its clients wait for each confirm, so other jobs would change the traffic between the thirds that it compares.
    pytest(SOAK, "soak", &[(Long, &[Python, QpidPython, Proton])]).load(Load::Machine),
    pytest("monitoring", "monitoring", &[(Long, &[Python, Prometheus, Strace])]),
    pytest("release", "release/artifacts", &[(Long, &[Python, Distribution, ReleaseTools, DebianRoot])]),
    pytest("ec2", "release/ec2", &[(Long, &[Python, ReleaseTools])]),
    JAVASCRIPT,
    GO,
    QPID_PYTHON.clustered("qpid_python_two_nodes", TwoNodes),
    QPID_PYTHON.clustered("qpid_python_near_leader", NearLeader),
    QPID_PYTHON.clustered("qpid_python_far_leader", FarLeader),
    AMQP_1_0_CONFORMANCE.clustered("amqp_1_0_near_leader", NearLeader),
    AMQP_1_0_CONFORMANCE.clustered("amqp_1_0_far_leader", FarLeader),
    JMS_CASES.clustered("jms_two_nodes", TwoNodes),
    JMS_CASES.clustered("jms_near_leader", NearLeader),
    JMS_CASES.clustered("jms_far_leader", FarLeader),
    PYTHON.clustered("python_two_nodes", TwoNodes),
    PYTHON.clustered("python_near_leader", NearLeader),
    // Replicated queues are the default in a cluster, so CI runs one conformance suite on them.
    Suite { tier: Extended, ..PYTHON.clustered("python_far_leader", FarLeader) },
    JAVASCRIPT.clustered("javascript_two_nodes", TwoNodes),
    JAVASCRIPT.clustered("javascript_near_leader", NearLeader),
    JAVASCRIPT.clustered("javascript_far_leader", FarLeader),
    GO.clustered("go_two_nodes", TwoNodes),
    GO.clustered("go_near_leader", NearLeader),
    GO.clustered("go_far_leader", FarLeader),
    LAPIN.clustered("lapin_two_nodes", TwoNodes),
    LAPIN.clustered("lapin_near_leader", NearLeader),
    LAPIN.clustered("lapin_far_leader", FarLeader),
    pytest("capacity", "capacity", &[(Extended, &[Python]), (Long, &[Guest])]).load(Load::Machine),
    pytest("kubernetes_cgroups", "kubernetes/test_cgroups.py", &[(Extended, &[Python])]),
    Suite::new(
        "kubernetes_smoke",
        Runner::Kubernetes("kubernetes/test_first_message.py"),
        &[(Extended, &[Python, Images, Kubernetes])],
    )
    .load(Load::Machine),
    Suite::new(
        "kubernetes",
        Runner::Kubernetes("kubernetes"),
        &[(
            Long,
            &[
                Python,
                Images,
                Kubernetes,
                Browser,
                GitOps,
                Xfs,
                Prometheus,
                Seaweed,
                Proton,
                QpidPython,
                EarlierRelease,
                EarlierOperator,
                PreviousOperator,
                Rc1Release,
                Rc1Operator,
            ],
        )],
    )
    .load(Load::Machine),
    Suite::new(
        "release_charts",
        Runner::Kubernetes("release/charts"),
        &[(Long, &[Python, Distribution, Kubernetes, Rc1Release, Rc1Operator])],
    )
    .load(Load::Machine),
    Suite::new("cluster_simulation", Runner::Simulation(Scenario::Cluster), SIMULATION).load(Load::Compute),
    Suite::new("damage_simulation", Runner::Simulation(Scenario::Damage), LONG_SIMULATION)
        .load(Load::Compute),
    Suite::new("generator", Runner::Generator, &[(Extended, &[TestBuild])]).load(Load::Compute),
    Suite::new("fuzz", Runner::Fuzz, &[(Long, &[Fuzzer])]).load(Load::Compute),
    Suite::new("simulation", Runner::Simulation(Scenario::Broker), SIMULATION).load(Load::Compute),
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

    fn contains(suite: &Suite, file: &Path) -> bool {
        let tests = crate::machine::root().join("tests");
        matches!(suite.runner, Runner::Pytest(path) | Runner::Kubernetes(path) if file.starts_with(tests.join(path)))
    }

    #[test]
    fn every_python_test_file_belongs_to_a_suite() {
        let files = test_files(&crate::machine::root().join("tests"));
        assert!(files.len() > 50);
        for file in files {
            let is_covered = ALL.iter().any(|suite| contains(suite, &file));
            assert!(is_covered, "{} is in no suite of xtask/test/suites.rs", file.display());
        }
    }

    /// A missing tool goes unnoticed on a machine where another suite has installed it.
    #[test]
    fn every_suite_lists_the_tools_that_its_test_files_ask_for() {
        let root = crate::machine::root();
        let variables = super::super::tools::variables(&root);
        for file in test_files(&root.join("tests")) {
            let text = std::fs::read_to_string(&file).unwrap();
            let used =
                variables.iter().filter(|(_, name, _)| text.contains(&format!("provided(\"{name}\")")));
            for (tool, name, _) in used {
                for suite in ALL.iter().filter(|suite| contains(suite, &file)) {
                    let is_listed = suite.tools.iter().any(|(_, tools)| tools.contains(tool));
                    assert!(is_listed, "{} uses {name}, so {} needs {tool:?}", file.display(), suite.name);
                }
            }
        }
    }
}

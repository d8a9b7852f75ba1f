//! The prerequisites of the suites: builds of the project, client libraries and other programs. Each is
//! prepared once per run.

mod versions;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use super::runners::AMQP_0_9_1;
use crate::image::{BROKER, OPERATOR};
use crate::machine::{self, GO, MachineError, Need, io, need, says, step, works};
use crate::{cluster, dist, fuzz, sim};
use versions::{
    AXE, DEBIAN, EARLIER_RELEASE, HELM_4, JMS_CLIENTS, KEYCLOAK, LATEST_RELEASE, MOSQUITTO, OIDC_PROVIDER,
    PREVIOUS_RELEASE, QPID_JMS, RABBITMQ, RABBITMQADMIN, RC_1_RELEASE, SEAWEEDFS, SPRING, TESTCONTAINERS,
};

const PYTHON: Need = Need {
    name: "Python 3.15 or newer with venv",
    packages: &[],
    is_there: || {
        works("python3", &["-c", "import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 15))"])
    },
};
/// pip compiles Proton, and leaves out TLS without an error if it does not find OpenSSL.
const PROTON_BUILD: Need = Need {
    name: "a C compiler, pkg-config, and the headers of Python and OpenSSL",
    packages: &["gcc", "pkg-config", "libssl-dev"],
    is_there: || {
        works("cc", &["--version"])
            && works("pkg-config", &["--exists", "openssl"])
            && works(
                "python3",
                &["-c", "import sysconfig; open(sysconfig.get_path('include') + '/Python.h')"],
            )
    },
};
const STRACE: Need = Need {
    name: "strace that may trace its children",
    packages: &["strace"],
    is_there: || works("strace", &["-D", "-f", "-e", "trace=fdatasync", "true"]),
};
const XFS: Need = Need { name: "mkfs.xfs", packages: &["xfsprogs"], is_there: || works("mkfs.xfs", &["-V"]) };
const FAULTS: Need = Need {
    name: "ip, nft, vde_switch, wirefilter and faketime",
    packages: &["iproute2", "nftables", "vde-switch", "vde-wirefilter", "faketime"],
    is_there: || works("which", &["ip", "nft", "vde_switch", "wirefilter", "faketime"]),
};
const PYTHON_2: Need = Need {
    name: "Python 2.7 with pip, as python2.7, or by pyenv",
    packages: &["python2.7"],
    is_there: || works(python_2(), &["-m", "pip", "--version"]),
};
const JAVA: Need = Need {
    name: "Java 25 or newer with Maven 3.10",
    packages: &[],
    // `--source` is what runs a program from its source.
    is_there: || {
        works("java", &["--source", "25", "--version"])
            && works("javac", &["--version"])
            && works("mvn", &["--version"])
    },
};
const NODE: Need = Need {
    name: "Node.js 26 or newer with npm",
    packages: &[],
    is_there: || {
        works("node", &["-e", "process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)"])
            && works("npm", &["-v"])
    },
};
/// The headless shell has the same rendering engine as the full browser, and needs half of its CPU time.
const CHROMIUM: Need = Need {
    name: "Chromium, as chromium-headless-shell",
    packages: &["chromium-headless-shell", "fonts-dejavu-core"],
    is_there: || works("chromium-headless-shell", &["--version"]),
};
const PHP: Need = Need {
    name: "PHP with php-amqplib",
    packages: &["php-cli", "php-amqplib"],
    is_there: || works("php", &["-r", "require 'PhpAmqpLib/autoload.php';"]),
};

const ROOT: Need = Need {
    name: "root access, for the namespaces of a cluster or a container,",
    packages: &[],
    is_there: machine::is_root,
};
const CONTAINERS: Need = Need {
    name: "mmdebstrap and runc",
    packages: &["mmdebstrap", "runc"],
    is_there: || works("which", &["mmdebstrap", "runc"]),
};
const RUNC: Need = Need {
    name: "runc, nsenter and ip",
    packages: &["runc", "util-linux", "iproute2"],
    is_there: || works("which", &["runc", "nsenter", "ip"]),
};
const PODMAN: Need = Need {
    name: "Podman with its network plugins",
    packages: &["podman", "containernetworking-plugins", "iptables"],
    is_there: || works("which", &["podman", "iptables"]),
};
const QEMU: Need = Need {
    name: "QEMU for x86-64, mkfs.ext4 and setpriv",
    packages: &["qemu-system-x86", "e2fsprogs", "util-linux"],
    is_there: || works("which", &["qemu-system-x86_64", "mkfs.ext4", "setpriv"]),
};
const MICROMAMBA: Need = Need {
    name: "micromamba, to install programs from conda-forge,",
    packages: &[],
    is_there: || works("micromamba", &["--version"]),
};

/// The directory of the AMQP 1.0 tests.
const AMQP_1_0: &str = "tests/protocols/amqp_1_0";

/// Something that is built or installed for tests. Tools are prepared in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    /// The Rust tests, with the broker, the simulation and the examples in the same profile.
    TestBuild,
    /// The images of broker and operator, with binaries that share their libraries with [`Tool::TestBuild`].
    Images,
    /// The broker in the `release` profile, linked statically.
    ReleaseBroker,
    /// The images with optimised binaries. They replace those of [`Tool::Images`].
    ReleaseImages,
    /// The simulation in its own profile.
    OptimisedSimulation,
    /// The files that `cargo xtask dist` writes, and Helm 4.
    Distribution,
    /// The broker of [`EARLIER_RELEASE`].
    EarlierRelease,
    /// The broker of [`PREVIOUS_RELEASE`].
    PreviousRelease,
    /// The broker of [`LATEST_RELEASE`].
    LatestRelease,
    /// The broker of [`RC_1_RELEASE`].
    Rc1Release,
    /// The operator and the charts of [`PREVIOUS_RELEASE`].
    PreviousOperator,
    /// The operator and the charts of [`EARLIER_RELEASE`].
    EarlierOperator,
    /// The operator and the charts of [`RC_1_RELEASE`].
    Rc1Operator,
    /// The fuzz targets with coverage instrumentation.
    Fuzzer,
    /// Debian's RabbitMQ, which has the first `rabbitmqadmin`, and the second one from crates.io.
    DebianRabbitMq,
    /// pytest and pika.
    Python,
    /// strace.
    Strace,
    /// The programs that cut links and slow them down.
    NetworkFaults,
    /// Python 2.7 with Apache Qpid's client, tools and suites.
    QpidPython,
    /// Java with Apache Qpid's JMS clients.
    Jms,
    /// Java with Spring AMQP and RabbitMQ's client.
    Spring,
    /// Node.js with amqplib.
    Node,
    /// Chromium, Playwright and axe-core.
    Browser,
    /// Go with amqp091-go.
    Go,
    /// The Python clients for AMQP 1.0: Qpid Proton and RabbitMQ's.
    Proton,
    /// The other clients for AMQP 1.0: Qpid JMS with Spring, RabbitMQ's Java client, rhea and go-amqp.
    Amqp10Clients,
    /// A Quarkus application that uses AMQP 1.0.
    Quarkus,
    /// aio-pika, Celery, nameko, oslo.messaging, php-amqplib, Watermill and rabbit-hole.
    Libraries,
    /// Flower and schemathesis.
    ApiTools,
    /// The programs of a Kubernetes cluster, and the image of a client.
    Kubernetes,
    /// Helm 4, the kstatus library and a Lua interpreter.
    GitOps,
    /// The programs that format and grow the cluster's loop volumes.
    Xfs,
    /// Debian's Prometheus, with `promtool`.
    Prometheus,
    /// RabbitMQ from conda-forge.
    RabbitMq,
    /// An S3-compatible server from conda-forge.
    Seaweed,
    /// cfn-lint, moto, the AWS CLI and a validator for CycloneDX.
    ReleaseTools,
    /// A minimal Debian system with systemd, and runc to boot it.
    DebianRoot,
    /// Debian's kernel, and QEMU to boot it.
    Guest,
    /// An OpenID provider.
    Keycloak,
    /// An LDAP server.
    OpenLdap,
    /// A container runtime.
    Runc,
    /// stomp.py, stompjs and Spring's broker relay.
    StompClients,
    /// The MQTT clients for Python, JavaScript and Java.
    MqttClients,
    /// Mosquitto and its command-line clients from conda-forge.
    Mosquitto,
    /// Podman, and the RabbitMQ modules of Testcontainers for Java, Go, Python and Node.
    Testcontainers,
}

impl Tool {
    /// Whether preparing it runs Cargo, which keeps every core busy, or needs Cargo's output.
    pub fn uses_cargo(self) -> bool {
        self < Tool::Python
    }

    /// Builds or installs it, as one of `all`. That takes a moment if an earlier run has done so.
    ///
    /// # Errors
    /// A system package is missing, or a step failed.
    pub fn prepare(self, all: &BTreeSet<Tool>, root: &Path, logs: &Path) -> Result<(), MachineError> {
        let installer = Installer { root, logs, name: format!("{self:?}") };
        let clients = root.join(AMQP_0_9_1);
        match self {
            Tool::TestBuild => installer.run(&mut test_build(root, all.contains(&Tool::Images))),
            Tool::Images => installer.images("dev"),
            Tool::ReleaseBroker => installer.run(&mut BROKER.cargo(root, "release")),
            Tool::ReleaseImages => {
                [&BROKER, &OPERATOR]
                    .iter()
                    .try_for_each(|it| installer.run(&mut it.cargo(root, "release")))?;
                installer.images("release")
            }
            Tool::OptimisedSimulation => installer.run(&mut sim::cargo(root, "build", sim::SCENARIOS)),
            Tool::Distribution => installer.distribution(),
            Tool::Kubernetes => installer.kubernetes(),
            Tool::GitOps => installer.conda("gitops", HELM_4),
            Tool::EarlierRelease => installer.script("earlier-release", EARLIER_RELEASE),
            Tool::PreviousRelease => installer.script("earlier-release", PREVIOUS_RELEASE),
            Tool::LatestRelease => installer.script("earlier-release", LATEST_RELEASE),
            Tool::Rc1Release => installer.script("earlier-release", RC_1_RELEASE),
            Tool::PreviousOperator => installer.script("earlier-operator", PREVIOUS_RELEASE),
            Tool::EarlierOperator => installer.script("earlier-operator", EARLIER_RELEASE),
            Tool::Rc1Operator => installer.script("earlier-operator", RC_1_RELEASE),
            Tool::Fuzzer => installer.run(&mut fuzz::build(root)),
            Tool::DebianRabbitMq => {
                machine::with_apt(|| installer.script("debian-rabbitmq", ""))?;
                installer.script("rabbitmqadmin", RABBITMQADMIN)
            }
            Tool::Python => installer.virtualenv("python", "tests/requirements.txt"),
            Tool::Strace => need(&STRACE, logs),
            Tool::Xfs => need(&XFS, logs),
            Tool::NetworkFaults => need(&FAULTS, logs),
            Tool::QpidPython => installer.qpid_python(),
            Tool::Jms => JMS_CLIENTS.iter().try_for_each(|version| {
                installer.archives("jms", version, "tests/protocols/amqp_0_10/jms/pom.xml")
            }),
            Tool::Spring => installer.archives("spring", SPRING, "tests/clients/libraries/spring/pom.xml"),
            Tool::Node => installer.node_modules(&clients.join("javascript")),
            Tool::Go => installer.go_module(&clients.join("go")),
            Tool::Proton => installer.proton(),
            Tool::Amqp10Clients => installer.amqp_1_0_clients(),
            Tool::Quarkus => installer.quarkus(),
            Tool::Browser => installer.browser(),
            Tool::Libraries => installer.libraries(),
            // They have an environment of their own, because they install plugins for pytest.
            Tool::ApiTools => {
                installer.virtualenv("api-tools", "tests/operations/management/api_tools/requirements.txt")
            }
            Tool::OpenLdap => machine::with_apt(|| installer.script("openldap", "")),
            Tool::Keycloak => need(&JAVA, logs).and_then(|()| installer.script("keycloak", KEYCLOAK)),
            Tool::Runc => need(&RUNC, logs),
            Tool::StompClients => installer.clients("stomp-clients"),
            Tool::MqttClients => installer.clients("mqtt-clients").and_then(|()| {
                installer.archives("mqtt-java", "1", "tests/protocols/mqtt/clients/java/pom.xml")
            }),
            Tool::Mosquitto => installer.conda("mosquitto", MOSQUITTO),
            Tool::Testcontainers => installer.testcontainers(),
            Tool::Prometheus => machine::with_apt(|| installer.script("prometheus", "")),
            Tool::RabbitMq => RABBITMQ.iter().try_for_each(|version| installer.conda("rabbitmq", version)),
            Tool::Seaweed => installer.conda("seaweedfs", SEAWEEDFS),
            Tool::ReleaseTools => installer.virtualenv("release-tools", "tests/release/requirements.txt"),
            Tool::DebianRoot => installer.debian_root(),
            Tool::Guest => installer.guest(),
        }
    }
}

/// Always for the whole workspace with its tests: fewer packages would select other features, and be compiled again.
fn test_build(root: &Path, with_operator: bool) -> Command {
    let mut cargo = machine::cargo(root);
    cargo.args(["build", "--workspace", "--locked", "--timings", "--lib", "--tests", "--examples"]);
    // `--bins` would replace the running xtask.
    cargo.args(["--bin", BROKER.name, "--bin", sim::SCENARIOS, "--bin", sim::GENERATOR]);
    if with_operator {
        cargo.args(["--bin", OPERATOR.name]);
    }
    cargo
}

/// The directory in which a tool is installed.
fn directory(root: &Path, name: &str) -> PathBuf {
    root.join("target/test-tools").join(name)
}

/// The Python that has pytest.
pub fn python(root: &Path) -> PathBuf {
    directory(root, "python/bin/python")
}

/// The directory that contains Helm 4.
fn helm_directory(root: &Path) -> PathBuf {
    directory(root, "helm").join(HELM_4).join("environment/bin")
}

/// The environment variables by which tests find the tools, each with the tool that it leads to.
pub fn variables(root: &Path) -> Vec<(Tool, &'static str, PathBuf)> {
    use Tool::*;
    let at = |name: &str| directory(root, name);
    vec![
        (Amqp10Clients, "AMQP_1_0_JAVA", at("amqp-1-0-java").join(QPID_JMS)),
        (ApiTools, "API_TOOLS", at("api-tools/bin/python")),
        (Browser, "AXE", at("axe").join(AXE).join("node_modules/axe-core/axe.min.js")),
        (DebianRabbitMq, "DEBIAN_RABBITMQ", at("debian-rabbitmq")),
        (DebianRoot, "DEBIAN_ROOT", at("debian-root").join(DEBIAN).join("root.tar")),
        (EarlierRelease, "EARLIER_FAIRLEAD", at("earlier-release").join(EARLIER_RELEASE).join("fairlead")),
        (EarlierOperator, "EARLIER_OPERATOR", at("earlier-operator").join(EARLIER_RELEASE)),
        (TestBuild, "EXAMPLES", BROKER.path(root, "dev").with_file_name("examples")),
        (Distribution, "FAIRLEAD_DIST", dist::directory(root)),
        (Images, "FAIRLEAD_IMAGES", root.join("target/image")),
        (TestBuild, "GENERATOR", BROKER.path(root, "dev").with_file_name(sim::GENERATOR)),
        (GitOps, "GITOPS", at("gitops").join(HELM_4)),
        (Guest, "GUEST_KERNEL", at("guest")),
        (Distribution, "HELM_4", helm_directory(root).join("helm")),
        (LatestRelease, "LATEST_FAIRLEAD", at("earlier-release").join(LATEST_RELEASE).join("fairlead")),
        (Libraries, "LIBRARIES", at("libraries")),
        (Mosquitto, "MOSQUITTO", at("mosquitto").join(MOSQUITTO)),
        (MqttClients, "MQTT_CLIENTS", at("mqtt-clients")),
        (MqttClients, "MQTT_JAVA", at("mqtt-java/1")),
        (
            Browser,
            "OIDC_PROVIDER",
            at("oidc-provider").join(OIDC_PROVIDER).join("node_modules/oidc-provider"),
        ),
        (Keycloak, "KEYCLOAK", at("keycloak").join(KEYCLOAK).join(format!("keycloak-{KEYCLOAK}"))),
        (OpenLdap, "OPENLDAP", at("openldap")),
        (Browser, "PLAYWRIGHT", at("playwright")),
        (PreviousOperator, "PREVIOUS_OPERATOR", at("earlier-operator").join(PREVIOUS_RELEASE)),
        (PreviousRelease, "PREVIOUS_FAIRLEAD", at("earlier-release").join(PREVIOUS_RELEASE).join("fairlead")),
        (Prometheus, "PROMETHEUS", at("prometheus/usr/bin/prometheus")),
        (Prometheus, "PROMTOOL", at("prometheus/usr/bin/promtool")),
        (Proton, "PROTON", at("proton")),
        (QpidPython, "PYTHON_2", python_2().into()),
        (Jms, "QPID_JMS", at("jms").join(JMS_CLIENTS[0])),
        (QpidPython, "QPID_PYTHON", at("qpid-python")),
        (Quarkus, "QUARKUS", at("quarkus/quarkus-app/quarkus-run.jar")),
        (Libraries, "RABBIT_HOLE", at("rabbit_hole")),
        (RabbitMq, "RABBITMQ", at("rabbitmq")),
        (DebianRabbitMq, "RABBITMQADMIN", at("rabbitmqadmin").join(RABBITMQADMIN).join("bin/rabbitmqadmin")),
        (Rc1Release, "RC_1_FAIRLEAD", at("earlier-release").join(RC_1_RELEASE).join("fairlead")),
        (Rc1Operator, "RC_1_OPERATOR", at("earlier-operator").join(RC_1_RELEASE)),
        (ReleaseTools, "RELEASE_TOOLS", at("release-tools/bin")),
        (Seaweed, "SEAWEED", at("seaweedfs").join(SEAWEEDFS).join("environment/bin/weed")),
        (Spring, "SPRING", at("spring").join(SPRING)),
        (StompClients, "STOMP_CLIENTS", at("stomp-clients")),
        (Testcontainers, "TESTCONTAINERS", at("testcontainers")),
        (Testcontainers, "TESTCONTAINERS_JAVA", at("testcontainers-java").join(TESTCONTAINERS)),
        (Libraries, "WATERMILL", at("watermill")),
        (Images, "XTASK", BROKER.path(root, "dev").with_file_name("xtask")),
    ]
}

/// The program that runs Python 2.7: pyenv's, or the system's.
fn python_2() -> &'static str {
    static PROGRAM: OnceLock<String> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        let versions = says("pyenv", &["versions", "--bare"]).unwrap_or_default();
        let version = versions.lines().map(str::trim).find(|version| version.starts_with("2.7"));
        let root = says("pyenv", &["root"]).unwrap_or_default();
        version.map_or("python2.7".to_owned(), |version| {
            format!("{}/versions/{version}/bin/python2.7", root.trim())
        })
    })
}

/// The steps that prepare one tool.
struct Installer<'a> {
    root: &'a Path,
    logs: &'a Path,
    /// The name of the tool's log.
    name: String,
}

impl Installer<'_> {
    fn run(&self, command: &mut Command) -> Result<(), MachineError> {
        step(self.logs, &self.name, command)
    }

    /// Calls `install` with an empty directory, unless a complete installation from the same `recipe` file is there.
    fn once(
        &self,
        name: &str,
        recipe: &str,
        install: impl FnOnce(&Path, &Path) -> Result<(), MachineError>,
    ) -> Result<(), MachineError> {
        let (directory, recipe) = (directory(self.root, name), self.root.join(recipe));
        let (stamp, wanted) =
            (directory.join(".installed"), fs::read(&recipe).map_err(|source| io(&recipe, source))?);
        if fs::read(&stamp).is_ok_and(|found| found == wanted) {
            return Ok(());
        }
        // An interrupted installation may have left files.
        let _removed = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).map_err(|source| io(&directory, source))?;
        install(&directory, &recipe)?;
        fs::write(&stamp, wanted).map_err(|source| io(&stamp, source))
    }

    /// Runs `tests/support/install/NAME.sh VERSION` in the tool's directory.
    fn script(&self, name: &str, version: &str) -> Result<(), MachineError> {
        self.once(
            &format!("{name}/{version}"),
            &format!("tests/support/install/{name}.sh"),
            |directory, script| self.run(Command::new(script).arg(version).current_dir(directory)),
        )
    }

    /// Runs a script that installs client libraries for Python, JavaScript and Java.
    fn clients(&self, name: &str) -> Result<(), MachineError> {
        [&PYTHON, &NODE, &JAVA].into_iter().try_for_each(|tool| need(tool, self.logs))?;
        self.script(name, "")
    }

    /// Runs a script that installs from conda-forge.
    fn conda(&self, name: &str, version: &str) -> Result<(), MachineError> {
        need(&MICROMAMBA, self.logs)?;
        self.script(name, version)
    }

    fn virtualenv(&self, name: &str, requirements: &str) -> Result<(), MachineError> {
        need(&PYTHON, self.logs)?;
        self.once(name, requirements, |directory, requirements| {
            self.run(Command::new("python3").args(["-m", "venv"]).arg(directory))?;
            // Tests import little of the other environment, so compiling all of it would not pay.
            self.run(
                pip(&directory.join("bin/python"))
                    .arg(requirements)
                    .args((name != "python").then_some("--no-compile")),
            )
        })
    }

    /// Installs Python packages into a directory for `PYTHONPATH`.
    fn packages(&self, python: &Path, name: &str, requirements: &str) -> Result<(), MachineError> {
        self.once(name, requirements, |directory, requirements| {
            self.run(pip(python).arg(requirements).arg("--target").arg(directory))
        })
    }

    /// Copies the dependencies of a Maven project, with this version of its client library.
    fn archives(&self, name: &str, version: &str, project: &str) -> Result<(), MachineError> {
        need(&JAVA, self.logs)?;
        self.once(&format!("{name}/{version}"), project, |directory, project| {
            let mut maven = Command::new("mvn");
            maven.args(["--quiet", "--batch-mode", "--file"]).arg(project).arg(format!("-Dclient={version}"));
            self.run(
                maven
                    .arg("dependency:copy-dependencies")
                    .arg(format!("-DoutputDirectory={}", directory.display())),
            )
        })
    }

    fn node_modules(&self, project: &Path) -> Result<(), MachineError> {
        need(&NODE, self.logs)?;
        self.run(Command::new("npm").args(["ci", "--no-audit", "--no-fund"]).current_dir(project))
    }

    /// Fills Go's build cache, so that no compiler runs beside the tests.
    fn go_module(&self, module: &Path) -> Result<(), MachineError> {
        need(&GO, self.logs)?;
        self.run(Command::new("go").args(["test", "-run=^$", "./..."]).current_dir(module))
    }

    fn proton(&self) -> Result<(), MachineError> {
        need(&PROTON_BUILD, self.logs)?;
        self.packages(&python(self.root), "proton", &format!("{AMQP_1_0}/requirements.txt"))
    }

    fn amqp_1_0_clients(&self) -> Result<(), MachineError> {
        self.archives("amqp-1-0-java", QPID_JMS, &format!("{AMQP_1_0}/java/pom.xml"))?;
        self.node_modules(&self.root.join(AMQP_1_0).join("javascript"))?;
        self.go_module(&self.root.join(AMQP_1_0).join("go"))
    }

    fn quarkus(&self) -> Result<(), MachineError> {
        need(&JAVA, self.logs)?;
        self.run(
            Command::new("mvn")
                .args(["--quiet", "--batch-mode", "-Dquarkus.analytics.disabled=true", "package"])
                .arg(format!("-Doutput={}", directory(self.root, "quarkus").display()))
                .current_dir(self.root.join(AMQP_1_0).join("quarkus")),
        )
    }

    fn browser(&self) -> Result<(), MachineError> {
        need(&CHROMIUM, self.logs)?;
        need(&NODE, self.logs)?;
        // Playwright is large, so it stays out of the environment that the core tier installs.
        self.packages(&python(self.root), "playwright", "tests/console/requirements.txt")?;
        self.script("oidc-provider", OIDC_PROVIDER)?;
        self.script("axe", AXE)
    }

    fn libraries(&self) -> Result<(), MachineError> {
        need(&PHP, self.logs)?;
        need(&GO, self.logs)?;
        // They stay out of the environment of pytest, because some of them install plugins for it.
        self.packages(&python(self.root), "libraries", "tests/clients/libraries/requirements.txt")?;
        ["watermill", "rabbit_hole"].into_iter().try_for_each(|name| {
            let mut go = Command::new("go");
            go.args(["build", "-o"]).arg(directory(self.root, name)).arg(".");
            self.run(go.current_dir(self.root.join("tests/clients/libraries").join(name)))
        })
    }

    fn testcontainers(&self) -> Result<(), MachineError> {
        [&PODMAN, &GO].into_iter().try_for_each(|tool| need(tool, self.logs))?;
        self.clients("testcontainers")?;
        self.archives("testcontainers-java", TESTCONTAINERS, "tests/operations/drop_in/modules/pom.xml")
    }

    fn images(&self, profile: &str) -> Result<(), MachineError> {
        need(&ROOT, self.logs)?;
        [&BROKER, &OPERATOR]
            .iter()
            .try_for_each(|it| it.image(self.root, self.logs, profile, None).map(drop))?;
        crate::image::drop_in_image(self.root, self.logs, None).map(drop)
    }

    fn qpid_python(&self) -> Result<(), MachineError> {
        need(&PYTHON_2, self.logs)?;
        self.packages(python_2().as_ref(), "qpid-python", "tests/protocols/amqp_0_10/requirements.txt")
    }

    fn distribution(&self) -> Result<(), MachineError> {
        self.conda("helm", HELM_4)?;
        let mut path = helm_directory(self.root).into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let xtask = std::env::current_exe().map_err(|source| io(self.root, source))?;
        self.run(Command::new(xtask).arg("dist").env("PATH", path))
    }

    fn debian_root(&self) -> Result<(), MachineError> {
        need(&ROOT, self.logs)?;
        need(&CONTAINERS, self.logs)?;
        self.script("debian-root", DEBIAN)
    }

    fn guest(&self) -> Result<(), MachineError> {
        need(&QEMU, self.logs)?;
        self.once("guest", "tests/capacity/guest/install.sh", |directory, script| {
            machine::with_apt(|| self.run(Command::new(script).current_dir(directory)))
        })
    }

    fn kubernetes(&self) -> Result<(), MachineError> {
        let (root, logs) = (self.root, self.logs);
        need(&ROOT, logs)?;
        cluster::prepare(logs)?;
        let client = root.join("target/image/test-client");
        let mut go = Command::new("go");
        go.args(["build", "-ldflags=-s -w", "-o"])
            .arg(client.join("client"))
            .arg(".")
            .env("CGO_ENABLED", "0");
        self.run(go.current_dir(root.join("tests/kubernetes/client")))?;
        let mut image = Command::new(root.join("docker/image.sh"));
        image
            .arg(root.join("tests/kubernetes/client/Dockerfile"))
            .arg(&client)
            .arg("localhost/test-client:dev");
        self.run(image.arg(client.with_extension("tar")))?;
        self.run(&mut cluster::script(root, "build.sh"))
    }
}

/// `pip install -r`, to be completed with the file.
fn pip(python: &Path) -> Command {
    let mut pip = Command::new(python);
    pip.args(["-m", "pip", "install", "--quiet", "--requirement"]);
    pip
}

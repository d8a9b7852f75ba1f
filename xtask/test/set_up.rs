//! What the suites need on the machine.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::suites::FOLDER;
use crate::cluster;
use crate::image::{BROKER, OPERATOR};
use crate::machine::{self, GO, MachineError, Need, need, says, step, works};

const PYTHON: Need = Need {
    name: "Python 3.10 or newer with venv",
    packages: &["python3", "python3-venv"],
    is_there: || {
        works("python3", &["-c", "import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 10))"])
    },
};
const STRACE: Need = Need {
    name: "strace that may trace its children",
    packages: &["strace"],
    is_there: || works("strace", &["-D", "-f", "-e", "trace=fdatasync", "true"]),
};
const FAULTS: Need = Need {
    name: "ip, nft, vde_switch and wirefilter",
    packages: &["iproute2", "nftables", "vde-switch", "vde-wirefilter"],
    is_there: || works("which", &["ip", "nft", "vde_switch", "wirefilter"]),
};
const PYTHON_2: Need = Need {
    name: "Python 2.7 with pip, as python2.7, or by pyenv",
    packages: &["python2.7"],
    is_there: || works(&python_2(), &["-m", "pip", "--version"]),
};
const JAVA: Need = Need {
    name: "Java 11 or newer with Maven",
    packages: &["default-jdk-headless", "maven"],
    // `--source` is what runs a program from its source.
    is_there: || {
        works("java", &["--source", "11", "--version"])
            && works("javac", &["--version"])
            && works("mvn", &["--version"])
    },
};
/// What Spring's archives are compiled for.
const JAVA_17: Need = Need {
    name: "Java 17 or newer",
    packages: &["default-jdk-headless"],
    is_there: || works("java", &["--source", "17", "--version"]),
};
const NODE: Need = Need {
    name: "Node.js 18 or newer with npm",
    packages: &["nodejs", "npm"],
    is_there: || {
        works("node", &["-e", "process.exit(parseInt(process.versions.node) < 18 ? 1 : 0)"])
            && works("npm", &["-v"])
    },
};
const PHP: Need = Need {
    name: "PHP with php-amqplib",
    packages: &["php-cli", "php-amqplib"],
    is_there: || works("php", &["-r", "require 'PhpAmqpLib/autoload.php';"]),
};

/// For the suites that need nothing but Rust.
pub fn nothing(_: &Path, _: &Path) -> Result<(), MachineError> {
    Ok(())
}

/// The folder of the Python environment.
pub fn python_environment(root: &Path) -> PathBuf {
    root.join("target/test-python")
}

/// A Python environment with the pinned packages.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn python(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&PYTHON, logs)?;
    let folder = python_environment(root);
    step(logs, "python-venv", Command::new("python3").args(["-m", "venv"]).arg(&folder))?;
    let requirements = root.join(FOLDER).join("python/requirements.txt");
    let mut pip = Command::new(folder.join("bin/python"));
    step(logs, "python-packages", pip.args(["-m", "pip", "install", "--quiet", "-r"]).arg(requirements))
}

/// The same, and what looks at system calls.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn python_and_strace(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&STRACE, logs)?;
    python(root, logs)
}

/// The same, and Apache Qpid's Python client.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn python_and_qpid(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python(root, logs)?;
    qpid_python(root, logs)
}

/// The same, and what shifts clocks, cuts links and slows them.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn cluster_of_brokers(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&FAULTS, logs)?;
    python_and_qpid(root, logs)
}

/// Where the packages of Apache Qpid's Python client are put.
pub fn qpid_python_packages(root: &Path) -> PathBuf {
    root.join("target/test-qpid-python")
}

/// The program that runs Python 2.7: the system's, or pyenv's.
pub fn python_2() -> String {
    let works_as =
        |program: &str| works(program, &["-c", "import sys; sys.exit(sys.version_info[:2] != (2, 7))"]);
    if works_as("python2.7") {
        return "python2.7".to_owned();
    }
    let versions = says("pyenv", &["versions", "--bare"]).unwrap_or_default();
    let version = versions.lines().map(str::trim).find(|version| version.starts_with("2.7"));
    let root = says("pyenv", &["root"]).unwrap_or_default();
    version
        .map_or("python2.7".to_owned(), |version| format!("{}/versions/{version}/bin/python2.7", root.trim()))
}

/// Apache Qpid's Python client, with its suites.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn qpid_python(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&PYTHON_2, logs)?;
    let packages = qpid_python_packages(root);
    if packages.join("bin/qpid-python-test").exists() {
        return Ok(());
    }
    let mut pip = Command::new(python_2());
    pip.args(["-m", "pip", "install", "--quiet", "--target"]).arg(packages);
    step(logs, "qpid-python", pip.arg("-r").arg(root.join("tests/conformance/amqp_0_10/requirements.txt")))
}

/// Where the libraries that applications are built on are put.
pub fn libraries_packages(root: &Path) -> PathBuf {
    root.join("target/test-libraries")
}

/// The version of Spring AMQP.
const SPRING: &str = "4.2.0";

/// Where its archives are put.
pub fn spring_archives(root: &Path) -> PathBuf {
    root.join("target/test-spring").join(SPRING)
}

/// These libraries, in each of their languages, and the clients that the programs in the documentation use.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn libraries(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python_libraries(root, logs)?;
    need(&PHP, logs)?;
    rabbitmq_clients(root, logs)?;
    let mut go = Command::new("go");
    go.args(["build", "-o"]).arg(watermill(root)).arg(".");
    step(logs, "watermill", go.current_dir(root.join("tests/libraries/watermill")))
}

/// The clients of AMQP 0-9-1 for Java, which comes with Spring AMQP, for JavaScript and for Go.
fn rabbitmq_clients(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&JAVA, logs)?;
    need(&JAVA_17, logs)?;
    java_archives(root, logs, "tests/libraries/spring/pom.xml", SPRING, &spring_archives(root))?;
    javascript(root, logs)?;
    go(root, logs)
}

/// The clients of both protocols, in Python, Java, JavaScript and Go.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn security(root: &Path, logs: &Path) -> Result<(), MachineError> {
    qpid_clients(root, logs)?;
    rabbitmq_clients(root, logs)
}

/// The clients of both protocols in Python, and the one in JavaScript.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn traces(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python_and_qpid(root, logs)?;
    javascript(root, logs)
}

/// The program that stands on Watermill.
pub fn watermill(root: &Path) -> PathBuf {
    root.join("target/test-watermill")
}

/// Those in Python. They stay out of the suites' environment: some of them change pytest.
fn python_libraries(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python(root, logs)?;
    let packages = libraries_packages(root);
    if packages.join("bin/celery").exists() {
        return Ok(());
    }
    let mut pip = Command::new(python_environment(root).join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--target"]).arg(packages);
    step(logs, "libraries", pip.arg("-r").arg(root.join("tests/libraries/requirements.txt")))
}

/// The Python that has Flower and schemathesis. They have an environment of their own, because they change pytest.
pub fn api_tools_python(root: &Path) -> PathBuf {
    root.join("target/test-api-tools/bin/python")
}

/// Flower and schemathesis, beside what the Python suites need.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn api_tools(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python(root, logs)?;
    let folder = root.join("target/test-api-tools");
    step(logs, "api-tools-venv", Command::new("python3").args(["-m", "venv"]).arg(folder))?;
    let mut pip = Command::new(api_tools_python(root));
    pip.args(["-m", "pip", "install", "--quiet", "--no-compile", "-r"]);
    step(logs, "api-tools", pip.arg(root.join("tests/management/api_tools/requirements.txt")))
}

/// Apache Qpid's JMS client: the last one over AMQP 0-10, and that of MRG-M 2.
const JMS_CLIENTS: [&str; 2] = ["6.4.0", "0.18"];

/// Where the archives of the last one are put; those of others are beside them.
pub fn jms_archives(root: &Path) -> PathBuf {
    root.join("target/test-jms").join(JMS_CLIENTS[0])
}

/// Apache Qpid's JMS client and its Python client, beside what the Python suites need.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn qpid_clients(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python(root, logs)?;
    qpid_python(root, logs)?;
    need(&JAVA, logs)?;
    for version in JMS_CLIENTS {
        let archives = jms_archives(root).with_file_name(version);
        java_archives(root, logs, "tests/conformance/amqp_0_10/jms/pom.xml", version, &archives)?;
    }
    Ok(())
}

/// The archives that a program in Java stands on, with this version of its client.
fn java_archives(
    root: &Path,
    logs: &Path,
    project: &str,
    version: &str,
    archives: &Path,
) -> Result<(), MachineError> {
    if archives.read_dir().is_ok_and(|mut folder| folder.next().is_some()) {
        return Ok(());
    }
    let mut maven = Command::new("mvn");
    maven.args(["--quiet", "--batch-mode", "--file"]).arg(root.join(project));
    maven.arg(format!("-Dclient={version}"));
    maven.arg("dependency:copy-dependencies").arg(format!("-DoutputDirectory={}", archives.display()));
    step(logs, &format!("java-archives-{version}"), &mut maven)
}

/// The npm packages of the lock file.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn javascript(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&NODE, logs)?;
    let mut npm = Command::new("npm");
    npm.args(["ci", "--no-audit", "--no-fund"]).current_dir(root.join(FOLDER).join("javascript"));
    step(logs, "javascript-packages", &mut npm)
}

/// The Go modules of go.sum.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn go(root: &Path, logs: &Path) -> Result<(), MachineError> {
    need(&GO, logs)?;
    let mut download = Command::new("go");
    step(logs, "go-modules", download.args(["mod", "download"]).current_dir(root.join(FOLDER).join("go")))
}

/// The lists of packages may be missing yet.
const FETCH_PROMETHEUS: &str = "
apt-get download prometheus || { apt-get update && apt-get download prometheus; }
dpkg --extract prometheus_*.deb .
rm prometheus_*.deb";

/// Debian's Prometheus: installed, or only unpacked, since installing it may start it as a service.
pub fn prometheus(root: &Path) -> PathBuf {
    let installed = Path::new("/usr/bin/prometheus");
    if installed.exists() {
        installed.to_owned()
    } else {
        root.join("target/test-prometheus/usr/bin/prometheus")
    }
}

/// What the cluster's suite needs: the cluster's programs, the images of broker, operator and of a foreign client, Python,
/// and Prometheus.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn kubernetes(root: &Path, logs: &Path) -> Result<(), MachineError> {
    python(root, logs)?;
    cluster::prepare(logs)?;
    for program in [&BROKER, &OPERATOR] {
        step(logs, program.name, &mut program.cargo(root, "release"))?;
        program.image(root, logs, "release", None)?;
    }
    let client = root.join("target/image/test-client");
    let mut go = Command::new("go");
    go.args(["build", "-ldflags=-s -w", "-o"]).arg(client.join("client")).arg(".").env("CGO_ENABLED", "0");
    step(logs, "test-client", go.current_dir(root.join("tests/kubernetes/client")))?;
    let mut image = Command::new(root.join("docker/image.sh"));
    image.arg(root.join("tests/kubernetes/client/Dockerfile")).arg(&client).arg("localhost/test-client:dev");
    step(logs, "test-client-image", image.arg(client.with_extension("tar")))?;
    if !prometheus(root).exists() {
        let mut fetch = Command::new("sh");
        fetch.args(["-ec", FETCH_PROMETHEUS]);
        let folder = root.join("target/test-prometheus");
        std::fs::create_dir_all(&folder).map_err(|source| machine::io(&folder, source))?;
        step(logs, "prometheus", fetch.current_dir(folder))?;
    }
    // Long if they are not there yet, so last.
    step(logs, "cluster-programs", &mut cluster::script(root, "build.sh"))
}

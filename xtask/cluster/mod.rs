//! `cargo xtask cluster`: runs a real Kubernetes cluster on this machine, with the scripts in
//! tests/kubernetes/cluster.
//!
//! The scripts can also be run directly. This command ensures that the machine has their prerequisites.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, Subcommand};

use crate::machine::{self, GO, MachineError, Need, io, need, works};

const PROGRAMS: Need = Need {
    name: "containerd with runc, iptables, conntrack, buildah, openssl, iproute2, gcc or a plugin of CNI",
    packages: &[
        "buildah",
        "conntrack",
        "containerd",
        "containernetworking-plugins",
        "gcc",
        "iproute2",
        "iptables",
        "libc6-dev",
        "openssl",
        "runc",
    ],
    is_there: || {
        ["buildah", "conntrack", "containerd", "gcc", "ip", "iptables", "openssl", "runc"]
            .iter()
            .all(|program| works("sh", &["-c", "command -v \"$0\"", program]))
            && Path::new("/usr/lib/cni/bridge").exists()
    },
};

/// Run a Kubernetes cluster on this machine.
#[derive(Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Start a cluster. It is the same for all clones of the project; FAIRLEAD_CLUSTER names another one.
    Up {
        /// How many nodes.
        #[arg(default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=200))]
        nodes: u8,
    },
    /// End the cluster and remove all it left, or take the power from one node.
    Down {
        /// As in node-2; what it had on its disk stays, and tests/kubernetes/cluster/node.sh 2 starts it again.
        node: Option<String>,
    },
    /// Show nodes and pods.
    Status,
    /// Give images to all nodes.
    Load {
        /// Names that docker or buildah know, or archives as `docker save` writes them.
        #[arg(required = true)]
        images: Vec<String>,
    },
    /// Run kubectl on the cluster.
    Kubectl(Words),
    /// Run helm on the cluster.
    Helm(Words),
    /// Run a command where Services and pods answer by address, as in `exec curl http://10.96.0.20:15672/health/ready`.
    Exec(Words),
}

#[derive(Args)]
struct Words {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

/// Do it; a script takes the place of this process.
///
/// # Errors
/// What is missing, or that the script could not be run.
pub fn run(arguments: &Arguments) -> Result<(), MachineError> {
    let root = machine::root();
    let within = |program: &[&str], words: &Words| {
        let mut command = script(&root, "in.sh");
        command.arg("control").args(program).args(&words.words);
        command
    };
    let mut command = match &arguments.action {
        Action::Up { nodes } => {
            prepare(&machine::logs(&root)?)?;
            let mut command = script(&root, "up.sh");
            command.arg(nodes.to_string());
            command
        }
        Action::Down { node } => {
            let mut command = script(&root, "down.sh");
            command.args(node);
            command
        }
        Action::Status => script(&root, "status.sh"),
        Action::Load { images } => {
            let mut command = script(&root, "load.sh");
            command.args(images);
            command
        }
        Action::Kubectl(words) => within(&["kubectl"], words),
        Action::Helm(words) => within(&["helm"], words),
        Action::Exec(words) => within(&[], words),
    };
    Err(io(&PathBuf::from(command.get_program()), command.exec()))
}

/// See that the machine has what the scripts need.
///
/// # Errors
/// What is missing.
pub fn prepare(logs: &Path) -> Result<(), MachineError> {
    need(&GO, logs)?;
    need(&PROGRAMS, logs)
}

/// Give an image's archive to all nodes.
///
/// # Errors
/// There is no cluster, or it did not take the image.
pub fn load(root: &Path, archive: &Path) -> Result<(), MachineError> {
    let mut command = script(root, "load.sh");
    let status = command.arg(archive).status().map_err(|source| io(archive, source))?;
    if status.success() { Ok(()) } else { Err(MachineError::Program("loading the image".to_owned())) }
}

/// One of the scripts.
#[must_use]
pub fn script(root: &Path, name: &str) -> Command {
    Command::new(root.join("tests/kubernetes/cluster").join(name))
}

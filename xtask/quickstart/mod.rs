//! `cargo xtask quickstart`: takes a checkout and a Kubernetes cluster to a first message.
//!
//! It builds the images, and then runs and prints the commands of the manual, so a reader can continue from there.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args};

use crate::image::{BROKER, BUILDER, CERTIFICATES, OPERATOR, RESOLVER};
use crate::machine::{self, MachineError, Need, need, output, works};

const KUBECTL: Need =
    Need { name: "kubectl", packages: &[], is_there: || works("kubectl", &["version", "--client"]) };
const HELM: Need =
    Need { name: "Helm 3.14 or later", packages: &[], is_there: || works("helm", &["version"]) };

/// Marks the Helm releases that this command may upgrade.
const LABEL: &str = "fairlead.dev/quickstart=true";
const RESOURCES: &str = "config/kubernetes/quickstart.yaml";
const MESSAGE: &str = "1 GOOG 616.47";
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Build the images, install Fairlead in kubectl's current context, and send a message.
#[derive(Args)]
#[command(group(ArgGroup::new("destination").required(true)))]
pub struct Arguments {
    /// Push the images to a registry that the cluster can pull from, such as registry.example.com/team.
    #[arg(long, value_name = "ADDRESS", group = "destination")]
    push: Option<String>,
    /// Load the images into a local cluster by appending each archive to this command, such as "kind load image-archive".
    #[arg(long, value_name = "COMMAND", group = "destination")]
    load_with: Option<String>,
    /// The tag of the images.
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    tag: String,
    /// Cargo's profile. `production` takes longer to build, and runs faster.
    #[arg(long, default_value = "release")]
    profile: String,
    /// Take fairlead and fairlead-operator from this directory instead of compiling them.
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "profile")]
    binaries: Option<PathBuf>,
}

/// Why no message has arrived.
#[derive(Debug, thiserror::Error)]
pub enum QuickstartError {
    /// A tool is missing, or a step failed.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// Continuing could replace the operator or a broker that is in use.
    #[error("the cluster has Fairlead's CRDs from another installation; to use that one, apply {RESOURCES}")]
    AlreadyInstalled,
    /// The client has not printed the message.
    #[error("the message did not arrive within {DELIVERY_TIMEOUT:?}; see `kubectl logs client`")]
    NotDelivered,
}

/// Runs all steps. Each of them can be repeated after a failure.
///
/// # Errors
/// The step that failed. What has been installed stays in the cluster.
pub fn run(arguments: &Arguments) -> Result<(), QuickstartError> {
    let root = machine::root();
    let logs = machine::logs(&root)?;
    // These checks come first, because compiling takes minutes.
    [&KUBECTL, &HELM, &RESOLVER, &BUILDER, &CERTIFICATES]
        .into_iter()
        .try_for_each(|tool| need(tool, &logs))?;
    let context = output(Command::new("kubectl").args(["config", "current-context"]))?;
    let cluster = Cluster { context: context.trim() };
    cluster.check_ownership()?;
    println!("Installing Fairlead in the Kubernetes context {}.", cluster.context);

    let address = arguments.push.as_deref().map_or("localhost", |address| address.trim_end_matches('/'));
    let (tag, staging) = (&arguments.tag, root.join("target/quickstart"));
    for program in [&BROKER, &OPERATOR] {
        let binary = if let Some(directory) = &arguments.binaries {
            directory.join(program.name)
        } else {
            program.compile(&root, &arguments.profile)?;
            program.path(&root, &arguments.profile)
        };
        let (files, image) = (staging.join(program.name), format!("{address}/{}:{tag}", program.name));
        let archive = files.with_extension("tar");
        program.stage(&root, &logs, &binary, &files)?;
        let mut build = program.image_command(&root, &files, &image, &archive);
        execute(build.args(arguments.push.is_some().then_some(&image)))?;
        if let Some(load) = &arguments.load_with {
            execute(Command::new("sh").args(["-c", &format!("{load} \"$1\""), "sh"]).arg(&archive))?;
        }
    }
    cluster.install(&root, address, tag).inspect_err(|_| {
        eprintln!(
            "For the cause, see `kubectl describe pods --namespace fairlead` and `kubectl describe flc`."
        );
    })?;
    let client = machine::read(&root.join("config/kubernetes/client.yaml"))?;
    let manifest = staging.join("client.yaml");
    machine::write(&manifest, &client_manifest(&client, &format!("{address}/{}:{tag}", BROKER.name)))?;
    cluster.pass_message(&manifest)?;
    println!("\nReceived: {MESSAGE}\nFor the manual's commands, set: ADDRESS={address} TAG={tag}");
    Ok(())
}

/// Names the context in every command, because the user may switch contexts during the build.
struct Cluster<'a> {
    context: &'a str,
}

impl Cluster<'_> {
    fn kubectl(&self, words: &str) -> Command {
        let mut command = Command::new("kubectl");
        command.args(["--context", self.context]).args(words.split(' '));
        command
    }

    fn helm(&self, words: &str) -> Command {
        let mut command = Command::new("helm");
        command.args(["--kube-context", self.context]).args(words.split(' '));
        command
    }

    fn check_ownership(&self) -> Result<(), QuickstartError> {
        let crd = output(
            &mut self.kubectl("get crd brokerclusters.fairlead.dev --ignore-not-found --output=name"),
        )?;
        let own = output(self.helm("list --short --selector").arg(LABEL))?;
        if crd.is_empty() || !own.trim().is_empty() { Ok(()) } else { Err(QuickstartError::AlreadyInstalled) }
    }

    fn install(&self, root: &Path, address: &str, tag: &str) -> Result<(), MachineError> {
        let release = |name: &str| {
            let mut helm = self.helm("upgrade --install --reset-then-reuse-values --wait --labels");
            helm.args([LABEL, name]).arg(root.join("charts").join(name));
            helm
        };
        execute(&mut release("fairlead-crds"))?;
        let image = format!("image.repository={address}/{},image.tag={tag}", OPERATOR.name);
        execute(release("fairlead").args([
            "--namespace=fairlead",
            "--create-namespace",
            "--set-string",
            &image,
        ]))?;
        execute(self.kubectl("apply -f").arg(root.join(RESOURCES)))?;
        execute(self.kubectl("wait --for=condition=Ready --timeout=5m -f").arg(root.join(RESOURCES)))
    }

    fn pass_message(&self, client: &Path) -> Result<(), QuickstartError> {
        // The pod of an earlier run has the message in its log already. Any other pod of that name must stay.
        execute(self.kubectl("delete pods --selector").arg(LABEL))?;
        execute(self.kubectl("create --save-config -f").arg(client))?;
        execute(self.kubectl("label pod/client").arg(LABEL))?;
        execute(&mut self.kubectl("wait --for=condition=Ready --timeout=5m pod/client"))?;
        execute(
            self.kubectl("exec client -- fairlead send stocks/nasdaq.goog --content-string").arg(MESSAGE),
        )?;
        let sent = Instant::now();
        while !output(&mut self.kubectl("logs client"))?.contains(MESSAGE) {
            if sent.elapsed() > DELIVERY_TIMEOUT {
                return Err(QuickstartError::NotDelivered);
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }
}

/// Replaces the placeholder for the image.
fn client_manifest(template: &str, image: &str) -> String {
    let line = |line: &str| match line.split_once("image: ADDRESS/") {
        Some((indent, _)) => format!("{indent}image: {image}\n"),
        None => format!("{line}\n"),
    };
    template.lines().map(line).collect()
}

/// Prints a command and runs it. Only its errors are shown, because the charts' notes ask for the steps that follow.
fn execute(command: &mut Command) -> Result<(), MachineError> {
    let arguments: Vec<_> = command.get_args().map(|argument| argument.to_string_lossy()).collect();
    println!("+ {} {}", command.get_program().display(), arguments.join(" "));
    output(command).map(drop)
}

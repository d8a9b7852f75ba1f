//! `cargo xtask image`: builds the broker and operator images from scratch, with locally built binaries.
//!
//! The binaries are static, so an image needs nothing else. Only CI's images have dynamically linked binaries, with
//! their libraries. Each image is written to `target/image/NAME.tar`, in the format of `docker load`. docker/image.sh
//! selects the build tool.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;

use crate::cluster;
use crate::dist::IMAGES;
use crate::machine::{self, MachineError, Need, io, need, says, works};

/// A program that has an image.
pub struct Program {
    /// The Cargo package that contains it.
    pub package: &'static str,
    /// Of the binary and of the image.
    pub name: &'static str,
    dockerfile: &'static str,
    /// Its own Cargo profile, which replaces `release` and `production`.
    own_profile: Option<&'static str>,
}

/// The Cargo profile of everything that is shipped or published.
pub const PRODUCTION: &str = "production";

/// The broker.
pub static BROKER: Program = Program {
    package: "fairlead-broker",
    name: "fairlead",
    dockerfile: "docker/Dockerfile",
    own_profile: None,
};
/// The Kubernetes operator.
pub static OPERATOR: Program = Program {
    package: "fairlead-operator",
    name: "fairlead-operator",
    dockerfile: "docker/operator.Dockerfile",
    own_profile: Some("operator"),
};

/// The name of the image that stands in for RabbitMQ's.
pub const DROP_IN: &str = "fairlead-rabbitmq";

/// The shells of that image.
pub const SHELLS: Need = Need {
    name: "Debian's static bash and BusyBox",
    packages: &["bash-static", "busybox-static"],
    is_there: || works("dpkg-query", &["--status", "bash-static", "busybox-static"]),
};
/// A tool that builds images.
pub const BUILDER: Need = Need {
    name: "buildah, or docker with an engine that answers",
    packages: &["buildah"],
    is_there: || works("buildah", &["--version"]) || works("docker", &["version"]),
};
/// The CA bundle that goes into the images.
pub const CERTIFICATES: Need = Need {
    name: "the certificates of public authorities",
    packages: &["ca-certificates"],
    is_there: || Path::new(AUTHORITIES).exists(),
};
/// Before 2.34, a static program needs the shared libraries of glibc to resolve a name, and the images have none.
pub const RESOLVER: Need = Need {
    name: "glibc 2.34 or later, without which a static program cannot resolve names (`docker build -f docker/Dockerfile .` needs none),",
    packages: &[],
    is_there: || says("getconf", &["GNU_LIBC_VERSION"]).is_none_or(|version| has_static_resolver(&version)),
};
/// The path of the CA bundle, on this machine and in the images.
pub const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Build the images of the broker, the operator and the stand-in for RabbitMQ.
#[derive(Args)]
pub struct Arguments {
    /// Push them to a registry: with registry.example.com/team they are .../team/fairlead and .../team/fairlead-operator.
    #[arg(long, value_name = "ADDRESS")]
    push: Option<String>,
    /// The images to build, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = IMAGES, default_values = IMAGES)]
    only: Vec<String>,
    /// The tag that they are pushed with.
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    tag: String,
    /// Give them to the nodes of the cluster that `cargo xtask cluster up` started.
    #[arg(long)]
    load: bool,
    /// Cargo's profile. `release` is built faster, and `dev` faster still, but it makes a large and slow image.
    #[arg(long, default_value = PRODUCTION)]
    profile: String,
}

/// Takes a version such as `glibc 2.36`.
fn has_static_resolver(version: &str) -> bool {
    version.trim().split([' ', '.']).filter_map(|part| part.parse::<u32>().ok()).ge([2, 34])
}

/// Builds the selected images.
///
/// # Errors
/// The step that did not work.
pub fn run(arguments: &Arguments) -> Result<(), MachineError> {
    let root = machine::root();
    let logs = machine::logs(&root)?;
    need(&RESOLVER, &logs)?;
    let is_selected = |name: &str| arguments.only.iter().any(|selected| selected == name);
    for program in [&BROKER, &OPERATOR].into_iter().filter(|program| is_selected(program.name)) {
        program.compile(&root, &arguments.profile)?;
        let address = arguments
            .push
            .as_ref()
            .map(|to| format!("{}/{}:{}", to.trim_end_matches('/'), program.name, arguments.tag));
        let archive = program.image(&root, &logs, &arguments.profile, address.as_deref())?;
        let size = fs::metadata(&archive).map_err(|source| io(&archive, source))?.len();
        println!("{}: {:.1} MB, in {}", program.tag(), size as f64 / 1e6, archive.display());
        if let Some(address) = address {
            println!("    pushed as {address}");
        }
        if arguments.load {
            cluster::load(&root, &archive)?;
        }
    }
    if !is_selected(DROP_IN) {
        return Ok(());
    }
    if !is_selected(BROKER.name) {
        // The stand-in is built from the files of the broker's image.
        BROKER.compile(&root, &arguments.profile)?;
        BROKER.image(&root, &logs, &arguments.profile, None)?;
    }
    let address =
        arguments.push.as_ref().map(|to| format!("{}/{DROP_IN}:{}", to.trim_end_matches('/'), arguments.tag));
    println!("localhost/{DROP_IN}:dev: in {}", drop_in_image(&root, &logs, address.as_deref())?.display());
    Ok(())
}

/// Builds the image that stands in for RabbitMQ's, after that of the broker. Returns its archive.
///
/// # Errors
/// What is missing, or the step that did not work.
pub fn drop_in_image(root: &Path, logs: &Path, address: Option<&str>) -> Result<PathBuf, MachineError> {
    need(&SHELLS, logs)?;
    let contexts = root.join("target/image");
    let archive = contexts.join(DROP_IN).with_extension("tar");
    let mut build = drop_in(root, &contexts, &format!("localhost/{DROP_IN}:dev"), &archive)?;
    machine::step(logs, &format!("image-{DROP_IN}"), build.args(address))?;
    Ok(archive)
}

/// Stages that image beside the broker's context in `contexts`, and returns the command that builds it.
///
/// # Errors
/// The files could not be staged.
pub fn drop_in(root: &Path, contexts: &Path, tag: &str, archive: &Path) -> Result<Command, MachineError> {
    let context = contexts.join(DROP_IN);
    crate::dist::recreate(&context)?;
    machine::output(
        Command::new("cp").arg("--archive").arg(contexts.join(BROKER.name).join("image")).arg(&context),
    )?;
    machine::output(Command::new(root.join("docker/rabbitmq/root.sh")).arg(context.join("image")))?;
    let mut build = Command::new(root.join("docker/image.sh"));
    build.arg(root.join("docker/rabbitmq.Dockerfile")).arg(context).arg(tag).arg(archive);
    Ok(build)
}

impl Program {
    /// The command that builds it. Only the last step knows that it is to be static: everything before is shared with
    /// a usual build.
    #[must_use]
    pub fn cargo(&self, root: &Path, profile: &str) -> Command {
        let mut cargo = machine::cargo(root);
        cargo.args([
            "rustc",
            "--locked",
            "--profile",
            self.profile(profile),
            "--package",
            self.package,
            "--bin",
            self.name,
        ]);
        cargo.args(["--", "-C", "target-feature=+crt-static"]);
        cargo
    }

    /// Runs that command, with Cargo's progress on the terminal.
    ///
    /// # Errors
    /// Cargo could not be started, or failed.
    pub fn compile(&self, root: &Path, profile: &str) -> Result<(), MachineError> {
        let status = self.cargo(root, profile).status().map_err(|source| io(Path::new("cargo"), source))?;
        if status.success() { Ok(()) } else { Err(MachineError::Program(format!("building {}", self.name))) }
    }

    /// Where that leaves it.
    #[must_use]
    pub fn path(&self, root: &Path, profile: &str) -> PathBuf {
        let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
        let profile = self.profile(profile);
        target.join(if profile == "dev" { "debug" } else { profile }).join(self.name)
    }

    fn profile<'a>(&self, asked: &'a str) -> &'a str {
        self.own_profile.filter(|_| ["release", PRODUCTION].contains(&asked)).unwrap_or(asked)
    }

    /// The image's name where it is used without a registry.
    #[must_use]
    pub fn tag(&self) -> String {
        format!("localhost/{}:dev", self.name)
    }

    /// Make the image of the program that was built, push it if there is an address, and return its archive.
    ///
    /// # Errors
    /// What is missing, or the step that did not work.
    pub fn image(
        &self,
        root: &Path,
        logs: &Path,
        profile: &str,
        address: Option<&str>,
    ) -> Result<PathBuf, MachineError> {
        need(&BUILDER, logs)?;
        need(&CERTIFICATES, logs)?;
        let context = root.join("target/image").join(self.name);
        self.stage(root, logs, &self.path(root, profile), &context)?;
        let archive = context.with_extension("tar");
        let mut build = self.image_command(root, &context, &self.tag(), &archive);
        machine::step(logs, &format!("image-{}", self.name), build.args(address))?;
        Ok(archive)
    }

    /// Fills `context` with what the Dockerfile's stage "build" would produce. The image's files are in `context/image`.
    ///
    /// # Errors
    /// A file could not be copied, or the binary could not be stripped.
    pub fn stage(
        &self,
        root: &Path,
        logs: &Path,
        compiled: &Path,
        context: &Path,
    ) -> Result<(), MachineError> {
        let image = context.join("image");
        let binary = image.join("usr/bin").join(self.name);
        // The libraries of a dynamically linked binary must not remain in the next image.
        let _absent = fs::remove_dir_all(&image);
        machine::copy(compiled, &binary)?;
        for (library, place) in
            shared_libraries(&says("ldd", &[&binary.to_string_lossy()]).unwrap_or_default())
        {
            machine::copy(Path::new(library), &image.join(place))?;
        }
        for text in ["LICENSE", "NOTICE"] {
            machine::copy(&root.join(text), &image.join("usr/share/doc").join(self.name).join(text))?;
        }
        machine::copy(Path::new(AUTHORITIES), &image.join(&AUTHORITIES[1..]))?;
        for empty in ["image/var/lib", "data"] {
            machine::create_directory(&context.join(empty))?;
        }
        machine::step(logs, "strip", Command::new("strip").arg(binary))
    }

    /// The command that builds the image `tag` from a staged `context`. A further argument is an address to push it to.
    #[must_use]
    pub fn image_command(&self, root: &Path, context: &Path, tag: &str, archive: &Path) -> Command {
        let mut build = Command::new(root.join("docker/image.sh"));
        build.arg(root.join(self.dockerfile)).arg(context).arg(tag).arg(archive);
        build
    }
}

/// The libraries and the loader in a report of `ldd`, each with its place in an image. A static binary needs none.
///
/// An image has no cache for the loader, which therefore finds libraries only in the directory of the C library.
fn shared_libraries(report: &str) -> Vec<(&str, String)> {
    let files = || report.split_whitespace().filter(|word| word.starts_with('/'));
    let directory = files().find_map(|file| file.strip_suffix("libc.so.6")).unwrap_or("/");
    let place = |file: &str| match file.rsplit_once('/') {
        Some((_, name)) if !name.starts_with("ld-") => format!("{}{name}", &directory[1..]),
        _ => file[1..].to_owned(),
    };
    files().map(|file| (file, place(file))).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_library_of_another_compiler_goes_beside_the_c_library() {
        let report = "libgcc_s.so.1 => /opt/lib/libgcc_s.so.1 (0x1)\nlibc.so.6 => /lib/c/libc.so.6 (0x2)\n/lib64/ld-a.so (0x3)";
        let places: Vec<_> = super::shared_libraries(report).into_iter().map(|(_, place)| place).collect();
        assert_eq!(places, ["lib/c/libgcc_s.so.1", "lib/c/libc.so.6", "lib64/ld-a.so"]);
    }

    #[test]
    fn an_old_glibc_is_refused() {
        assert_eq!(
            ["glibc 2.9", "glibc 2.31\n", "glibc 2.34\n", "glibc 3.0"].map(super::has_static_resolver),
            [false, false, true, true]
        );
    }
}

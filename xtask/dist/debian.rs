//! Builds the Debian package from the staged broker and the files in `config/debian`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::{Release, VERSION, make_readable};
use crate::machine::{self, MachineError, io, output};

/// Files of the repository, and their paths in the package.
const FILES: [(&str, &str); 5] = [
    ("config/debian/broker.yaml", "etc/fairlead/broker.yaml"),
    ("config/debian/conffiles", "DEBIAN/conffiles"),
    ("config/debian/user.conf", "lib/systemd/system/fairlead.service.d/user.conf"),
    ("config/systemd/fairlead.service", "lib/systemd/system/fairlead.service"),
    ("NOTICE", "usr/share/doc/fairlead/copyright"),
];
/// Shells, and the paths from which they load completion scripts.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/fairlead"),
    ("fish", "usr/share/fish/vendor_completions.d/fairlead.fish"),
    ("zsh", "usr/share/zsh/vendor-completions/_fairlead"),
];

/// Writes `fairlead_VERSION_ARCHITECTURE.deb`.
pub fn build(release: &Release) -> Result<(), MachineError> {
    let (root, tree) = (&release.root, release.staging.join("debian"));
    release.copy_broker(&tree.join("usr/bin"), &tree.join("usr/share/doc/fairlead"))?;
    for (from, to) in FILES {
        machine::copy(&root.join(from), &tree.join(to))?;
    }
    for (shell, path) in COMPLETIONS {
        let script = output(Command::new(tree.join("usr/bin/fairlead")).args(["completion", shell]))?;
        machine::write(&tree.join(path), &script)?;
    }
    for name in ["postinst", "prerm", "postrm"] {
        let script = tree.join("DEBIAN").join(name);
        machine::copy(&root.join(format!("config/debian/{name}.sh")), &script)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))
            .map_err(|source| io(&script, source))?;
    }
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let architecture = architecture.trim();
    machine::write(&tree.join("DEBIAN/control"), &control(root, &tree, architecture)?)?;
    make_readable(&tree)?;
    // dpkg would put the version's tilde into the name, and GitHub replaces that, so the checksum would not be found.
    let package = release.output.join(format!("fairlead_{VERSION}_{architecture}.deb"));
    // Every version of dpkg can read gzip.
    let mut pack = Command::new("dpkg-deb");
    output(pack.args(["--root-owner-group", "-Zgzip", "--build"]).arg(tree).arg(package)).map(drop)
}

/// Completes the control file with the fields that depend on the build.
fn control(root: &Path, tree: &Path, architecture: &str) -> Result<String, MachineError> {
    let fixed = machine::read(&root.join("config/debian/control"))?;
    // With a tilde, a pre-release such as 1.0.0-rc.1 sorts before 1.0.0.
    let version = VERSION.replace('-', "~");
    let usage = output(Command::new("du").args(["--summarize", "--apparent-size", "-k"]).arg(tree))?;
    let kibibytes = usage.split_whitespace().next().unwrap_or_default();
    Ok(format!("{fixed}Version: {version}\nArchitecture: {architecture}\nInstalled-Size: {kibibytes}\n"))
}

//! `cargo xtask dist`: builds the files of a release in `target/dist`. docs/reference/releases.md describes each file.
//!
//! Each program is compiled and staged once, so the archive, the Debian package and the image contain the same binary.
//! The checksums are written last, so a directory without them is incomplete.

mod crates;
mod debian;
mod licences;
mod sbom;

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;

use crate::image::{
    AUTHORITIES, BROKER, BUILDER, CERTIFICATES, DROP_IN, OPERATOR, PRODUCTION, Program, RESOLVER, SHELLS,
    drop_in,
};
use crate::machine::{self, MachineError, Need, io, need, output, works};
use crate::site::RUNBOOKS;
use crates::Graph;

/// The version of the release.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The names of the images.
pub const IMAGES: [&str; 3] = [BROKER.name, OPERATOR.name, DROP_IN];
/// The names of the charts.
pub const CHARTS: [&str; 3] = ["fairlead", "fairlead-crds", "fairlead-standalone"];
const PROGRAMS: [&Program; 2] = [&BROKER, &OPERATOR];
/// The public CA certificates. The machine's own bundle may also contain private CAs, which a release must not trust.
const PUBLIC_AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

const DEBIAN: Need = Need {
    name: "dpkg-deb, which Debian and its derivatives have,",
    packages: &[],
    is_there: || works("dpkg-deb", &["--version"]),
};
const HELM: Need = Need {
    name: "Helm 3 or 4 (`helm` in PATH), which packages the charts,",
    packages: &[],
    is_there: || works("helm", &["version"]),
};
const STRIP: Need =
    Need { name: "strip", packages: &["binutils"], is_there: || works("strip", &["--version"]) };

/// Build the files of a release.
#[derive(Args)]
pub struct Arguments {
    /// The URL at which the manual will be published. The chart's alerts then link to its runbooks by default.
    #[arg(long, value_name = "URL")]
    site_url: Option<String>,
}

/// What can go wrong.
#[derive(Debug, thiserror::Error)]
pub enum DistError {
    /// A tool is missing, or a step failed.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// `cargo metadata` printed something else than its documented format.
    #[error("cannot read the output of cargo metadata: {0}")]
    Metadata(#[from] serde_json::Error),
    /// `cargo tree` printed a line that does not name a known crate.
    #[error("cargo tree printed {0:?}; expected a depth, and the name and version of a crate in Cargo.lock")]
    Tree(String),
}

/// The directories of one run.
struct Release {
    root: PathBuf,
    logs: PathBuf,
    /// Holds the file trees from which the artifacts are packed.
    staging: PathBuf,
    /// Receives the artifacts.
    output: PathBuf,
}

/// The directory that receives the artifacts.
pub fn directory(root: &Path) -> PathBuf {
    root.join("target/dist")
}

/// Builds all artifacts, and replaces those of an earlier run.
///
/// # Errors
/// A tool is missing, or a step failed.
pub fn run(arguments: &Arguments) -> Result<(), DistError> {
    let root = machine::root();
    let logs = machine::logs(&root)?;
    // These checks come first, because compiling takes minutes.
    [&RESOLVER, &DEBIAN, &HELM, &STRIP, &BUILDER, &CERTIFICATES, &SHELLS]
        .into_iter()
        .try_for_each(|tool| need(tool, &logs))?;
    let release = Release { staging: root.join("target/dist-staging"), output: directory(&root), root, logs };
    recreate(&release.staging)?;
    recreate(&release.output)?;

    println!("[1/7] binaries");
    let graphs = PROGRAMS.into_iter().map(|program| release.stage(program)).collect::<Result<Vec<_>, _>>()?;
    println!("[2/7] binary archive");
    release.archive()?;
    println!("[3/7] Debian package");
    debian::build(&release)?;
    println!("[4/7] images");
    PROGRAMS.into_iter().try_for_each(|program| release.image(program))?;
    let archive = release.output.join(format!("{DROP_IN}-{VERSION}-image-{ARCH}.tar"));
    output(&mut drop_in(
        &release.root,
        &release.staging,
        &format!("localhost/{DROP_IN}:{VERSION}"),
        &archive,
    )?)?;
    println!("[5/7] charts");
    release.charts(arguments.site_url.as_deref())?;
    println!("[6/7] software bills of materials");
    let toolchain = sbom::Toolchain::detect()?;
    for graph in &graphs {
        let file = release.output.join(format!("{}-{VERSION}.cdx.json", graph.program));
        machine::write(&file, &format!("{:#}\n", sbom::document(graph, &toolchain)))?;
    }
    println!("[7/7] checksums");
    write_checksums(&release.output)?;

    println!("The release is in {}:", release.output.display());
    for file in files_in(&release.output)? {
        let size = fs::metadata(&file).map_err(|source| io(&file, source))?.len();
        println!("{:>10} kB  {}", size.div_ceil(1000), file_name(&file));
    }
    Ok(fs::remove_dir_all(&release.staging).map_err(|source| io(&release.staging, source))?)
}

impl Release {
    /// Compiles a program and stages the files of its image. Returns the crates that it contains.
    fn stage(&self, program: &Program) -> Result<Graph, DistError> {
        program.compile(&self.root, PRODUCTION)?;
        program.stage(
            &self.root,
            &self.logs,
            &program.path(&self.root, PRODUCTION),
            &self.staging.join(program.name),
        )?;
        let graph = Graph::resolve(&self.root, program)?;
        machine::write(&self.documents(program).join("THIRD-PARTY-LICENSES"), &licences::text(&graph)?)?;
        let certificates = files_in(Path::new(PUBLIC_AUTHORITIES))?;
        let bundle = certificates.iter().map(|file| machine::read(file)).collect::<Result<Vec<_>, _>>()?;
        machine::write(&self.image_root(program).join(&AUTHORITIES[1..]), &bundle.join("\n"))?;
        Ok(graph)
    }

    fn image_root(&self, program: &Program) -> PathBuf {
        self.staging.join(program.name).join("image")
    }

    /// The directory with a program's licence texts.
    fn documents(&self, program: &Program) -> PathBuf {
        self.image_root(program).join("usr/share/doc").join(program.name)
    }

    /// Copies the broker's binary into one directory, and its licences and configuration reference into another.
    fn copy_broker(&self, binaries: &Path, documents: &Path) -> Result<(), MachineError> {
        machine::copy(&self.image_root(&BROKER).join("usr/bin/fairlead"), &binaries.join("fairlead"))?;
        let plugin = binaries.join("kubectl-fairlead");
        std::os::unix::fs::symlink("fairlead", &plugin).map_err(|source| io(&plugin, source))?;
        let mut files = files_in(&self.documents(&BROKER))?;
        files.push(self.root.join("config/broker.yaml"));
        files.iter().try_for_each(|file| machine::copy(file, &documents.join(file_name(file))))
    }

    fn archive(&self) -> Result<(), MachineError> {
        let name = format!("fairlead-{VERSION}-linux-{ARCH}");
        let tree = self.staging.join(&name);
        self.copy_broker(&tree, &tree)?;
        machine::copy(&self.root.join("config/systemd/fairlead.service"), &tree.join("fairlead.service"))?;
        make_readable(&tree)?;
        let mut tar = Command::new("tar");
        tar.args([
            "--create",
            "--gzip",
            "--sort=name",
            "--owner=0",
            "--group=0",
            "--numeric-owner",
            "--file",
        ]);
        output(tar.arg(self.output.join(format!("{name}.tar.gz"))).arg(name).current_dir(&self.staging))
            .map(drop)
    }

    fn image(&self, program: &Program) -> Result<(), MachineError> {
        let (name, context) = (program.name, self.staging.join(program.name));
        make_readable(&context)?;
        let archive = self.output.join(format!("{name}-{VERSION}-image-{ARCH}.tar"));
        // The chart uses its own version as the default tag.
        let mut build =
            program.image_command(&self.root, &context, &format!("localhost/{name}:{VERSION}"), &archive);
        output(&mut build).map(drop)
    }

    fn charts(&self, site_url: Option<&str>) -> Result<(), MachineError> {
        output(Command::new("cp").arg("--recursive").arg(self.root.join("charts")).arg(&self.staging))?;
        if let Some(url) = site_url {
            let values = self.staging.join("charts/fairlead/values.yaml");
            machine::write(&values, &with_runbooks(&machine::read(&values)?, url))?;
        }
        let mut helm = Command::new("helm");
        helm.arg("package").args(CHARTS.map(|name| format!("charts/{name}"))).current_dir(&self.staging);
        helm.args(["--version", VERSION, "--app-version", VERSION, "--destination"]).arg(&self.output);
        output(&mut helm).map(drop)
    }
}

/// Writes `SHA256SUMS` for the files of a directory.
pub fn write_checksums(directory: &Path) -> Result<(), MachineError> {
    let files = files_in(directory)?;
    let names = files.iter().map(|file| file_name(file));
    let sums = output(Command::new("sha256sum").args(names).current_dir(directory))?;
    machine::write(&directory.join("SHA256SUMS"), &sums)
}

/// Makes `path` an empty directory.
pub fn recreate(path: &Path) -> Result<(), MachineError> {
    if path.exists() {
        fs::remove_dir_all(path).map_err(|source| io(path, source))?;
    }
    machine::create_directory(path)
}

/// Gives a tree the usual permissions, whatever the builder's umask is.
fn make_readable(tree: &Path) -> Result<(), MachineError> {
    output(Command::new("chmod").args(["--recursive", "u=rwX,go=rX"]).arg(tree)).map(drop)
}

/// The files of a directory, sorted by name and without subdirectories.
pub fn files_in(directory: &Path) -> Result<Vec<PathBuf>, MachineError> {
    let list = || fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>, _>>();
    let mut files = list().map_err(|source| io(directory, source))?;
    files.retain(|path| path.is_file());
    files.sort();
    Ok(files)
}

/// The last part of a path.
pub fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Sets the default of `monitoring.runbookUrl` in the text of the chart's values, which keeps their comments.
fn with_runbooks(values: &str, site_url: &str) -> String {
    values.replace(
        "runbookUrl: \"\"",
        &format!("runbookUrl: \"{}/{RUNBOOKS}\"", site_url.trim_end_matches('/')),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_chart_links_to_the_runbooks_of_the_site() {
        let values = machine::read(&machine::root().join("charts/fairlead/values.yaml")).unwrap();
        let values: serde_json::Value =
            serde_yaml::from_str(&with_runbooks(&values, "https://example.org/a/")).unwrap();
        assert_eq!(values["monitoring"]["runbookUrl"], "https://example.org/a/operating/alerts.html");
    }
}

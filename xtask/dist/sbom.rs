//! Writes the software bill of materials of a program, in the format CycloneDX 1.6.
//!
//! Each program has its own document, because a crate can have other features, and so other dependencies, in each.

use std::process::Command;

use serde_json::{Value, json};

use super::VERSION;
use super::crates::{Crate, Graph, Id};
use crate::machine::{self, MachineError, output};

/// The components that come from the build machine instead of Cargo.lock.
pub struct Toolchain(Vec<Value>);

impl Toolchain {
    /// Asks rustc and dpkg for the installed versions.
    pub fn detect() -> Result<Toolchain, MachineError> {
        let rustc = output(Command::new("rustc").arg("--version").current_dir(machine::root()))?;
        let version = rustc.split_whitespace().nth(1).unwrap_or_default();
        let standard_library = json!({
            "type": "library", "bom-ref": "rust-std", "name": "rust-std", "version": version,
            "licenses": [{"expression": "MIT OR Apache-2.0"}],
        });
        let mut certificates = system_package("ca-certificates", "data", "MPL-2.0")?;
        certificates["description"] = json!("Only the image contains these certificates.");
        Ok(Toolchain(vec![
            standard_library,
            system_package("libc6", "library", "LGPL-2.1-or-later")?,
            certificates,
        ]))
    }
}

fn system_package(name: &str, kind: &str, licence: &str) -> Result<Value, MachineError> {
    // A library can be installed for several architectures, which all have the same version.
    let versions = output(Command::new("dpkg-query").args(["--show", "--showformat=${Version}\n", name]))?;
    let version = versions.lines().next().unwrap_or_default();
    let vendor = output(Command::new("sh").args(["-c", ". /etc/os-release && printf %s \"$ID\""]))?;
    Ok(json!({
        "type": kind, "bom-ref": name, "name": name, "version": version,
        "purl": format!("pkg:deb/{vendor}/{name}@{}", version.replace('+', "%2B")),
        "licenses": [{"expression": licence}],
    }))
}

/// The bill of materials of one program.
pub fn document(graph: &Graph, toolchain: &Toolchain) -> Value {
    let mut components = toolchain.0.clone();
    let mut direct: Vec<Value> = components.iter().map(|component| component["bom-ref"].clone()).collect();
    direct.push(json!(reference(&graph.root)));
    let mut dependencies = vec![json!({"ref": graph.program, "dependsOn": direct})];
    for (id, package) in &graph.crates {
        components.push(library(id, package));
        let used: Vec<String> = package.dependencies.iter().map(reference).collect();
        dependencies.push(json!({"ref": reference(id), "dependsOn": used}));
    }
    let program = json!({
        "type": "application", "bom-ref": graph.program, "name": graph.program, "version": VERSION,
        "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
    });
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": program},
        "components": components,
        "dependencies": dependencies,
    })
}

fn reference((name, version): &Id) -> String {
    format!("{name}@{version}")
}

fn library(id: &Id, package: &Crate) -> Value {
    let mut component = json!({"type": "library", "bom-ref": reference(id), "name": id.0, "version": id.1});
    if let Some(licence) = package.licence() {
        component["licenses"] = json!([{"expression": licence}]);
    }
    // The crates of this workspace get no package URL, because it would name a crate on crates.io.
    if let Some(checksum) = &package.checksum {
        component["purl"] = json!(format!("pkg:cargo/{}", reference(id).replace('+', "%2B")));
        component["hashes"] = json!([{"alg": "SHA-256", "content": checksum}]);
    }
    if let Some(url) = &package.repository {
        component["externalReferences"] = json!([{"type": "vcs", "url": url}]);
    }
    component
}

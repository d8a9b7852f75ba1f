//! Collects the licence texts of the third-party code in a binary. Most licences require them in a distribution.

use std::collections::BTreeMap;
use std::path::Path;

use super::crates::Graph;
use super::{file_name, files_in};
use crate::machine::{self, MachineError};

/// How the names of licence files begin.
const PREFIXES: [&str; 5] = ["COPYING", "COPYRIGHT", "LICENCE", "LICENSE", "NOTICE"];
/// The terms of the GNU C Library, which is linked statically.
const GLIBC: [&str; 2] = ["/usr/share/doc/libc6/copyright", "/usr/share/common-licenses/LGPL-2.1"];

/// The content of THIRD-PARTY-LICENSES: a list of the components, and then each distinct text with its users.
pub fn text(graph: &Graph) -> Result<String, MachineError> {
    let mut list = vec![
        format!("{} contains the following third-party software.\n", graph.program),
        "The GNU C Library: LGPL-2.1-or-later".to_owned(),
        "The Rust standard library: MIT OR Apache-2.0".to_owned(),
    ];
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for file in GLIBC {
        users.insert(machine::read(Path::new(file))?, vec!["The GNU C Library".to_owned()]);
    }
    for ((name, version), package) in graph.crates.iter().filter(|(_, package)| package.checksum.is_some()) {
        list.push(format!(
            "{name} {version}: {}",
            package.licence().as_deref().unwrap_or("see its text below")
        ));
        for file in files_in(&package.manifest_path.with_file_name(""))? {
            let title = file_name(&file);
            if PREFIXES.iter().any(|prefix| title.to_uppercase().starts_with(prefix)) {
                users.entry(machine::read(&file)?).or_default().push(format!("{name} {version} ({title})"));
            }
        }
    }
    let rule = "=".repeat(80);
    list.extend(
        users.iter().map(|(text, users)| format!("\n{rule}\n{}\n{rule}\n\n{text}", users.join("\n"))),
    );
    Ok(list.join("\n"))
}

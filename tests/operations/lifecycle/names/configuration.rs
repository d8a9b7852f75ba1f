//! Keys of the configuration: asked for a key that cannot be, the broker names those there are.

use super::hold_against_the_list;
use fairlead_tests::Broker;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// No key is like it, so that none is suggested in place of all.
const UNKNOWN: &str = "9";

#[test]
fn keys_of_the_configuration_stay() {
    let file = std::env::temp_dir().join(format!("fairlead-names-{}.yaml", std::process::id()));
    let mut found = BTreeSet::new();
    collect(&file, "%", "", &mut found);
    fs::remove_file(&file).unwrap();
    hold_against_the_list(&["key"], &found);
}

/// Adds the keys of the mapping, or of the sequence of mappings, that belongs where `yaml` has a `%`.
fn collect(file: &Path, yaml: &str, path: &str, found: &mut BTreeSet<String>) {
    for (start, end, items) in [("{", "}", ""), ("[{", "}]", "[]")] {
        let within = yaml.replace('%', &format!("{start}%{end}"));
        for key in known_keys(file, &within.replace('%', &format!("{UNKNOWN}: 0"))) {
            let dot = if path.is_empty() { "" } else { "." };
            let name = format!("{path}{items}{dot}{key}");
            collect(file, &within.replace('%', &format!("{key}: %")), &name, found);
            found.insert(format!("key {name}"));
        }
    }
}

/// The keys that the broker names when it is told of the unknown one; none where there is no mapping.
fn known_keys(file: &Path, yaml: &str) -> Vec<String> {
    fs::write(file, yaml).unwrap();
    let output = Broker::command(&["check-config", file.to_str().unwrap()]).unwrap();
    let faults = String::from_utf8(output.stderr).unwrap();
    let told =
        faults.lines().find_map(|line| line.split_once(&format!("{UNKNOWN}: unknown key, expected one of ")));
    told.map(|(_, keys)| keys.split(", ").map(str::to_owned).collect()).unwrap_or_default()
}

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
    let faults = faults_of(&file, &format!("{{{UNKNOWN}: 0}}"));
    collect(&file, "{%}", "", &known_keys(&faults, ""), &mut found);
    fs::remove_file(&file).unwrap();
    hold_against_the_list(&["key"], &found);
}

/// Adds `keys` and all keys below them. They belong where `yaml` has a `%`, and their names begin with `prefix`.
fn collect(file: &Path, yaml: &str, prefix: &str, keys: &[&str], found: &mut BTreeSet<String>) {
    found.extend(keys.iter().map(|key| format!("key {prefix}{key}")));
    for (form, items) in [("{%}", ""), ("[{%}]", "[]")] {
        // One file asks about all keys, because a process for each would take half a minute.
        let question = form.replace('%', &format!("{UNKNOWN}: 0"));
        let questions: Vec<_> = keys.iter().map(|key| format!("{key}: {question}")).collect();
        let faults = faults_of(file, &yaml.replace('%', &questions.join(", ")));
        for key in keys {
            let prefix = format!("{prefix}{key}{items}.");
            let below = known_keys(&faults, &prefix);
            if !below.is_empty() {
                collect(file, &yaml.replace('%', &format!("{key}: {form}")), &prefix, &below, found);
            }
        }
    }
}

fn faults_of(file: &Path, yaml: &str) -> String {
    fs::write(file, yaml).unwrap();
    let output = Broker::command(&["check-config", file.to_str().unwrap()]).unwrap();
    String::from_utf8(output.stderr).unwrap().replace("[0]", "[]")
}

/// The keys that the broker names for the unknown one after `prefix`; none where there is no mapping.
fn known_keys<'f>(faults: &'f str, prefix: &str) -> Vec<&'f str> {
    let start = format!(" {prefix}{UNKNOWN}: unknown key, expected one of ");
    let told = faults.lines().find_map(|line| line.split_once(&start));
    told.map(|(_, keys)| keys.split(", ").collect()).unwrap_or_default()
}

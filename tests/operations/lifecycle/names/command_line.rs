//! Commands, their options, the words they take, and environment variables: from the help of the binary.

use super::hold_against_the_list;
use fairlead_tests::Broker;
use std::collections::{BTreeMap, BTreeSet};

#[test]
fn commands_and_options_stay() {
    let script = Broker::command(&["completion", "bash"]).unwrap();
    assert!(script.status.success());
    let found = words(&String::from_utf8(script.stdout).unwrap());
    hold_against_the_list(&["command"], &found);
}

#[test]
fn environment_variables_stay() {
    let mut found = BTreeSet::new();
    for command in [&[][..], &["ctl"], &["journal", "snapshot"], &["config"], &["send"]] {
        let help = Broker::command(&[command, &["--help"]].concat()).unwrap();
        let help = String::from_utf8(help.stdout).unwrap();
        let words = help.split(|c: char| !c.is_ascii_uppercase() && c != '_');
        found.extend(
            words.filter(|word| word.starts_with("FAIRLEAD_")).map(|name| format!("variable {name}")),
        );
    }
    hold_against_the_list(&["variable"], &found);
}

/// All that may stand behind each command. The script for shells first says which label a word leads to,
/// `fairlead__subcmd__ctl,list)` and `cmd="LABEL"` below, and then what is behind each label, `LABEL)` and `opts="..."`.
fn words(script: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut commands = BTreeMap::from([("fairlead", "fairlead".to_owned())]);
    let mut at = "";
    for line in script.lines().map(str::trim) {
        if let Some(label) = line.strip_suffix(')') {
            at = label;
        } else if let Some(label) = line.strip_prefix("cmd=\"") {
            // `help` has all commands a second time.
            let command = at.split_once(',').filter(|(_, word)| *word != "help");
            let command = command.and_then(|(from, word)| Some(format!("{} {word}", commands.get(from)?)));
            commands.extend(command.map(|command| (label.trim_end_matches('"'), command)));
        } else if let (Some(words), Some(command)) = (line.strip_prefix("opts=\""), commands.get(at)) {
            let words = words.trim_end_matches('"').split_whitespace();
            found.extend(words.map(|word| format!("command {command} {word}")));
        }
    }
    found
}

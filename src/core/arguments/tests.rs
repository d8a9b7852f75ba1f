//! Checks the files that follow the table of queue settings. `FAIRLEAD_SNAPSHOTS=write` regenerates them.

use fairlead_kernel::settings::{SETTINGS, Unit, Values};

/// Compares a generated file, whose path starts at the root of the repository.
pub(crate) fn check_generated(path: &str, expected: &str) {
    let path = format!("{}/../../../{path}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var("FAIRLEAD_SNAPSHOTS").is_ok_and(|value| value == "write") {
        std::fs::write(&path, expected).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), expected, "run with FAIRLEAD_SNAPSHOTS=write");
}

#[test]
fn the_settings_of_the_console_are_generated_from_the_table() {
    let mut file = "\
// Generated from the table of queue settings by `FAIRLEAD_SNAPSHOTS=write cargo test -p fairlead-arguments`.

/** @type {[key: string, type: string, unit: string, isPolicyKey: boolean][]} */
export const QUEUE_SETTINGS = [
"
    .to_owned();
    for setting in SETTINGS.iter().filter(|setting| !setting.roles.is_empty()) {
        let (kind, unit) = match setting.values {
            Values::Number(.., Unit::Other(unit)) => ("number", unit.to_owned()),
            Values::Number(.., unit) => ("number", format!("{unit:?}")),
            Values::Rate => ("number", "Messages per second".to_owned()),
            Values::Flag => ("boolean", String::new()),
            _ => ("string", String::new()),
        };
        let (key, is_policy_key) = (&setting.name[2..], setting.policy_key().is_some());
        file += &format!("  ['{key}', '{kind}', '{unit}', {is_policy_key}],\n");
    }
    check_generated("src/admin/console/web/lib/queue-settings.js", &(file + "];\n"));
}

#[test]
fn each_setting_is_in_the_manual() {
    let page = include_str!("../../../docs/reference/queues.md");
    for setting in SETTINGS {
        assert!(page.contains(&format!("\n| `{}` |", setting.name)), "{}", setting.name);
        assert!(
            setting.policy_key().is_none_or(|key| page.contains(&format!("`{key}`"))),
            "{}",
            setting.name
        );
    }
}

//! Checks the dependencies between the engine's components against the numbered table in
//! docs/internals/architecture.md.
//!
//! A component is a top-level module of the engine. It may name only components from earlier rows, so there
//! is no cycle. Tests and comments are exempt.

use super::arrows::PAGE;
use super::files::Text;
use super::finding::{Finding, Rule};

const ENGINE: &str = "src/core/engine/";

/// The components in the table's rows, which have the form ``| 1 | `name` | ... |``.
fn layers(page: &str) -> Vec<&str> {
    let rows = page.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let name = |cells: Vec<_>| match cells[..] {
        ["", number, name, ..] if str::parse::<u32>(number).is_ok() => {
            str::strip_prefix(name, '`')?.strip_suffix('`')
        }
        _ => None,
    };
    rows.filter_map(name).collect()
}

/// The component that a source file belongs to.
fn component(path: &str) -> Option<&str> {
    let path = path.strip_prefix(ENGINE)?.strip_suffix(".rs")?;
    let is_test = path.split('/').any(|part| part == "tests" || part == "golden");
    path.split('/').next().filter(|name| *name != "lib" && !is_test)
}

/// The first segment of each path in a line that starts at the crate's root. `depth` is the number of `super`
/// segments that lead there.
fn used_names(line: &str, depth: usize) -> impl Iterator<Item = &str> {
    let upwards = "super::".repeat(depth);
    let rests: Vec<_> = line.split("crate::").skip(1).chain(line.split(&upwards).skip(1)).collect();
    rests
        .into_iter()
        .map(|rest| rest.split(|it: char| !it.is_alphanumeric() && it != '_').next().unwrap_or_default())
}

pub fn check(page: &str, texts: &[Text]) -> Vec<Finding> {
    let layers = layers(page);
    let mut findings = Vec::new();
    for (text, own) in texts.iter().filter_map(|text| Some((text, component(&text.path)?))) {
        let Some(layer) = layers.iter().position(|name| *name == own) else {
            findings.push(Finding::fault(
                Rule::Arrow,
                &text.path,
                0,
                format!("{PAGE} does not list the component `{own}`"),
            ));
            continue;
        };
        let depth = text.path[ENGINE.len()..].trim_end_matches("/mod.rs").split('/').count();
        let code = text.text.lines().take_while(|line| *line != "mod tests {").enumerate();
        for (index, line) in code.filter(|(_, line)| !line.trim_start().starts_with("//")) {
            for used in used_names(line, depth).filter(|used| !layers[..=layer].contains(used)) {
                let words =
                    format!("`{own}` uses `crate::{used}`, expected only components before it in {PAGE}");
                findings.push(Finding::fault(Rule::Arrow, &text.path, index + 1, words));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines with findings in one file of the engine.
    fn faults(path: &str, text: &str) -> Vec<usize> {
        let page = "| Layer | Component |\n|---|---|\n| 1 | `store` |\n| 2 | `queue` |\n";
        let texts = [Text { path: format!("{ENGINE}{path}"), text: text.to_owned() }];
        check(page, &texts).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn a_component_may_use_itself_and_lower_ones() {
        assert_eq!(
            faults("queue/cell.rs", "use crate::store::Log;\nuse crate::queue::Queues;\nuse super::X;"),
            [0; 0]
        );
    }

    #[test]
    fn every_way_to_a_higher_component_is_a_fault() {
        let text = "use crate::queue::X;\nuse crate::Broker;\nuse crate::{queue};\nsuper::super::queue::f();";
        assert_eq!(faults("store/log.rs", text), [1, 2, 3, 4]);
        assert_eq!(faults("store/mod.rs", "use super::queue::X;"), [1]);
    }

    #[test]
    fn comments_and_tests_are_exempt() {
        assert_eq!(
            faults("store/log.rs", "/// [`crate::Broker`]\nmod tests {\n    use crate::queue::X;"),
            [0; 0]
        );
        assert_eq!(faults("tests/mod.rs", "use crate::Broker;"), [0; 0]);
    }

    #[test]
    fn an_unlisted_component_is_a_fault() {
        assert_eq!(faults("bridges.rs", ""), [0]);
    }
}

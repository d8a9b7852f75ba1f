//! Checks the dependencies between the engine's components, and between the parts of its cluster component, against
//! the numbered tables in the manual.
//!
//! A module may name only modules from earlier rows, so there is no cycle. Tests and comments are exempt.

use super::arrows::PAGE;
use super::files::Text;
use super::finding::{Finding, Rule};

/// A module whose children are ordered.
pub struct Order {
    /// The page that has the table.
    pub page: &'static str,
    directory: &'static str,
    module: &'static str,
}

pub const ENGINE: Order = Order { page: PAGE, directory: "src/core/engine/", module: "crate::" };
pub const CLUSTER: Order = Order {
    page: "docs/internals/cluster-engine.md",
    directory: "src/core/engine/cluster/",
    module: "crate::cluster::",
};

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
fn component<'a>(directory: &str, path: &'a str) -> Option<&'a str> {
    let path = path.strip_prefix(directory)?.strip_suffix(".rs")?;
    let is_test = path.split('/').any(|part| part == "tests" || part == "golden");
    path.split('/').next().filter(|name| !matches!(*name, "lib" | "mod") && !is_test)
}

/// The first segment of each path in a line that starts at `module`. `depth` is the number of `super`
/// segments that lead there.
fn used_names<'a>(line: &'a str, module: &str, depth: usize) -> impl Iterator<Item = &'a str> {
    let upwards = "super::".repeat(depth);
    let rests: Vec<_> = line.split(module).skip(1).chain(line.split(&upwards).skip(1)).collect();
    rests
        .into_iter()
        .map(|rest| rest.split(|it: char| !it.is_alphanumeric() && it != '_').next().unwrap_or_default())
}

/// Whether a line begins an inherent `impl` of a type that the file imports with a statement that begins with `import`.
fn extends_imported_type(line: &str, file: &str, import: &str) -> bool {
    let header = line.strip_suffix(" {").filter(|it| it.starts_with("impl") && !it.contains(" for "));
    let Some(name) = header.and_then(|it| it.split_once(' ')?.1.split('<').next()) else { return false };
    let statements = file.split(import).skip(1).filter_map(|rest| rest.split(';').next());
    statements.flat_map(|it| it.split(|it: char| !it.is_alphanumeric())).any(|word| word == name)
}

pub fn check(&Order { page, directory, module }: &Order, table: &str, texts: &[Text]) -> Vec<Finding> {
    let layers = layers(table);
    let mut findings = Vec::new();
    for (text, own) in texts.iter().filter_map(|text| Some((text, component(directory, &text.path)?))) {
        let Some(layer) = layers.iter().position(|name| *name == own) else {
            findings.push(Finding::fault(
                Rule::Arrow,
                &text.path,
                0,
                format!("{page} does not list the component `{own}`"),
            ));
            continue;
        };
        let depth = text.path[directory.len()..].trim_end_matches("/mod.rs").split('/').count();
        let code = text.text.lines().take_while(|line| *line != "mod tests {").enumerate();
        for (index, line) in code.filter(|(_, line)| !line.trim_start().starts_with("//")) {
            // A lower part could call such methods without naming the part that has them.
            if module == CLUSTER.module && extends_imported_type(line, &text.text, &format!("use {module}")) {
                let words = format!(
                    "`{own}` adds methods to a type of another part, expected functions or a type of its own"
                );
                findings.push(Finding::fault(Rule::Arrow, &text.path, index + 1, words));
            }
            for used in used_names(line, module, depth).filter(|used| !layers[..=layer].contains(used)) {
                let words =
                    format!("`{own}` uses `{module}{used}`, expected only components before it in {page}");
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
        let texts = [Text { path: format!("{}{path}", ENGINE.directory), text: text.to_owned() }];
        check(&ENGINE, page, &texts).iter().map(|finding| finding.line).collect()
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
    fn a_part_of_the_cluster_neither_uses_a_later_part_nor_extends_an_earlier_one() {
        let page = "| 1 | `wire` |\n| 2 | `link` |\n| 3 | `client` |\n";
        let text = "use crate::cluster::wire::{A, B};\nuse crate::cluster::client::C;\nimpl B {\nimpl T for A {\nimpl D {";
        let texts = [Text { path: format!("{}link/peer.rs", CLUSTER.directory), text: text.to_owned() }];
        assert_eq!(Vec::from_iter(check(&CLUSTER, page, &texts).iter().map(|finding| finding.line)), [2, 3]);
    }

    #[test]
    fn an_unlisted_component_is_a_fault() {
        assert_eq!(faults("bridges.rs", ""), [0]);
    }
}

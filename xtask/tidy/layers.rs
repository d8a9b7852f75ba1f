//! Checks the dependencies inside the kernel, the engine, its cluster component and the operator against the numbered
//! tables in the manual.
//!
//! A module may name only modules from its own row and from earlier rows. A row can list a nested part, such as
//! `queue/entries`, and the row of `queue` then stands for the rest of that module. Tests and comments are exempt.

use super::arrows::PAGE;
use super::files::Text;
use super::finding::{Finding, Rule};

/// A module whose parts are ordered.
pub struct Order {
    /// The page that has the table.
    pub page: &'static str,
    /// The table is the first numbered one after this text.
    heading: &'static str,
    directory: &'static str,
    module: &'static str,
}

const KERNEL: Order = Order {
    page: PAGE,
    heading: "## The kernel's modules",
    directory: "src/core/kernel/",
    module: "crate::",
};
const ENGINE: Order = Order {
    page: PAGE,
    heading: "## The engine's components",
    directory: "src/core/engine/",
    module: "crate::",
};
const CLUSTER: Order = Order {
    page: "docs/internals/cluster-engine.md",
    heading: "",
    directory: "src/core/engine/cluster/",
    module: "crate::cluster::",
};
const OPERATOR: Order =
    Order { page: PAGE, heading: "## The operator's modules", directory: "operator/", module: "crate::" };
pub const ORDERS: &[Order] = &[KERNEL, ENGINE, CLUSTER, OPERATOR];

/// The parts in a table, each with the index of its row.
struct Layers<'a>(Vec<(usize, &'a str)>);

impl<'a> Layers<'a> {
    /// Reads rows of the form ``| 1 | `name`, `other/nested` | ... |``.
    fn parse(page: &'a str, heading: &str) -> Layers<'a> {
        let names = |line: &'a str| {
            let mut cells = line.strip_prefix('|')?.split('|');
            cells.next()?.trim().parse::<u32>().ok()?;
            Some(cells.next()?.split('`').skip(1).step_by(2))
        };
        let lines = page.split_once(heading).unwrap_or_default().1.lines();
        let rows = lines.skip_while(|line| names(line).is_none()).map_while(names);
        Layers(rows.enumerate().flat_map(|(row, names)| names.map(move |name| (row, name))).collect())
    }

    /// The innermost part that contains a path.
    fn find(&self, path: &[&str]) -> Option<(usize, &'a str)> {
        let containing = self.0.iter().filter(|(_, name)| path.starts_with(&Vec::from_iter(name.split('/'))));
        containing.max_by_key(|(_, name)| name.len()).copied()
    }
}

/// The module path of a source file below `directory`. `None` for tests and for the root.
fn module_path<'a>(directory: &str, file: &'a str) -> Option<Vec<&'a str>> {
    let file = file.strip_prefix(directory)?.strip_suffix(".rs")?;
    let path = Vec::from_iter(file.trim_end_matches("/mod").split('/'));
    let is_test = path.iter().any(|part| matches!(*part, "tests" | "golden"));
    (!is_test && !matches!(file, "lib" | "main" | "mod")).then_some(path)
}

/// The paths below `module` that a line of the module `own` names. A path ends before a group in braces.
fn used_paths<'a>(line: &'a str, module: &str, own: &[&'a str]) -> Vec<Vec<&'a str>> {
    // A visibility names a module without depending on it.
    let line = line.split_once("pub(in ").and_then(|(_, rest)| rest.split_once(')')).map_or(line, |it| it.1);
    let resolve = |word: &'a str| {
        if let Some(path) = word.strip_prefix(module) {
            return Some(path.split("::").collect());
        }
        let upwards = word.matches("super::").count();
        let base = &own[..own.len().checked_sub(upwards).filter(|_| upwards > 0)?];
        Some(base.iter().copied().chain(word.split("::").skip(upwards)).collect())
    };
    line.split(|it: char| !it.is_alphanumeric() && !"_:".contains(it)).filter_map(resolve).collect()
}

/// Whether a line begins an inherent `impl` of a type that the file imports with a statement that begins with `import`.
fn extends_imported_type(line: &str, file: &str, import: &str) -> bool {
    let header = line.strip_suffix(" {").filter(|it| it.starts_with("impl") && !it.contains(" for "));
    let Some(name) = header.and_then(|it| it.split_once(' ')?.1.split('<').next()) else { return false };
    let statements = file.split(import).skip(1).filter_map(|rest| rest.split(';').next());
    statements.flat_map(|it| it.split(|it: char| !it.is_alphanumeric())).any(|word| word == name)
}

pub fn check(
    &Order { page, heading, directory, module }: &Order,
    table: &str,
    texts: &[Text],
) -> Vec<Finding> {
    let layers = Layers::parse(table, heading);
    let mut findings = Vec::new();
    for (text, path) in texts.iter().filter_map(|text| Some((text, module_path(directory, &text.path)?))) {
        let Some((layer, own)) = layers.find(&path) else {
            findings.push(Finding::fault(
                Rule::Arrow,
                &text.path,
                0,
                format!("{page} does not list the component `{}`", path[0]),
            ));
            continue;
        };
        let code = text.text.lines().take_while(|line| *line != "mod tests {").enumerate();
        for (index, line) in code.filter(|(_, line)| !line.trim_start().starts_with("//")) {
            // A lower part could call such methods without naming the part that has them.
            if module == CLUSTER.module && extends_imported_type(line, &text.text, &format!("use {module}")) {
                let words = format!(
                    "`{own}` adds methods to a type of another part, expected functions or a type of its own"
                );
                findings.push(Finding::fault(Rule::Arrow, &text.path, index + 1, words));
            }
            let is_above = |used: &&Vec<&str>| layers.find(used).is_none_or(|(row, _)| row > layer);
            for used in used_paths(line, module, &path).iter().filter(is_above).map(|used| used.join("::")) {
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
        let page = "| 1 | `bridges` |\n## The engine's components\n| Layer | Component |\n|---|---|\n\
            | 1 | `store`, `model` |\n| 2 | `queue/entries` |\n| 3 | `queue` |\n\n| 4 | `bridges` |\n";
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
    fn the_modules_of_one_row_may_use_each_other() {
        assert_eq!(faults("store/log.rs", "use crate::model::X;"), [0; 0]);
    }

    #[test]
    fn a_nested_part_may_not_use_the_rest_of_its_parent() {
        let text = "use super::X;\nuse crate::queue::entries::{A, B};\npub(in crate::queue) fn f() {}\n\
            use super::super::X;\nuse crate::queue::cell::X;\nuse crate::queue::{A, B};";
        assert_eq!(faults("queue/entries/page.rs", text), [4, 5, 6]);
        assert_eq!(faults("queue/entries/mod.rs", "use super::X;"), [1]);
        assert_eq!(faults("queue/cell.rs", "use super::entries::X;"), [0; 0]);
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

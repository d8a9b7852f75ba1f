//! Checks that no Python file imports a test file. Shared code belongs in a module that has no tests.

use super::files::Text;
use super::finding::{Finding, Rule};

/// Returns a finding for each line of a Python file that imports a module named `test_*`.
pub fn check(text: &Text) -> Vec<Finding> {
    if !text.path.ends_with(".py") {
        return Vec::new();
    }
    let advice = "imports a test file; move the shared code to a module beside it, or to tests/support";
    let lines = text.text.lines().enumerate().filter(|(_, line)| imports_test(line));
    lines.map(|(index, _)| Finding::fault(Rule::Import, &text.path, index + 1, advice)).collect()
}

/// The imported names count too, because `b` can be a module in `from a import b`.
fn imports_test(line: &str) -> bool {
    let code = line.split('#').next().unwrap_or(line).trim_start();
    let is_import = code.starts_with("import ") || (code.starts_with("from ") && code.contains(" import "));
    is_import && code.split([' ', '.', ',', '(']).any(|word| word.starts_with("test_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, line: &str) -> usize {
        check(&Text { path: path.to_owned(), text: line.to_owned() }).len()
    }

    #[test]
    fn each_form_of_import_is_found() {
        for line in ["from a.test_b import c", "from a import b, test_c", "    import a.test_b"] {
            assert_eq!(count("tests/a.py", line), 1, "{line}");
        }
    }

    #[test]
    fn other_lines_and_other_files_pass() {
        for line in ["from a import latest_b", "import a  # for test_b", "from test_a to test_b"] {
            assert_eq!(count("tests/a.py", line), 0, "{line}");
        }
        assert_eq!(count("tests/README.md", "import a.test_b"), 0);
    }
}

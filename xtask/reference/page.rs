//! Builds a Markdown page from blocks, and wraps its text.

/// The maximum line length of the manual.
const WIDTH: usize = 120;

/// A Markdown page. Blocks are separated by blank lines.
pub struct Page {
    blocks: Vec<String>,
}

impl Page {
    /// Starts a page with its title, and a notice that names the files that it is generated from.
    pub fn new(title: &str, source: &str) -> Self {
        let notice = format!("<!-- Generated from {source} by `cargo xtask reference`. Do not edit. -->");
        Self { blocks: vec![format!("# {title}"), notice] }
    }

    /// Adds a heading. Level 1 is the page's title.
    pub fn heading(&mut self, level: usize, text: &str) {
        self.blocks.push(format!("{} {text}", "#".repeat(level)));
    }

    /// Adds a paragraph.
    pub fn paragraph(&mut self, text: &str) {
        self.blocks.push(wrap(text, "", ""));
    }

    /// Adds a bulleted list.
    pub fn list(&mut self, items: impl IntoIterator<Item = String>) {
        let items: Vec<_> = items.into_iter().map(|item| wrap(&item, "- ", "  ")).collect();
        self.blocks.push(items.join("\n"));
    }

    /// Adds a YAML code block.
    pub fn yaml(&mut self, lines: &[&str]) {
        self.blocks.push(format!("```yaml\n{}\n```", lines.join("\n")));
    }

    /// Returns the page's text.
    pub fn finish(self) -> String {
        self.blocks.join("\n\n") + "\n"
    }
}

/// Wraps `text`. The first line starts with `prefix`, and the other lines with `indent`.
fn wrap(text: &str, prefix: &str, indent: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            None => lines.push(format!("{prefix}{word}")),
            Some(line) if line.len() + 1 + word.len() <= WIDTH || starts_block(word) => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) => lines.push(format!("{indent}{word}")),
        }
    }
    lines.join("\n")
}

/// Whether Markdown would start a list, a heading or a quote if a line began with this word.
fn starts_block(word: &str) -> bool {
    matches!(word, "-" | "+" | "*" | "#" | ">" | "1." | "1)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_item_continues_on_an_indented_line() {
        let full = "x".repeat(WIDTH - 4);
        assert_eq!(wrap(&format!("{full}\na b"), "- ", "  "), format!("- {full} a\n  b"));
    }

    #[test]
    fn wrapping_does_not_start_a_list() {
        let full = "x".repeat(WIDTH);
        assert_eq!(wrap(&format!("{full} 1. Next"), "", ""), format!("{full} 1.\nNext"));
    }
}

//! Generates the configuration reference from the keys and comments of config/broker.yaml.
//!
//! The file's first comment is the introduction. Every key needs a comment directly above it, where `[reload]`
//! marks the key or its whole section as reloadable. The number of spaces after `#` determines what a comment
//! line is:
//!
//! - 1: prose.
//! - 3: a field of the list's entries, as its name, at least two spaces and its description.
//! - 5: a field nested in the last such field.
//! - 6 or more: the continuation of a field's description.
//! - 2 or 4: an example for the preceding key.

use super::Error;
use super::page::Page;

const RELOAD_MARK: &str = "[reload]";

/// A section, or a key with a value.
#[derive(Default)]
struct Key<'a> {
    /// The dotted path, such as `limits.connections`.
    path: String,
    /// The default, if it is on the key's line.
    value: &'a str,
    /// The lines of the default, if it is a block list.
    block: Vec<&'a str>,
    description: String,
    /// Whether a reload applies the key.
    reloads: bool,
    /// The path and the description of each field of the list's entries.
    fields: Vec<(String, String)>,
    example: Vec<&'a str>,
}

impl Key<'_> {
    fn is_section(&self) -> bool {
        self.value.is_empty() && self.block.is_empty()
    }

    /// Adds a line of the comment above the key. `text` follows `#` and `spaces` spaces.
    fn add_comment(&mut self, spaces: usize, text: &str) -> Result<(), &'static str> {
        match spaces {
            0 | 1 => {
                self.reloads |= text.contains(RELOAD_MARK);
                self.description += &format!(" {}", text.replace(RELOAD_MARK, ""));
            }
            3 | 5 => {
                let (name, description) =
                    text.split_once("  ").ok_or("expected a field name, two spaces and a description")?;
                let path = if spaces == 3 {
                    name.to_owned()
                } else {
                    let (last, _) = self.fields.last().ok_or("the nested field has no parent field")?;
                    format!("{}.{name}", last.split('.').next().unwrap_or(last))
                };
                self.fields.push((path, description.trim().to_owned()));
            }
            _ => {
                self.fields.last_mut().ok_or("the indented comment continues no field")?.1 +=
                    &format!(" {text}")
            }
        }
        Ok(())
    }
}

/// Collects keys line by line.
#[derive(Default)]
struct Parser<'a> {
    keys: Vec<Key<'a>>,
    /// The key that the comment being read belongs to.
    next: Key<'a>,
    /// The indices in `keys` of the enclosing sections, outermost first.
    sections: Vec<usize>,
}

impl<'a> Parser<'a> {
    fn read_line(&mut self, line: &'a str) -> Result<(), &'static str> {
        let bare = line.trim_start();
        if let Some(comment) = bare.strip_prefix('#') {
            let text = comment.trim_start();
            match comment.len() - text.len() {
                2 | 4 => {
                    self.keys.last_mut().ok_or("the example follows no key")?.example.push(&comment[2..])
                }
                spaces => self.next.add_comment(spaces, text)?,
            }
        } else if bare.is_empty() {
            self.next = Key::default();
        } else {
            let depth = (line.len() - bare.len()) / 2;
            let is_in_block = |key: &&mut Key| {
                bare.starts_with("- ") || (!key.block.is_empty() && depth >= self.sections.len())
            };
            match self.keys.last_mut().filter(is_in_block) {
                Some(key) => key.block.push(line),
                None => self.read_key(depth, bare)?,
            }
        }
        Ok(())
    }

    fn read_key(&mut self, depth: usize, text: &'a str) -> Result<(), &'static str> {
        let (name, value) = text.split_once(':').ok_or("expected a key or a comment")?;
        let mut key = Key { path: name.to_owned(), value: value.trim(), ..std::mem::take(&mut self.next) };
        if key.description.trim().is_empty() {
            return Err("the key needs a comment directly above it");
        }
        self.sections.truncate(depth);
        if let Some(&index) = self.sections.last() {
            key.path = format!("{}.{name}", self.keys[index].path);
            key.reloads |= self.keys[index].reloads;
        }
        if key.value.is_empty() {
            self.sections.push(self.keys.len());
        }
        self.keys.push(key);
        Ok(())
    }
}

/// Returns the page for the text of config/broker.yaml.
pub fn render(yaml: &str) -> Result<String, Error> {
    let introduction: Vec<&str> = yaml.lines().map_while(|line| line.strip_prefix('#')).collect();
    let mut parser = Parser::default();
    for (index, line) in yaml.lines().enumerate().skip(introduction.len()) {
        parser.read_line(line).map_err(|problem| Error::Configuration { line: index + 1, problem })?;
    }
    let mut page = Page::new("Configuration reference", "config/broker.yaml");
    for paragraph in introduction.split(|line| line.is_empty()) {
        page.paragraph(&paragraph.concat().replace(RELOAD_MARK, "\"reloadable\""));
    }
    for key in &parser.keys {
        render_key(&mut page, key);
    }
    Ok(page.finish())
}

fn render_key(page: &mut Page, key: &Key) {
    page.heading(2 + key.path.matches('.').count(), &format!("`{}`", key.path));
    page.paragraph(&key.description);
    if key.is_section() {
        return;
    }
    // The introduction says that unmarked keys need a restart.
    let mark = if key.reloads { "Reloadable." } else { "" };
    if key.block.is_empty() {
        page.paragraph(&format!("{mark} Default: `{}`", key.value));
    } else {
        page.paragraph(&format!("{mark} Default:"));
        page.yaml(&unindent(&key.block));
    }
    if !key.fields.is_empty() {
        page.paragraph("Fields of each entry:");
        page.list(key.fields.iter().map(|(path, description)| format!("`{path}`: {description}")));
    }
    if !key.example.is_empty() {
        page.paragraph("Example:");
        page.yaml(&key.example);
    }
}

/// Removes the first line's indentation from all lines.
fn unindent<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let indent = lines.first().map_or("", |line| &line[..line.len() - line.trim_start().len()]);
    lines.iter().map(|line| line.strip_prefix(indent).unwrap_or(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page's text from the first key on.
    fn keys(yaml: &str) -> String {
        let page = render(&format!("# Introduction.\n\n{yaml}")).unwrap();
        page[page.find("## ").unwrap()..].replace("\n\n", "\n")
    }

    #[test]
    fn a_reload_mark_covers_its_key_or_its_section() {
        let yaml = "# A. [reload]\na:\n  # B.\n  b: 1 s\n\n# C.\nc:\n  # D\n  # and more. [reload]\n  d: \"x:1\"\n  # E.\n  e: {}\n";
        assert_eq!(
            keys(yaml),
            "## `a`\nA.\n### `a.b`\nB.\nReloadable. Default: `1 s`\n\
             ## `c`\nC.\n### `c.d`\nD and more.\nReloadable. Default: `\"x:1\"`\n\
             ### `c.e`\nE.\nDefault: `{}`\n"
        );
    }

    #[test]
    fn the_introduction_names_the_mark_and_directly_precedes_the_keys() {
        let page = render("# Keys marked [reload] apply at once.\n\n# A.\na: 1\n").unwrap();
        assert!(page.contains("Keys marked \"reloadable\" apply at once.\n\n## `a`"), "{page}");
    }

    #[test]
    fn a_list_has_its_fields_its_default_and_its_example() {
        let yaml = "# A.\n#   b  B\n#      continued.\n#     c  C.\n#     d  D.\na:\n  - b: 1\n    e: 2\n\
                    #  - b: 3\n#    e: 4\n# F.\nf: 0\n";
        assert_eq!(
            keys(yaml),
            "## `a`\nA.\nDefault:\n```yaml\n- b: 1\n  e: 2\n```\n\
             Fields of each entry:\n- `b`: B continued.\n- `b.c`: C.\n- `b.d`: D.\n\
             Example:\n```yaml\n- b: 3\n  e: 4\n```\n\
             ## `f`\nF.\nDefault: `0`\n"
        );
    }

    #[test]
    fn a_malformed_comment_is_reported_with_its_line() {
        let error = |yaml| render(yaml).unwrap_err().to_string();
        assert_eq!(
            error("\n# A.\na: 1\nb: 2\n"),
            "config/broker.yaml:4: the key needs a comment directly above it"
        );
        assert!(
            error("\n# A.\n#   b B.\na: []\n").starts_with("config/broker.yaml:3: expected a field name")
        );
    }
}

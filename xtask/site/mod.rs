//! `cargo xtask site`: builds the manual with mdBook in `target/site`, and checks the links and anchors of the result.
//!
//! The pages are written for a repository browser, so mdBook gets a copy in which two kinds of links are rewritten:
//! those to a `README.md`, which it renames, and those to files outside `docs`, which it does not publish.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use clap::Args;

use crate::dist::{file_name, files_in, recreate};
use crate::machine::{self, MachineError, Need, need, output, works};
use crate::tidy::links::{is_external, links, resolve};

const MDBOOK: Need = Need {
    name: "mdBook 0.5 (`mdbook` in PATH)",
    packages: &[],
    is_there: || works("mdbook", &["--version"]),
};

/// The page of the site to which alerts link.
pub const RUNBOOKS: &str = "operating/alerts.html";

/// Build the manual's site.
#[derive(Args)]
pub struct Arguments {
    /// The URL below which the repository's files can be browsed. Without it, the site gets copies of the linked files.
    #[arg(long, value_name = "URL")]
    source_url: Option<String>,
}

/// Builds and checks the site.
///
/// # Errors
/// mdBook is missing or failed, or a link is broken.
pub fn run(arguments: &Arguments) -> Result<(), MachineError> {
    let root = machine::root();
    need(&MDBOOK, &machine::logs(&root)?)?;
    let (source, site) = (root.join("target/site-source"), root.join("target/site"));
    stage(&root, &source, arguments.source_url.as_deref())?;
    output(Command::new("mdbook").arg("build").env("MDBOOK_BOOK__SRC", &source).current_dir(&root))?;

    let mut files = BTreeMap::new();
    for path in paths_below(&site)? {
        let html = if path.ends_with(".html") { machine::read(&site.join(&path))? } else { String::new() };
        files.insert(path, html);
    }
    let mut errors = broken_links(&files);
    if !files.contains_key(RUNBOOKS) {
        errors.push(format!("{RUNBOOKS}: alerts link to this page, but it does not exist"));
    }
    errors.iter().for_each(|error| println!("{error}"));
    println!("site: {} files in {}, {} broken links", files.len(), site.display(), errors.len());
    if errors.is_empty() { Ok(()) } else { Err(MachineError::Program("checking the links".to_owned())) }
}

/// The relative paths of all files in a directory and its subdirectories.
fn paths_below(directory: &Path) -> Result<Vec<String>, MachineError> {
    let list = output(Command::new("find").args([".", "-type", "f"]).current_dir(directory))?;
    Ok(list.lines().map(|path| path.trim_start_matches("./").to_owned()).collect())
}

/// Copies `docs` to `source`, with rewritten links.
fn stage(root: &Path, source: &Path, source_url: Option<&str>) -> Result<(), MachineError> {
    recreate(source)?;
    for path in paths_below(&root.join("docs"))? {
        let original = root.join("docs").join(&path);
        if !path.ends_with(".md") || path == "SUMMARY.md" {
            machine::copy(&original, &source.join(&path))?;
            continue;
        }
        let (page, copies) = rewrite(&path, &machine::read(&original)?, source_url);
        machine::write(&source.join(&path), &page)?;
        for copy in copies {
            let linked = root.join(&copy);
            let text = if linked.is_dir() {
                files_in(&linked)?.iter().map(|file| format!("{copy}/{}\n", file_name(file))).collect()
            } else {
                machine::read(&linked)?
            };
            machine::write(&source.join(copy_path(&copy)), &text)?;
        }
    }
    Ok(())
}

/// Where the site has its copy of a file. With this extension, a browser shows the file instead of downloading it.
fn copy_path(path: &str) -> String {
    // mdBook takes any link that contains `.md` for a link to a page.
    format!("files/{}.txt", path.trim_end_matches(".md"))
}

/// Returns the page `docs/PATH` with the links for the site, and the files of which the site needs a copy.
fn rewrite(path: &str, text: &str, source_url: Option<&str>) -> (String, Vec<String>) {
    let (mut page, mut copies) = (text.to_owned(), Vec::new());
    for (_, target) in links(text).into_iter().filter(|(_, target)| !is_external(target)) {
        let (place, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
        let Some(linked) = resolve(&format!("docs/{path}"), place) else { continue };
        let replacement = if linked.starts_with("docs/") {
            target.replace("README.md", "index.md")
        } else if let Some(url) = source_url {
            format!("{}/{linked}{anchor}", url.trim_end_matches('/'))
        } else {
            copies.push(linked.clone());
            "../".repeat(path.matches('/').count()) + &copy_path(&linked)
        };
        page = page.replace(&format!("]({target})"), &format!("]({replacement})"));
    }
    (page, copies)
}

/// Describes each link or image whose file or anchor is missing. `files` maps the site's paths to their HTML.
fn broken_links(files: &BTreeMap<String, String>) -> Vec<String> {
    let mut errors = Vec::new();
    for (path, html) in files {
        for target in ["<a href=\"", "<img src=\""].into_iter().flat_map(|start| html.split(start).skip(1)) {
            let target = target.split('"').next().unwrap_or_default();
            let (place, anchor) = target.split_once('#').unwrap_or((target, ""));
            let linked = resolve(path, place).and_then(|linked| files.get(&linked));
            let exists =
                linked.is_some_and(|html| anchor.is_empty() || html.contains(&format!(" id=\"{anchor}\"")));
            if !exists && !is_external(target) {
                errors.push(format!("{path}: '{target}' is not a file or heading of the site"));
            }
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_to_a_readme_and_out_of_the_manual_are_rewritten() {
        let text =
            "[a](../README.md#x) [b](b.md) [c](#c) [d](../../README.md#y) [e](https://example.org/README.md)";
        let expected = |outside| {
            format!("[a](../index.md#x) [b](b.md) [c](#c) [d]({outside}) [e](https://example.org/README.md)")
        };
        assert_eq!(
            rewrite("part/a.md", text, None),
            (expected("../files/README.txt"), vec!["README.md".into()])
        );
        assert_eq!(
            rewrite("part/a.md", text, Some("https://example.org/v1/")),
            (expected("https://example.org/v1/README.md#y"), vec![])
        );
    }

    #[test]
    fn missing_pages_anchors_and_images_are_found() {
        let count = |html: &str| {
            let files = [("part/a.html", html), ("b.html", r#"<h2 id="here">"#)];
            broken_links(&files.map(|(path, html)| (path.to_owned(), html.to_owned())).into()).len()
        };
        assert_eq!(
            count(r##"<a href="../b.html#here"><a href="#own" id="own"><a href="https://example.org">"##),
            0
        );
        assert_eq!(
            count(r##"<a href="b.html"><a href="../b.html#her"><a href="#here"><img src="c.svg">"##),
            4
        );
    }
}

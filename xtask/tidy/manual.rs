//! Checks that the manual's table of contents lists every page, and that the manual and its guides stay short.
//!
//! A word is a token with a letter or digit, so examples count, but table bars and bullets do not. A long guide is an
//! error, because it can be split. A long manual only gets a note, so that the limit never displaces a fact.

use super::files::Text;
use super::finding::{Finding, Rule, Weight};
use super::links::{links, resolve};

const SUMMARY: &str = "docs/SUMMARY.md";
const MANUAL_WORDS_MAX: usize = 110_000;
const GUIDE_WORDS_MAX: usize = 1_200;
/// The titles of the parts whose pages are not guides.
const LOOK_UP_PARTS: [&str; 2] = ["Reference", "Contribute"];

/// Reports unlisted pages and exceeded limits.
pub fn check(texts: &[Text]) -> Vec<Finding> {
    let summary = texts.iter().find(|text| text.path == SUMMARY).map_or("", |text| &text.text);
    let (mut findings, mut total) = (Vec::new(), 0);
    let listed = listed_pages(summary);
    for Text { path, text } in
        texts.iter().filter(|text| text.path.starts_with("docs/") && text.path.ends_with(".md"))
    {
        let words = text.split_whitespace().filter(|token| token.contains(char::is_alphanumeric)).count();
        total += words;
        match listed.iter().find(|(page, _)| page == path) {
            None if path != SUMMARY => {
                findings.push(Finding::fault(
                    Rule::Link,
                    path,
                    0,
                    format!("{SUMMARY} does not list this page"),
                ));
            }
            Some((_, part)) if words > GUIDE_WORDS_MAX && !LOOK_UP_PARTS.contains(part) => {
                let message = format!(
                    "{words} words with a letter or digit, expected at most {GUIDE_WORDS_MAX} in a guide"
                );
                findings.push(Finding::fault(Rule::Length, path, 0, message));
            }
            _ => {}
        }
    }
    if total > MANUAL_WORDS_MAX {
        let message = format!(
            "{total} words with a letter or digit, expected at most {MANUAL_WORDS_MAX} in the manual"
        );
        findings.push(Finding { weight: Weight::Note, ..Finding::fault(Rule::Length, "docs", 0, message) });
    }
    findings
}

/// The path of each page in the table of contents, with the title of its part.
fn listed_pages(summary: &str) -> Vec<(String, &str)> {
    let (mut pages, mut part) = (Vec::new(), "");
    for line in summary.lines() {
        part = line.strip_prefix("# ").unwrap_or(part);
        pages.extend(links(line).iter().filter_map(|(_, target)| Some((resolve(SUMMARY, target)?, part))));
    }
    pages
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(path: &str, words: usize) -> Vec<Weight> {
        let summary = "# Start\n- [A](guide.md)\n# Reference\n- [B](table.md)\n";
        let texts = [
            Text { path: SUMMARY.into(), text: summary.into() },
            Text { path: path.into(), text: "| word ".repeat(words) },
        ];
        check(&texts).into_iter().map(|finding| finding.weight).collect()
    }

    #[test]
    fn a_guide_has_its_own_limit_and_the_reference_counts_towards_the_total() {
        assert!(reported("docs/guide.md", GUIDE_WORDS_MAX).is_empty());
        assert_eq!(reported("docs/guide.md", GUIDE_WORDS_MAX + 1), [Weight::Fault]);
        assert!(reported("docs/table.md", GUIDE_WORDS_MAX + 1).is_empty());
        assert_eq!(reported("docs/table.md", MANUAL_WORDS_MAX), [Weight::Note]);
    }

    #[test]
    fn every_page_of_the_manual_must_be_listed() {
        assert_eq!(reported("docs/other.md", 1), [Weight::Fault]);
        assert!(reported("README.md", 1).is_empty());
    }
}

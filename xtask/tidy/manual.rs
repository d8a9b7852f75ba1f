//! Checks that the manual's table of contents lists every page, and notes long guides.
//!
//! A word is a token with a letter or digit, so examples count, but table bars and bullets do not. A long guide only
//! gets a note, so that a word count never displaces a fact or a reason.

use super::files::Text;
use super::finding::{Finding, Rule};
use super::links::{links, resolve};

const SUMMARY: &str = "docs/SUMMARY.md";
const LONG_GUIDE_WORDS: usize = 1_200;
/// The titles of the parts whose pages are not guides.
const LOOK_UP_PARTS: [&str; 2] = ["Reference", "Contribute"];

/// Reports unlisted pages and long guides.
pub fn check(texts: &[Text]) -> Vec<Finding> {
    let summary = texts.iter().find(|text| text.path == SUMMARY).map_or("", |text| &text.text);
    let mut findings = Vec::new();
    let listed = listed_pages(summary);
    for Text { path, text } in
        texts.iter().filter(|text| text.path.starts_with("docs/") && text.path.ends_with(".md"))
    {
        let words = text.split_whitespace().filter(|token| token.contains(char::is_alphanumeric)).count();
        match listed.iter().find(|(page, _)| page == path) {
            None if path != SUMMARY => {
                findings.push(Finding::fault(
                    Rule::Link,
                    path,
                    0,
                    format!("{SUMMARY} does not list this page"),
                ));
            }
            Some((_, part)) if words > LONG_GUIDE_WORDS && !LOOK_UP_PARTS.contains(part) => {
                let message = format!("{words} words; split the guide if it has more than one topic");
                findings.push(Finding::note(Rule::Length, path, message));
            }
            _ => {}
        }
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
    use super::super::finding::Weight;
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
    fn a_long_guide_gets_a_note_and_a_long_reference_does_not() {
        assert!(reported("docs/guide.md", LONG_GUIDE_WORDS).is_empty());
        assert_eq!(reported("docs/guide.md", LONG_GUIDE_WORDS + 1), [Weight::Note]);
        assert!(reported("docs/table.md", LONG_GUIDE_WORDS + 1).is_empty());
    }

    #[test]
    fn every_page_of_the_manual_must_be_listed() {
        assert_eq!(reported("docs/other.md", 1), [Weight::Fault]);
        assert!(reported("README.md", 1).is_empty());
    }
}

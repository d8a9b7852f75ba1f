//! Regular expressions for names, in policies, permissions and searches.
//!
//! The `regex` crate matches in linear time, and supports most patterns. Some need more, for example those
//! with look-ahead such as `^(?!amq\.)`. They are matched by backtracking, which gives up after a limited
//! number of steps.

use std::fmt;

/// The most steps for one name. A name has up to 255 bytes, and a look-ahead from each of them needs some
/// hundreds.
const MAX_STEPS: usize = 10_000;

/// The most bytes in a pattern that needs backtracking.
const MAX_TEXT: usize = 1024;
/// The most instructions that such a pattern compiles to. Its parts are compiled one by one, each with this
/// limit.
const MAX_INSTRUCTIONS: usize = 10_000;

/// The pattern needs too many steps for this name, so it is not known whether it matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("matching the pattern against the name takes more than {MAX_STEPS} steps")]
pub struct TooManySteps;

/// A regular expression for names. Cloning is cheap.
#[derive(Clone)]
pub struct Pattern(Kind);

#[derive(Clone)]
enum Kind {
    Linear(regex::Regex),
    Backtracking(fancy_regex::Regex),
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match &self.0 {
            Kind::Linear(pattern) => pattern.as_str(),
            Kind::Backtracking(pattern) => pattern.as_str(),
        };
        f.debug_tuple("Pattern").field(&text).finish()
    }
}

impl Pattern {
    /// Compile a pattern, to `size` bytes at most. `ignore_case` makes capital and small letters equal.
    ///
    /// # Errors
    /// What is wrong with the pattern, as text for people.
    pub fn new(text: &str, size: usize, ignore_case: bool) -> Result<Pattern, String> {
        let text = &*with_quotations_escaped(text);
        // For all of Unicode, each `\w` takes some 45 KB. In RabbitMQ it stands for ASCII only.
        Pattern::compile(text, size, ignore_case).or_else(|reason| match with_ascii_classes(text) {
            ascii if ascii == text => Err(reason),
            ascii => Pattern::compile(&ascii, size, ignore_case).map_err(|_| reason),
        })
    }

    fn compile(text: &str, size: usize, ignore_case: bool) -> Result<Pattern, String> {
        let linear = regex::RegexBuilder::new(text).case_insensitive(ignore_case).size_limit(size).build();
        let error = match linear {
            Ok(pattern) => return Ok(Pattern(Kind::Linear(pattern))),
            Err(error) => error,
        };
        // The error has several lines, and the last one says what is wrong.
        let drawing = error.to_string();
        let reason = drawing.lines().last().unwrap_or_default().trim_start_matches("error: ");
        // If the crate regex does not support a construct, the other crate has the better message.
        let is_known = !reason.contains("not supported");
        if !matches!(error, regex::Error::Syntax(_)) {
            return Err(reason.to_owned());
        }
        if text.len() > MAX_TEXT {
            return Err(match is_known {
                true => reason.to_owned(),
                false => format!(
                    "a pattern with look-around may have at most {MAX_TEXT} bytes, not {}",
                    text.len()
                ),
            });
        }
        let backtracking = fancy_regex::RegexBuilder::new(text)
            .case_insensitive(ignore_case)
            .backtrack_limit(MAX_STEPS)
            .delegate_size_limit(size)
            .max_prog_size(MAX_INSTRUCTIONS)
            .build();
        match backtracking {
            Ok(pattern) => Ok(Pattern(Kind::Backtracking(pattern))),
            Err(_) if is_known => Err(reason.to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Whether a name may need too many steps.
    #[must_use]
    pub fn may_give_up(&self) -> bool {
        matches!(self.0, Kind::Backtracking(_))
    }

    /// Whether the pattern is found anywhere in the name.
    ///
    /// # Errors
    /// The name needs too many steps.
    pub fn is_found_in(&self, name: &str) -> Result<bool, TooManySteps> {
        match &self.0 {
            Kind::Linear(pattern) => Ok(pattern.is_match(name)),
            Kind::Backtracking(pattern) => pattern.is_match(name).map_err(|_| TooManySteps),
        }
    }
}

/// The pattern with each `\Q...\E` of PCRE replaced by the escaped text.
fn with_quotations_escaped(text: &str) -> String {
    let (mut result, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        result.push_str(before);
        if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, behind) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            result.push_str(&regex::escape(literal));
            rest = behind;
        } else {
            let (escaped, behind) = after.split_at(after.chars().next().map_or(0, char::len_utf8));
            result.extend(["\\", escaped]);
            rest = behind;
        }
    }
    result + rest
}

/// The pattern with `\w`, `\d` and their opposites narrowed to ASCII.
fn with_ascii_classes(text: &str) -> String {
    let classes =
        [(r"\w", "[[:word:]]"), (r"\W", "[[:^word:]]"), (r"\d", "[[:digit:]]"), (r"\D", "[[:^digit:]]")];
    let narrow = |part: &str| classes.iter().fold(part.to_owned(), |part, (from, to)| part.replace(from, to));
    // An escaped backslash begins no class.
    text.split(r"\\").map(narrow).collect::<Vec<_>>().join(r"\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Result<Pattern, String> {
        Pattern::new(text, 256 * 1024, false)
    }

    fn found(text: &str, name: &str) -> Result<bool, TooManySteps> {
        pattern(text).expect("it is a pattern").is_found_in(name)
    }

    #[test]
    fn patterns_may_look_ahead_and_behind() {
        for (name, expected) in [("orders", true), ("amqorders", true), ("amq.topic", false), ("", true)] {
            assert_eq!(found(r"^(?!amq\.).*", name), Ok(expected), "{name}");
        }
        assert_eq!(found("(?<!old)-orders$", "new-orders"), Ok(true));
        assert_eq!(found("(?<!old)-orders$", "old-orders"), Ok(false));
        assert_eq!(found(r"^(\w+)\.\1$", "a.a"), Ok(true));
    }

    #[test]
    fn a_name_of_full_length_needs_few_steps() {
        let name = "a".repeat(255);
        assert_eq!(found(r"^(?!.*\.dead$)(?!amq\.)\w+$", &name), Ok(true));
        assert_eq!(found("(?=b)", &name), Ok(false));
    }

    #[test]
    fn classes_that_are_too_large_for_unicode_stand_for_ascii() {
        for (text, name, other) in [
            (r"^\w+$", "größe", "a-b"),
            (r"^\w{1,255}$", "size_2", "größe"),
            (r"^[\w-.]+$", "a-b.c", "a,b"),
            (r"^(?!amq)\w{8}\W\d{1,200}\D$", "abcdefgh-12x", "amqdefgh-12x"),
            (r"^\\w\\\w{8}$", r"\w\abcdefgh", r"\a\abcdefgh"),
        ] {
            assert_eq!((found(text, name), found(text, other)), (Ok(true), Ok(false)), "{text}");
        }
    }

    #[test]
    fn steps_have_a_bound() {
        let name = format!("{}!", "a".repeat(254));
        assert_eq!(found("^(?=a)(?:(a|aa)+)+(?!!)$", &name), Err(TooManySteps));
        // Steps that go nowhere, within each other.
        let nested = pattern("^(?:(?:(?:(?:(?=a)){1000}){1000}){1000}){1000}b");
        assert!(nested.is_err() || nested.is_ok_and(|nested| nested.is_found_in(&name) != Ok(true)));
    }

    #[test]
    fn errors_say_what_is_wrong() {
        let reason = |text: &str| pattern(text).expect_err("it is none");
        assert_eq!(reason("("), "unclosed group");
        assert!(reason("(?:(?:a{100}){100}){100}").contains("size limit"));
        assert!(reason(&format!("(?!a){}", "b".repeat(1020))).contains("1024 bytes, not 1025"));
        assert!(!reason("(?!a)(").contains("not supported"));
        assert!(reason(&"(".repeat(100_000)).len() < 200);
    }

    #[test]
    fn letters_may_be_the_same_whatever_their_case() {
        for text in ["^ORD", "^(?!amq)ORD"] {
            let pattern = Pattern::new(text, 1 << 20, true).expect("it is a pattern");
            assert_eq!(pattern.is_found_in("orders"), Ok(true));
        }
    }
}

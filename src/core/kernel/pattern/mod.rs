//! Regular expressions for names, in policies, permissions and searches.
//!
//! The `regex` crate matches in linear time, and supports most patterns. Some need more, for example those
//! with look-ahead such as `^(?!amq\.)`. They are matched by backtracking, which gives up after a limited
//! number of steps.
//!
//! A short pattern can compile to hundreds of kilobytes, and users can store many. A [`Pattern`] therefore owns only its
//! text. Its compiled form (`matcher`) is subject to a limit for the whole process (`cache`).

mod cache;
mod matcher;

use cache::{Cache, Slot};
use std::fmt;
use std::sync::Arc;

/// All compiled patterns together take at most 32 MiB.
static CACHE: Cache = Cache::new(32 << 20);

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
pub struct Pattern {
    syntax: Arc<Syntax>,
    slot: Arc<Slot>,
}

/// A valid pattern, with everything that is needed to compile it again.
struct Syntax {
    text: Box<str>,
    size: usize,
    ignore_case: bool,
    needs_backtracking: bool,
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pattern").field(&self.syntax.text).finish()
    }
}

impl Pattern {
    /// Checks that a pattern compiles to at most `size` bytes. `ignore_case` makes capital and small letters equal.
    ///
    /// # Errors
    /// What is wrong with the pattern, as text for people.
    pub fn new(text: &str, size: usize, ignore_case: bool) -> Result<Pattern, String> {
        let text = &*with_quotations_escaped(text);
        // For all of Unicode, each `\w` takes some 45 KB. In RabbitMQ it stands for ASCII only.
        let syntax =
            Syntax::check(text, size, ignore_case).or_else(|reason| match with_ascii_classes(text) {
                ascii if ascii == text => Err(reason),
                ascii => Syntax::check(&ascii, size, ignore_case).map_err(|_| reason),
            })?;
        Ok(Pattern { syntax: Arc::new(syntax), slot: Arc::default() })
    }

    /// Whether a name may need too many steps.
    #[must_use]
    pub fn may_give_up(&self) -> bool {
        self.syntax.needs_backtracking
    }

    /// Whether the pattern is found anywhere in the name.
    ///
    /// # Errors
    /// The name needs too many steps.
    pub fn is_found_in(&self, name: &str) -> Result<bool, TooManySteps> {
        CACHE.search(&self.syntax, &self.slot, name)
    }
}

impl Syntax {
    /// The size is measured with the `regex` crate, although a matcher is smaller. The size decides whether `\w` stands for
    /// ASCII, so another measure would change what stored patterns match.
    fn check(text: &str, size: usize, ignore_case: bool) -> Result<Syntax, String> {
        let valid = |needs_backtracking| Syntax { text: text.into(), size, ignore_case, needs_backtracking };
        let linear = regex::RegexBuilder::new(text).case_insensitive(ignore_case).size_limit(size).build();
        let Err(error) = linear else { return Ok(valid(false)) };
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
        match backtracking(text, size, ignore_case) {
            Ok(_) => Ok(valid(true)),
            Err(_) if is_known => Err(reason.to_owned()),
            Err(error) => Err(error),
        }
    }
}

fn backtracking(text: &str, size: usize, ignore_case: bool) -> Result<fancy_regex::Regex, String> {
    fancy_regex::RegexBuilder::new(text)
        .case_insensitive(ignore_case)
        .backtrack_limit(MAX_STEPS)
        .delegate_size_limit(size)
        .delegate_dfa_size_limit(matcher::DFA_BYTES)
        .max_prog_size(MAX_INSTRUCTIONS)
        .build()
        .map_err(|error| error.to_string())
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
    fn linear_patterns_match_as_in_the_regex_crate() {
        let texts = [
            "",
            "^$",
            "a|b$",
            r"^(a|ö)+\.\w*$",
            r"\bö",
            r"(?-u:\B)",
            "(?i)Ö",
            "(?m)^b",
            "[^a]",
            "a.{0,200}b",
        ];
        for text in texts {
            let regex = regex::Regex::new(text).unwrap();
            for name in ["", "a", "ö", "aöa", "aö.größe", "a\nb", "a ö b"] {
                assert_eq!(found(text, name), Ok(regex.is_match(name)), "{text} {name}");
            }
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

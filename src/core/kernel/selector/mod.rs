//! Selectors: a consumer says which messages it wants, in the SQL 92 syntax of JMS 1.1, section 3.8.1.
//!
//! ```text
//! text -> lexer: tokens -> parser: a tree of limited depth -> evaluation with each message: true, false or unknown
//! ```
//!
//! A selector is parsed once, when the consumer starts. A comparison with a missing property is unknown, and
//! only messages for which the result is true are selected. Where JMS leaves something open, this follows
//! Apache qpidd: `ESCAPE`, any value in `IN`, and `amqp.` names. The SQL filters of AMQP 1.0 are a second dialect.

mod erlang_term;
mod evaluate;
mod jms_ids;
mod lexer;
mod like;
mod parser;
mod properties;
mod sql;

#[cfg(test)]
mod tests;

pub use evaluate::{Operand, Properties};
pub use properties::MessageProperties;
pub use sql::{Dialect, condition_on};

use crate::ids::Time;
use lexer::Token;
use parser::Expression;
use std::sync::{Arc, LazyLock};

pub(crate) use properties::operand;

/// The most bytes in a selector.
pub const TEXT_MOST: usize = 8 * 1024;

/// How deep parentheses and signs may be nested.
pub const DEPTH_MOST: usize = 64;

/// The most comparisons for one message. A selector does not select a message that needs more.
pub const COMPARISONS_MOST: usize = 1 << 20;

/// The consumer arguments that can have a selector, in all protocols.
pub const ARGUMENTS: [&str; 2] = ["x-filter-jms-selector", "x-apache-selector"];

/// The consumer argument with which the AMQP 0-10 adapter marks a JMS topic subscriber that has a selector.
pub const TOPIC_SUBSCRIBER: &str = "fairlead.topic-subscriber";

/// Why a text is not a selector.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("selector, character {at}: {fault}")]
pub struct SelectorError {
    /// The place of the error, in characters from 1.
    pub at: usize,
    /// What is wrong, and what was expected.
    pub fault: String,
}

/// A parsed selector. Selectors with the same text are equal.
#[derive(Clone, Debug)]
pub struct Selector {
    /// The JMS selector, which is empty if there are only SQL filters.
    text: Arc<str>,
    /// The SQL filters that must also select a message.
    filters: Arc<[String]>,
    tree: Arc<Expression>,
    uses_time: bool,
}

impl PartialEq for Selector {
    fn eq(&self, other: &Selector) -> bool {
        self.text == other.text && self.filters == other.filters
    }
}

/// The encoding of a selector between nodes.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(untagged)]
enum Texts {
    Jms(String),
    WithFilters(String, Vec<String>),
}

impl serde::Serialize for Selector {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let text = self.text.to_string();
        if self.has_filters() { Texts::WithFilters(text, self.filters.to_vec()) } else { Texts::Jms(text) }
            .serialize(to)
    }
}

impl<'de> serde::Deserialize<'de> for Selector {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Selector, D::Error> {
        let (text, filters) = match Texts::deserialize(from)? {
            Texts::Jms(text) => (text, Vec::new()),
            Texts::WithFilters(text, filters) => (text, filters),
        };
        let add = |selector, filter: &String| Selector::with_filter(selector, filter).map(Some);
        let parsed = Selector::parse(&text).and_then(|selector| filters.iter().try_fold(selector, add));
        parsed
            .map_err(serde::de::Error::custom)?
            .ok_or_else(|| serde::de::Error::custom("the selector is empty"))
    }
}

/// The tokens of a text, unless the text is too long.
fn tokens(text: &str, dialect: Dialect) -> Result<Vec<lexer::LocatedToken>, SelectorError> {
    if text.len() > TEXT_MOST {
        return Err(lexer::fault(1, &format!("expected at most {TEXT_MOST} bytes, not {}", text.len())));
    }
    lexer::tokens(text, dialect)
}

impl Selector {
    /// Parse a selector. `None` if the text is empty and so selects everything.
    ///
    /// # Errors
    /// The text is not a selector, longer than [`TEXT_MOST`], or nested deeper than [`DEPTH_MOST`].
    pub fn parse(text: &str) -> Result<Option<Selector>, SelectorError> {
        let tokens = tokens(text, Dialect::Jms)?;
        if tokens.is_empty() {
            return Ok(None);
        }
        let tree = Arc::new(parser::parse(&tokens, text.chars().count() + 1)?);
        Ok(Some(Selector { text: text.into(), filters: Arc::default(), tree, uses_time: false }))
    }

    /// The selector for the messages that both `selector` and an SQL filter of AMQP 1.0 select.
    ///
    /// # Errors
    /// The filter is empty or invalid, or exceeds the limits of [`Selector::parse`].
    pub fn with_filter(selector: Option<Selector>, filter: &str) -> Result<Selector, SelectorError> {
        let tokens = tokens(filter, Dialect::Sql)?;
        let uses_time = tokens.iter().any(|it| matches!(&it.token, Token::Name(name) if name == sql::NOW));
        let tree = Expression::Sql(Box::new(parser::parse(&tokens, filter.chars().count() + 1)?));
        Ok(match selector {
            None => Selector {
                text: Arc::default(),
                filters: [filter.to_owned()].into(),
                tree: tree.into(),
                uses_time,
            },
            Some(first) => Selector {
                text: first.text,
                filters: first.filters.iter().cloned().chain([filter.to_owned()]).collect(),
                tree: Expression::And(vec![Arc::unwrap_or_clone(first.tree), tree]).into(),
                uses_time: uses_time || first.uses_time,
            },
        })
    }

    /// Whether the selector includes an SQL filter.
    #[must_use]
    pub fn has_filters(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Whether the selector calls `UTC()`, so that its result for a message can change.
    #[must_use]
    pub fn uses_time(&self) -> bool {
        self.uses_time
    }

    /// Parses a selector that RabbitMQ's JMS client has compiled to an Erlang term.
    ///
    /// # Errors
    /// What is wrong with the term, and what was expected.
    pub fn from_erlang_term(term: &str) -> Result<Option<Selector>, String> {
        Selector::parse(&erlang_term::to_selector_text(term)?).map_err(|error| error.fault)
    }

    /// The only selector among those [`ARGUMENTS`] that a consumer has. Each argument comes with its text.
    ///
    /// # Errors
    /// A text could not be read or is not a selector, or there are two selectors. `fault` makes the error from a text
    /// that names the argument.
    pub fn only_of<'t, E>(
        arguments: impl IntoIterator<Item = (&'t str, Result<&'t str, E>)>,
        fault: impl Fn(String) -> E,
    ) -> Result<Option<Selector>, E> {
        let mut found = None;
        for (name, text) in arguments {
            let selector = Selector::parse(text?).map_err(|error| fault(format!("{name}: {error}")))?;
            if found.is_some() && selector.is_some() {
                return Err(fault(format!("{name}: expected one selector, not two")));
            }
            found = found.or(selector);
        }
        Ok(found)
    }

    /// Advice if the selector subtracts names that are surely meant as one header name, such as `x-first-death-reason`.
    #[must_use]
    pub fn hint(&self) -> Option<String> {
        // Strings and quoted names are matched first, so that nothing inside them is.
        static NAMES: LazyLock<Option<regex::Regex>> = LazyLock::new(|| {
            regex::Regex::new(r#"(?i-u)'(?u:[^'])*'|"(?u:[^"])*"|\b(x-[a-z][\w-]+)|\b([a-z]\w*(?:-[a-z]\w*)+)\s*(?:=|<>|(?:not\s+)?(?:like|in\s*\())\s*'"#).ok()
        });
        let name = NAMES
            .as_ref()?
            .captures_iter(&self.text)
            .find_map(|found| found.get(1).or(found.get(2)))?
            .as_str();
        Some(format!(
            "the selector reads {name} as a subtraction; write \"{name}\" for a header of that name, or put spaces around the minus signs"
        ))
    }

    /// The text of the JMS selector, or else that of the first SQL filter.
    #[must_use]
    pub fn text(&self) -> &str {
        self.filters.first().filter(|_| self.text.is_empty()).map_or(&self.text, |filter| filter)
    }

    /// Whether the selector selects a message with these properties. The comparisons that this takes, at most
    /// [`COMPARISONS_MOST`], are added to `spent`.
    pub fn selects(&self, message: &dyn Properties, spent: &mut usize) -> bool {
        let mut budget = COMPARISONS_MOST;
        let selected = self.selects_within(message, &mut budget);
        *spent += COMPARISONS_MOST - budget;
        selected
    }

    /// Like [`Selector::selects`], with a value for `UTC()`.
    pub fn selects_at(&self, message: &dyn Properties, now: Time, spent: &mut usize) -> bool {
        self.selects(&sql::AtTime(message, now), spent)
    }

    /// Whether the selector selects a message within this many comparisons. `budget` is reduced by those that
    /// were made.
    pub fn selects_within(&self, message: &dyn Properties, budget: &mut usize) -> bool {
        evaluate::condition(&self.tree, message, budget) == Some(true) && *budget > 0
    }
}

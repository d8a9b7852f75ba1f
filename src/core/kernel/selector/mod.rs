//! Selectors: a consumer says which messages it wants, in the SQL 92 syntax of JMS 1.1, section 3.8.1.
//!
//! ```text
//! text -> lexer: tokens -> parser: a tree of limited depth -> evaluation with each message: true, false or unknown
//! ```
//!
//! A selector is parsed once, when the consumer starts. A comparison with a missing property is unknown, and
//! only messages for which the result is true are selected. Where JMS leaves something open, this follows
//! Apache qpidd: `ESCAPE`, any value in `IN`, and `amqp.` names.

mod erlang_term;
mod evaluate;
mod jms_ids;
mod lexer;
mod like;
mod parser;
mod properties;

#[cfg(test)]
mod tests;

pub use evaluate::{Operand, Properties};
pub use properties::MessageProperties;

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
    text: Arc<str>,
    tree: Arc<Expression>,
}

impl PartialEq for Selector {
    fn eq(&self, other: &Selector) -> bool {
        self.text == other.text
    }
}

impl serde::Serialize for Selector {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.text())
    }
}

impl<'de> serde::Deserialize<'de> for Selector {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Selector, D::Error> {
        let parsed = Selector::parse(&String::deserialize(from)?).map_err(serde::de::Error::custom)?;
        parsed.ok_or_else(|| serde::de::Error::custom("the selector is empty"))
    }
}

impl Selector {
    /// Parse a selector. `None` if the text is empty and so selects everything.
    ///
    /// # Errors
    /// The text is not a selector, longer than [`TEXT_MOST`], or nested deeper than [`DEPTH_MOST`].
    pub fn parse(text: &str) -> Result<Option<Selector>, SelectorError> {
        if text.len() > TEXT_MOST {
            let fault = format!("expected at most {TEXT_MOST} bytes, not {}", text.len());
            return Err(SelectorError { at: 1, fault });
        }
        let tokens = lexer::tokens(text)?;
        if tokens.is_empty() {
            return Ok(None);
        }
        let tree = Arc::new(parser::parse(&tokens, text.chars().count() + 1)?);
        Ok(Some(Selector { text: text.into(), tree }))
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

    /// The text of the selector.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the selector selects a message with these properties. The comparisons that this takes, at most
    /// [`COMPARISONS_MOST`], are added to `spent`.
    pub fn selects(&self, message: &dyn Properties, spent: &mut usize) -> bool {
        let mut budget = COMPARISONS_MOST;
        let selected = self.selects_within(message, &mut budget);
        *spent += COMPARISONS_MOST - budget;
        selected
    }

    /// Whether the selector selects a message within this many comparisons. `budget` is reduced by those that
    /// were made.
    pub fn selects_within(&self, message: &dyn Properties, budget: &mut usize) -> bool {
        evaluate::condition(&self.tree, message, budget) == Some(true) && *budget > 0
    }
}

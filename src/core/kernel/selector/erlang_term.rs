//! Translates the Erlang term that RabbitMQ's JMS client compiles a selector to back into selector syntax.
//!
//! `{'=',{'ident',<<"color">>},<<"red">>}.` becomes `("color" = 'red')`.

use super::TEXT_MOST;

/// A term has more punctuation than the selector that it stands for.
const MAX_TERM_BYTES: usize = 8 * TEXT_MOST;
/// Each `AND` or `OR` of a chain adds a level, so this is above the nesting limit of selectors.
const MAX_DEPTH: usize = 256;

#[derive(Debug)]
enum Term {
    Atom(String),
    Number(String),
    Binary(String),
    List(Vec<Term>),
    Tuple(Vec<Term>),
}

pub(super) fn to_selector_text(text: &str) -> Result<String, String> {
    if text.len() > MAX_TERM_BYTES {
        return Err(format!("expected at most {MAX_TERM_BYTES} bytes, not {}", text.len()));
    }
    let mut reader = Reader { rest: text, length: text.len() };
    let term = reader.term(0)?;
    reader.skip(".");
    if !reader.rest.trim().is_empty() {
        return Err(reader.expected("the end of the term"));
    }
    expression(&term)
}

struct Reader<'t> {
    rest: &'t str,
    length: usize,
}

impl Reader<'_> {
    fn expected(&self, what: &str) -> String {
        format!("expected {what} at byte {}", self.length - self.rest.len() + 1)
    }

    /// Consumes the token if it comes next.
    fn skip(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn term(&mut self, depth: usize) -> Result<Term, String> {
        if depth > MAX_DEPTH {
            return Err(self.expected(&format!("at most {MAX_DEPTH} levels")));
        }
        if self.skip("{") {
            self.items("}", depth).map(Term::Tuple)
        } else if self.skip("[") {
            self.items("]", depth).map(Term::List)
        } else if self.skip("'") {
            self.quoted('\'').map(Term::Atom)
        } else if self.skip("<<\"") {
            let text = self.quoted('"')?;
            if self.skip(">>") { Ok(Term::Binary(text)) } else { Err(self.expected("`>>`")) }
        } else {
            let is_part = |it: char| it.is_ascii_alphanumeric() || "_+-.".contains(it);
            let word = self.rest[..self.rest.find(|it| !is_part(it)).unwrap_or(self.rest.len())]
                .trim_end_matches('.');
            self.rest = &self.rest[word.len()..];
            match word.chars().next() {
                Some('a'..='z') => Ok(Term::Atom(word.to_owned())),
                Some(_) if word.parse::<f64>().is_ok_and(f64::is_finite) => Ok(Term::Number(word.to_owned())),
                _ => Err(self.expected("an Erlang term")),
            }
        }
    }

    fn items(&mut self, end: &str, depth: usize) -> Result<Vec<Term>, String> {
        let mut items = Vec::new();
        while !self.skip(end) {
            if !items.is_empty() && !self.skip(",") {
                return Err(self.expected(&format!("a comma or `{end}`")));
            }
            items.push(self.term(depth + 1)?);
        }
        Ok(items)
    }

    /// Reads up to the closing quote. A backslash escapes the next character.
    fn quoted(&mut self, quote: char) -> Result<String, String> {
        let (mut text, mut characters) = (String::new(), self.rest.chars());
        while let Some(character) = characters.next() {
            match character {
                '\\' => text.extend(characters.next()),
                _ if character == quote => {
                    self.rest = characters.as_str();
                    return Ok(text);
                }
                _ => text.push(character),
            }
        }
        Err(self.expected("a closing quote"))
    }
}

fn expression(term: &Term) -> Result<String, String> {
    match term {
        Term::Number(number) => Ok(number.clone()),
        Term::Binary(text) => Ok(format!("'{}'", text.replace('\'', "''"))),
        Term::Atom(atom) if atom == "true" || atom == "false" => Ok(atom.clone()),
        Term::Atom(atom) => Err(format!("expected a value, not the atom {atom:?}")),
        Term::List(items) => {
            Ok(format!("({})", items.iter().map(operand).collect::<Result<Vec<_>, _>>()?.join(", ")))
        }
        Term::Tuple(items) => match items.split_first() {
            Some((Term::Atom(operator), operands)) => operation(operator, operands),
            _ => Err("expected a tuple that begins with an operator".to_owned()),
        },
    }
}

fn operator_of(term: &Term) -> Option<&str> {
    let Term::Tuple(items) = term else { return None };
    let Some(Term::Atom(operator)) = items.first() else { return None };
    Some(operator.as_str()).filter(|operator| *operator != "ident")
}

/// The expression, in parentheses if it is an operation.
fn operand(term: &Term) -> Result<String, String> {
    let text = expression(term)?;
    Ok(if operator_of(term).is_some() { format!("({text})") } else { text })
}

fn operation(operator: &str, operands: &[Term]) -> Result<String, String> {
    let keyword = operator.replace('_', " ");
    Ok(match (operator, operands) {
        ("ident", [Term::Binary(name)]) => format!("\"{}\"", name.replace('"', "\"\"")),
        ("not" | "+" | "-", [only]) => format!("{keyword} {}", operand(only)?),
        ("is_null", [only]) => format!("{} is null", operand(only)?),
        ("not_null", [only]) => format!("{} is not null", operand(only)?),
        ("and" | "or", [left, right]) => {
            // A chain needs no parentheses, and would exceed the nesting limit with them.
            let link =
                |term| if operator_of(term) == Some(operator) { expression(term) } else { operand(term) };
            format!("{} {keyword} {}", link(left)?, link(right)?)
        }
        ("=" | "<>" | "<" | "<=" | ">" | ">=" | "+" | "-" | "*" | "/" | "in" | "not_in", [left, right]) => {
            format!("{} {keyword} {}", operand(left)?, operand(right)?)
        }
        ("between" | "not_between", [value, low, high]) => {
            format!("{} {keyword} {} and {}", operand(value)?, operand(low)?, operand(high)?)
        }
        ("like" | "not_like", [value, pattern, Term::Atom(none)]) if none == "no_escape" => {
            format!("{} {keyword} {}", operand(value)?, operand(pattern)?)
        }
        ("like" | "not_like", [value, pattern, escape]) => {
            format!("{} {keyword} {} escape {}", operand(value)?, operand(pattern)?, operand(escape)?)
        }
        _ => {
            return Err(format!(
                "expected a selector operator, not {operator:?} with {} operands",
                operands.len()
            ));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_become_selectors() {
        for (term, selector) in [
            (r#"{'=',{'ident',<<"color">>},<<"it's \"red\"">>}."#, r#""color" = 'it''s "red"'"#),
            (r#"{'not_between',{'ident',<<"n">>},{'-',1},2.5E3}."#, r#""n" not between (- 1) and 2.5E3"#),
            (r#"{'in',{'ident',<<"a">>},[<<"x">>,<<"y">>]}"#, r#""a" in ('x', 'y')"#),
            (r#"{'like',{'ident',<<"a">>},<<"x%">>,'no_escape'}."#, r#""a" like 'x%'"#),
            ("{'or',{'or','true','false'},{'not',true}}.", "true or false or (not true)"),
        ] {
            assert_eq!(to_selector_text(term).unwrap(), selector);
            assert!(crate::selector::Selector::from_erlang_term(term).unwrap().is_some());
        }
    }

    #[test]
    fn invalid_terms_are_refused_with_what_was_expected() {
        for term in ["", "{", "{'=',1}", "{'=',1,2} x", "<<\"a", "{'=' 1}", "nonsense", &"{".repeat(10_000)] {
            assert!(to_selector_text(term).unwrap_err().starts_with("expected"), "{term}");
        }
    }
}

//! Splits a selector into tokens: literals, names and operators.
//!
//! The rules are in JMS 1.1, 3.8.1.1. Names are those of Java, and may also have dots. Any other name is
//! written in double quotes, as in SQL. Keywords may be in upper or lower case. A quote within a string is
//! written twice. Numbers are written as in Java.

use super::SelectorError;
use super::sql::{self, Dialect};

/// A token of a selector.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    /// The name of a property.
    Name(String),
    /// A text between quotes.
    Text(String),
    /// A whole number. A negative one is a minus sign and this, so the smallest one needs all bits.
    Exact(u64),
    /// Any other number.
    Approximate(f64),
    /// Bytes in hexadecimal digits, in an SQL filter.
    Binary(Vec<u8>),
    Keyword(Keyword),
    Operator(Operator),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keyword {
    And,
    Between,
    Escape,
    False,
    In,
    Is,
    Like,
    Not,
    Null,
    Or,
    True,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Open,
    Close,
    Comma,
    Plus,
    Minus,
    Times,
    Divide,
    Remainder,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// A token, and where it begins, in characters from 1.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LocatedToken {
    pub(super) at: usize,
    pub(super) token: Token,
}

const KEYWORDS: [(&str, Keyword); 11] = [
    ("and", Keyword::And),
    ("between", Keyword::Between),
    ("escape", Keyword::Escape),
    ("false", Keyword::False),
    ("in", Keyword::In),
    ("is", Keyword::Is),
    ("like", Keyword::Like),
    ("not", Keyword::Not),
    ("null", Keyword::Null),
    ("or", Keyword::Or),
    ("true", Keyword::True),
];

/// All tokens of a text.
pub(super) fn tokens(text: &str, dialect: Dialect) -> Result<Vec<LocatedToken>, SelectorError> {
    let characters: Vec<char> = text.chars().collect();
    let mut lexer = Lexer { characters: &characters, at: 0, dialect };
    let mut tokens = Vec::new();
    while let Some(token) = lexer.next()? {
        tokens.push(token);
    }
    Ok(tokens)
}

struct Lexer<'t> {
    characters: &'t [char],
    /// The index of the next character.
    at: usize,
    dialect: Dialect,
}

impl Lexer<'_> {
    fn peek(&self, ahead: usize) -> Option<char> {
        self.characters.get(self.at + ahead).copied()
    }

    fn next(&mut self) -> Result<Option<LocatedToken>, SelectorError> {
        while self.peek(0).is_some_and(char::is_whitespace) {
            self.at += 1;
        }
        let at = self.at + 1;
        let Some(first) = self.peek(0) else { return Ok(None) };
        let token = if self.dialect == Dialect::Sql
            && let Some(token) = self.sql_token(first)?
        {
            token
        } else if begins_name(first) {
            self.name()
        } else if first == '\'' {
            Token::Text(self.quoted(first)?)
        } else if first == '"' {
            Token::Name(self.quoted(first)?)
        } else if first.is_ascii_digit() || (first == '.' && self.peek(1).is_some_and(|c| c.is_ascii_digit()))
        {
            self.number()?
        } else {
            self.operator()?
        };
        Ok(Some(LocatedToken { at, token }))
    }

    /// Reads a token if it differs from that of JMS.
    fn sql_token(&mut self, first: char) -> Result<Option<Token>, SelectorError> {
        let at = self.at + 1;
        let (token, length) = match (first, self.peek(1)) {
            ('!', Some('=')) => (Token::Operator(Operator::NotEqual), 2),
            ('%', _) => (Token::Operator(Operator::Remainder), 1),
            ('"', _) => (Token::Text(self.quoted(first)?), 0),
            ('[', _) => (Token::Name(format!("a.{}", self.bracketed()?)), 0),
            ('0', Some('x' | 'X')) => (self.binary()?, 0),
            _ if begins_name(first) => match self.name() {
                Token::Name(name) if name.eq_ignore_ascii_case("utc") && self.peek(0) == Some('(') => {
                    let spaces = (1..).take_while(|ahead| self.peek(*ahead) == Some(' ')).count();
                    if self.peek(spaces + 1) != Some(')') {
                        return Err(fault(at, "expected UTC() without arguments"));
                    }
                    (Token::Name(sql::NOW.to_owned()), spaces + 2)
                }
                Token::Name(mut name) => {
                    if name.ends_with('.') && self.peek(0) == Some('[') {
                        name.push_str(&self.bracketed()?);
                    }
                    (Token::Name(sql::qualified(&name).map_err(|expected| fault(at, expected))?), 0)
                }
                keyword => (keyword, 0),
            },
            _ => return Ok(None),
        };
        self.at += length;
        Ok(Some(token))
    }

    /// Reads a name in square brackets. A bracket inside it is written twice.
    fn bracketed(&mut self) -> Result<String, SelectorError> {
        Ok(self.quoted(']')?.replace("[[", "["))
    }

    fn binary(&mut self) -> Result<Token, SelectorError> {
        let at = self.at + 1;
        let digits: Vec<u32> =
            self.characters[self.at + 2..].iter().map_while(|it| it.to_digit(16)).collect();
        self.at += 2 + digits.len();
        if digits.len() % 2 == 1 || self.peek(0).is_some_and(continues_name) {
            return Err(fault(at, "expected pairs of hexadecimal digits"));
        }
        Ok(Token::Binary(digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()))
    }

    fn name(&mut self) -> Token {
        let rest = &self.characters[self.at..];
        let length = rest.iter().take_while(|c| continues_name(**c)).count();
        let name: String = rest[..length].iter().collect();
        self.at += length;
        let small = name.to_ascii_lowercase();
        match KEYWORDS.iter().find(|(keyword, _)| *keyword == small) {
            Some((_, keyword)) => Token::Keyword(*keyword),
            None => Token::Name(name),
        }
    }

    /// Reads a string or a quoted name. A quote inside it is written twice.
    fn quoted(&mut self, quote: char) -> Result<String, SelectorError> {
        let begin = self.at + 1;
        let mut text = String::new();
        loop {
            self.at += 1;
            match self.peek(0) {
                Some(character) if character != quote => text.push(character),
                Some(_) if self.peek(1) == Some(quote) => {
                    text.push(quote);
                    self.at += 1;
                }
                Some(_) => {
                    self.at += 1;
                    return Ok(text);
                }
                None => return Err(fault(begin, "expected a closing quote for this string")),
            }
        }
    }

    fn number(&mut self) -> Result<Token, SelectorError> {
        let begin = self.at;
        let mut approximate = false;
        let mut after_exponent = false;
        let hexadecimal = self.peek(0) == Some('0') && matches!(self.peek(1), Some('x' | 'X'));
        if hexadecimal {
            self.at += 2;
        }
        while let Some(character) = self.peek(0) {
            match character {
                _ if hexadecimal && character.is_ascii_hexdigit() => {}
                _ if hexadecimal => break,
                '0'..='9' => {}
                '.' if !approximate => approximate = true,
                'e' | 'E' if !after_exponent => {
                    (approximate, after_exponent) = (true, true);
                    if matches!(self.peek(1), Some('+' | '-')) {
                        self.at += 1;
                    }
                }
                _ => break,
            }
            self.at += 1;
        }
        let digits: String = self.characters[begin..self.at].iter().collect();
        match self.peek(0) {
            Some('l' | 'L') if !approximate => self.at += 1,
            Some('f' | 'F' | 'd' | 'D') if !hexadecimal => {
                approximate = true;
                self.at += 1;
            }
            _ => {}
        }
        if self.peek(0).is_some_and(continues_name) {
            return Err(fault(begin + 1, "expected a number here, followed by a space or an operator"));
        }
        if approximate {
            let number = digits.parse().ok().filter(|number: &f64| number.is_finite());
            return number.map(Token::Approximate).ok_or_else(|| fault(begin + 1, "expected a number here"));
        }
        // As in Java, a number that begins with 0 is octal.
        let (radix, digits) = match digits.as_bytes() {
            _ if hexadecimal => (16, &digits[2..]),
            [b'0', _, ..] if self.dialect == Dialect::Jms => (8, &digits[1..]),
            _ => (10, &digits[..]),
        };
        let most = i64::MAX.unsigned_abs() + 1;
        let number = u64::from_str_radix(digits, radix).ok().filter(|number| *number <= most);
        number.map(Token::Exact).ok_or_else(|| fault(begin + 1, "expected a 64-bit integer here"))
    }

    fn operator(&mut self) -> Result<Token, SelectorError> {
        let (sign, length) = match (self.peek(0), self.peek(1)) {
            (Some('<'), Some('>')) => (Operator::NotEqual, 2),
            (Some('<'), Some('=')) => (Operator::LessOrEqual, 2),
            (Some('>'), Some('=')) => (Operator::GreaterOrEqual, 2),
            (Some('<'), _) => (Operator::Less, 1),
            (Some('>'), _) => (Operator::Greater, 1),
            (Some('='), _) => (Operator::Equal, 1),
            (Some('('), _) => (Operator::Open, 1),
            (Some(')'), _) => (Operator::Close, 1),
            (Some(','), _) => (Operator::Comma, 1),
            (Some('+'), _) => (Operator::Plus, 1),
            (Some('-'), _) => (Operator::Minus, 1),
            (Some('*'), _) => (Operator::Times, 1),
            (Some('/'), _) => (Operator::Divide, 1),
            (other, _) => {
                let other = other.unwrap_or_default();
                return Err(fault(
                    self.at + 1,
                    &format!("expected a name, a value or an operator, not {other:?}"),
                ));
            }
        };
        self.at += length;
        Ok(Token::Operator(sign))
    }
}

fn begins_name(character: char) -> bool {
    character.is_alphabetic() || matches!(character, '_' | '$')
}

fn continues_name(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '$' | '.')
}

pub(super) fn fault(at: usize, fault: &str) -> SelectorError {
    SelectorError { at, fault: fault.to_owned() }
}

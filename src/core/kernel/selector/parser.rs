//! Parses a selector into a tree.
//!
//! ```text
//! condition = conjunction { OR conjunction }   conjunction = negated { AND negated }   negated = NOT negated |
//! comparison
//! comparison = sum [ (= <> < <= > >=) sum | IS [NOT] NULL | [NOT] BETWEEN sum AND sum
//!                  | [NOT] IN ( primary {, primary} ) | [NOT] LIKE text [ESCAPE text] ]
//! sum = product { (+ -) product }      product = signed { (* /) signed }      signed = (+ -) signed | primary
//! primary = name | text | number | TRUE | FALSE | ( condition )
//! ```
//!
//! Repeated use of one operator gives one node. So only parentheses and signs make the tree deeper, and their
//! depth is limited.

use super::DEPTH_MOST;
use super::SelectorError;
use super::evaluate::Literal;
use super::jms_ids::alias;
use super::lexer::{Keyword, LocatedToken, Operator, Token, fault};
use super::like::Pattern;

/// A node of the tree.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Expression {
    /// An SQL filter, whose names are those of `sql::qualified`.
    Sql(Box<Expression>),
    Or(Vec<Expression>),
    And(Vec<Expression>),
    Not(Box<Expression>),
    Compare(Box<Expression>, Comparison, Box<Expression>),
    IsNull(Box<Expression>),
    Between(Box<Expression>, Box<Expression>, Box<Expression>),
    In(Box<Expression>, Vec<Expression>),
    Like(Box<Expression>, Pattern),
    /// The first operand, then each operation with its second operand.
    Calculate(Box<Expression>, Vec<(Operation, Expression)>),
    Negate(Box<Expression>),
    Property(String),
    Value(Literal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// Parse all tokens. `end` is where the text ends.
pub(super) fn parse(tokens: &[LocatedToken], end: usize) -> Result<Expression, SelectorError> {
    let mut parser = Parser { tokens, next: 0, depth: 0, end };
    let tree = parser.condition()?;
    match parser.peek() {
        None => Ok(tree),
        Some(_) => Err(parser.expected("AND, OR or the end")),
    }
}

struct Parser<'t> {
    tokens: &'t [LocatedToken],
    next: usize,
    depth: usize,
    end: usize,
}

type Parsed = Result<Expression, SelectorError>;

impl Parser<'_> {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next).map(|located| &located.token)
    }

    fn expected(&self, what: &str) -> SelectorError {
        let at = self.tokens.get(self.next).map_or(self.end, |token| token.at);
        fault(at, &format!("expected {what}"))
    }

    fn takes(&mut self, token: &Token) -> bool {
        let found = self.peek() == Some(token);
        self.next += usize::from(found);
        found
    }

    fn takes_keyword(&mut self, keyword: Keyword) -> bool {
        self.takes(&Token::Keyword(keyword))
    }

    fn takes_operator(&mut self, sign: Operator) -> bool {
        self.takes(&Token::Operator(sign))
    }

    fn demand(&mut self, token: &Token, what: &str) -> Result<(), SelectorError> {
        if self.takes(token) { Ok(()) } else { Err(self.expected(what)) }
    }

    /// Parse a part that is nested one level deeper.
    fn deeper(&mut self, parse: impl FnOnce(&mut Self) -> Parsed) -> Parsed {
        if self.depth == DEPTH_MOST {
            return Err(self.expected(&format!("at most {DEPTH_MOST} nested parentheses and signs")));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn condition(&mut self) -> Parsed {
        let mut some = vec![self.conjunction()?];
        while self.takes_keyword(Keyword::Or) {
            some.push(self.conjunction()?);
        }
        Ok(if some.len() > 1 { Expression::Or(some) } else { some.remove(0) })
    }

    fn conjunction(&mut self) -> Parsed {
        let mut some = vec![self.negated()?];
        while self.takes_keyword(Keyword::And) {
            some.push(self.negated()?);
        }
        Ok(if some.len() > 1 { Expression::And(some) } else { some.remove(0) })
    }

    fn negated(&mut self) -> Parsed {
        if self.takes_keyword(Keyword::Not) {
            return Ok(not(self.deeper(Parser::negated)?));
        }
        self.comparison()
    }

    fn comparison(&mut self) -> Parsed {
        let left = self.sum()?;
        if let Some(comparison) = self.peek().and_then(comparison_of) {
            self.next += 1;
            let right = self.sum()?;
            return Ok(match (comparison, alias(&left, &right)) {
                (Comparison::Equal, Some(alias)) => Expression::In(Box::new(left), vec![right, alias]),
                (Comparison::NotEqual, Some(alias)) => {
                    not(Expression::In(Box::new(left), vec![right, alias]))
                }
                _ => Expression::Compare(Box::new(left), comparison, Box::new(right)),
            });
        }
        if self.takes_keyword(Keyword::Is) {
            let negated = self.takes_keyword(Keyword::Not);
            self.demand(&Token::Keyword(Keyword::Null), "NULL")?;
            let is_null = Expression::IsNull(Box::new(left));
            return Ok(if negated { not(is_null) } else { is_null });
        }
        let negated = self.takes_keyword(Keyword::Not);
        let found = if self.takes_keyword(Keyword::Between) {
            let low = self.sum()?;
            self.demand(&Token::Keyword(Keyword::And), "AND")?;
            let high = self.sum()?;
            Expression::Between(Box::new(left), Box::new(low), Box::new(high))
        } else if self.takes_keyword(Keyword::In) {
            let values =
                self.list()?.into_iter().flat_map(|it| [alias(&left, &it), Some(it)]).flatten().collect();
            Expression::In(Box::new(left), values)
        } else if self.takes_keyword(Keyword::Like) {
            Expression::Like(Box::new(left), self.pattern()?)
        } else if negated {
            return Err(self.expected("BETWEEN, IN or LIKE"));
        } else {
            return Ok(left);
        };
        Ok(if negated { not(found) } else { found })
    }

    fn list(&mut self) -> Result<Vec<Expression>, SelectorError> {
        self.demand(&Token::Operator(Operator::Open), "(")?;
        let mut list = vec![self.signed()?];
        while self.takes_operator(Operator::Comma) {
            list.push(self.signed()?);
        }
        self.demand(&Token::Operator(Operator::Close), "a comma or )")?;
        Ok(list)
    }

    fn text(&mut self, what: &str) -> Result<String, SelectorError> {
        let Some(Token::Text(text)) = self.peek() else { return Err(self.expected(what)) };
        let text = text.clone();
        self.next += 1;
        Ok(text)
    }

    fn pattern(&mut self) -> Result<Pattern, SelectorError> {
        let begin = self.next;
        let pattern = self.text("a pattern between quotes")?;
        let mut escape = None;
        if self.takes_keyword(Keyword::Escape) {
            let what = "one character between quotes";
            let at = self.next;
            let text = self.text(what)?;
            let mut characters = text.chars();
            (escape, self.next) = (characters.next(), at);
            if escape.is_none() || characters.next().is_some() {
                return Err(self.expected(what));
            }
            self.next += 1;
        }
        Pattern::new(&pattern, escape).ok_or_else(|| {
            self.next = begin;
            self.expected("a pattern with a character after each escape character")
        })
    }

    fn sum(&mut self) -> Parsed {
        self.operations(Parser::product, |token| match token {
            Token::Operator(Operator::Plus) => Some(Operation::Add),
            Token::Operator(Operator::Minus) => Some(Operation::Subtract),
            _ => None,
        })
    }

    fn product(&mut self) -> Parsed {
        self.operations(Parser::signed, |token| match token {
            Token::Operator(Operator::Times) => Some(Operation::Multiply),
            Token::Operator(Operator::Divide) => Some(Operation::Divide),
            Token::Operator(Operator::Remainder) => Some(Operation::Remainder),
            _ => None,
        })
    }

    fn operations(
        &mut self,
        part: fn(&mut Self) -> Parsed,
        operation: fn(&Token) -> Option<Operation>,
    ) -> Parsed {
        let first = part(self)?;
        let mut others = Vec::new();
        while let Some(operation) = self.peek().and_then(operation) {
            self.next += 1;
            others.push((operation, part(self)?));
        }
        Ok(if others.is_empty() { first } else { Expression::Calculate(Box::new(first), others) })
    }

    fn signed(&mut self) -> Parsed {
        if self.takes_operator(Operator::Plus) {
            return self.deeper(Parser::signed);
        }
        if !self.takes_operator(Operator::Minus) {
            return self.primary();
        }
        if let Some(Token::Exact(number)) = self.peek() {
            // The smallest number has no positive counterpart.
            let number = 0_i64.wrapping_sub_unsigned(*number);
            self.next += 1;
            return Ok(Expression::Value(Literal::Exact(number)));
        }
        Ok(Expression::Negate(Box::new(self.deeper(Parser::signed)?)))
    }

    fn primary(&mut self) -> Parsed {
        let value = match self.peek() {
            Some(Token::Name(name)) => Expression::Property(name.clone()),
            Some(Token::Text(text)) => Expression::Value(Literal::Text(text.as_str().into())),
            Some(Token::Exact(number)) => match i64::try_from(*number) {
                Ok(number) => Expression::Value(Literal::Exact(number)),
                Err(_) => return Err(self.expected("a 64-bit integer")),
            },
            Some(Token::Binary(bytes)) => Expression::Value(Literal::Binary(bytes.as_slice().into())),
            Some(Token::Approximate(number)) => Expression::Value(Literal::Approximate(*number)),
            Some(Token::Keyword(Keyword::True)) => Expression::Value(Literal::Boolean(true)),
            Some(Token::Keyword(Keyword::False)) => Expression::Value(Literal::Boolean(false)),
            Some(Token::Operator(Operator::Open)) => {
                self.next += 1;
                let inner = self.deeper(Parser::condition)?;
                self.demand(&Token::Operator(Operator::Close), "an operator or )")?;
                return Ok(inner);
            }
            Some(Token::Keyword(_) | Token::Operator(_)) | None => {
                return Err(self.expected("a name or a value"));
            }
        };
        self.next += 1;
        Ok(value)
    }
}

fn not(expression: Expression) -> Expression {
    Expression::Not(Box::new(expression))
}

fn comparison_of(token: &Token) -> Option<Comparison> {
    match token {
        Token::Operator(Operator::Equal) => Some(Comparison::Equal),
        Token::Operator(Operator::NotEqual) => Some(Comparison::NotEqual),
        Token::Operator(Operator::Less) => Some(Comparison::Less),
        Token::Operator(Operator::LessOrEqual) => Some(Comparison::LessOrEqual),
        Token::Operator(Operator::Greater) => Some(Comparison::Greater),
        Token::Operator(Operator::GreaterOrEqual) => Some(Comparison::GreaterOrEqual),
        _ => None,
    }
}

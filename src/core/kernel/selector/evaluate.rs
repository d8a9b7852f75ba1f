//! Evaluates a selector for a message: true, false, or unknown if a property is missing. See JMS 1.1,
//! 3.8.1.2.
//!
//! `None` always means unknown. A comparison of values of different types is false, except that they are unequal
//! in an SQL filter, as in RabbitMQ. Each comparison reduces a budget. When the budget is spent, the rest is unknown.

use super::parser::{Comparison, Expression, Operation};
use super::sql::{Dialect, Fields};
use crate::ids::Time;
use crate::properties::Field;
use crate::value::Value;
use std::borrow::Cow;
use std::cmp::Ordering;

/// A value that is written in a selector.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Literal {
    Boolean(bool),
    Exact(i64),
    Approximate(f64),
    Text(Box<str>),
    Binary(Box<[u8]>),
}

/// The value of a message's property.
#[derive(Clone, Debug, PartialEq)]
pub enum Operand<'a> {
    /// True or false.
    Boolean(bool),
    /// A whole number.
    Exact(i64),
    /// Any other number.
    Approximate(f64),
    /// A text.
    Text(Cow<'a, str>),
    /// Bytes, which only SQL filters have.
    Binary(Cow<'a, [u8]>),
}

/// The properties of a message, as selectors see them.
pub trait Properties {
    /// The property with that name. `None` if there is none, or its value is not text, number or boolean.
    fn property(&self, name: &str) -> Option<Operand<'_>>;

    /// What it costs to look up a property, in comparisons of characters.
    fn effort(&self) -> usize;

    /// The field that an SQL filter names.
    fn field(&self, _field: Field<'_>) -> Option<Value> {
        None
    }

    /// The value of `UTC()`.
    fn now(&self) -> Option<Time> {
        None
    }

    /// The dialect whose rules apply to comparisons.
    fn dialect(&self) -> Dialect {
        Dialect::Jms
    }
}

/// Take comparisons from the budget. False if it is spent now.
fn take(budget: &mut usize, comparisons: usize) -> bool {
    *budget = budget.saturating_sub(comparisons);
    *budget > 0
}

/// The value of a condition.
pub(super) fn condition(tree: &Expression, message: &dyn Properties, budget: &mut usize) -> Option<bool> {
    if !take(budget, 1) {
        return None;
    }
    let compare = |left: &Operand<'_>, comparison, right: &Operand<'_>| {
        compare(left, comparison, right, message.dialect())
    };
    match tree {
        Expression::Sql(inner) => condition(inner, &Fields(message), budget),
        Expression::Or(some) => any(some.iter().map(|each| condition(each, message, budget))),
        Expression::And(some) => {
            any(some.iter().map(|each| not(condition(each, message, budget)))).map(|any| !any)
        }
        Expression::Not(inner) => not(condition(inner, message, budget)),
        Expression::Compare(left, comparison, right) => {
            let (left, right) = (value(left, message, budget)?, value(right, message, budget)?);
            Some(compare(&left, *comparison, &right))
        }
        Expression::IsNull(inner) => Some(value(inner, message, budget).is_none()),
        Expression::Between(inner, low, high) => {
            let (inner, low, high) =
                (value(inner, message, budget)?, value(low, message, budget)?, value(high, message, budget)?);
            Some(
                compare(&low, Comparison::LessOrEqual, &inner)
                    && compare(&inner, Comparison::LessOrEqual, &high),
            )
        }
        Expression::In(inner, list) => {
            let inner = value(inner, message, budget)?;
            any(list
                .iter()
                .map(|each| Some(compare(&inner, Comparison::Equal, &value(each, message, budget)?))))
        }
        Expression::Like(inner, pattern) => match value(inner, message, budget)? {
            Operand::Text(text) => Some(pattern.matches(&text, budget)),
            Operand::Boolean(_) | Operand::Exact(_) | Operand::Approximate(_) | Operand::Binary(_) => None,
        },
        Expression::Calculate(..)
        | Expression::Negate(_)
        | Expression::Property(_)
        | Expression::Value(_) => match value(tree, message, budget)? {
            Operand::Boolean(boolean) => Some(boolean),
            Operand::Exact(_) | Operand::Approximate(_) | Operand::Text(_) | Operand::Binary(_) => None,
        },
    }
}

fn not(condition: Option<bool>) -> Option<bool> {
    condition.map(|condition| !condition)
}

/// True if one condition is true; unknown if one may be.
fn any(conditions: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut all_known = true;
    for condition in conditions {
        match condition {
            Some(true) => return Some(true),
            Some(false) => {}
            None => all_known = false,
        }
    }
    all_known.then_some(false)
}

fn value<'v>(tree: &'v Expression, message: &'v dyn Properties, budget: &mut usize) -> Option<Operand<'v>> {
    if !take(budget, 1) {
        return None;
    }
    match tree {
        Expression::Property(name) => take(budget, message.effort()).then(|| message.property(name))?,
        Expression::Value(literal) => Some(match literal {
            Literal::Boolean(boolean) => Operand::Boolean(*boolean),
            Literal::Exact(number) => Operand::Exact(*number),
            Literal::Approximate(number) => Operand::Approximate(*number),
            Literal::Text(text) => Operand::Text(Cow::Borrowed(text)),
            Literal::Binary(bytes) => Operand::Binary(Cow::Borrowed(bytes)),
        }),
        Expression::Negate(inner) => match value(inner, message, budget)? {
            Operand::Exact(number) => number.checked_neg().map(Operand::Exact),
            Operand::Approximate(number) => Some(Operand::Approximate(-number)),
            Operand::Boolean(_) | Operand::Text(_) | Operand::Binary(_) => None,
        },
        Expression::Calculate(first, others) => {
            let mut result = value(first, message, budget)?;
            for (operation, other) in others {
                let other = value(other, message, budget)?;
                result = match (operation, message.dialect()) {
                    (Operation::Divide, Dialect::Sql) => quotient(&result, &other)?,
                    _ => calculate(&result, *operation, &other)?,
                };
            }
            Some(result)
        }
        Expression::Sql(_)
        | Expression::Or(_)
        | Expression::And(_)
        | Expression::Not(_)
        | Expression::Compare(..)
        | Expression::IsNull(_)
        | Expression::Between(..)
        | Expression::In(..)
        | Expression::Like(..) => condition(tree, message, budget).map(Operand::Boolean),
    }
}

/// The result is unknown if it does not fit into 64 bits, or if a whole number is divided by zero.
fn calculate(left: &Operand<'_>, operation: Operation, right: &Operand<'_>) -> Option<Operand<'static>> {
    if let (Operand::Exact(left), Operand::Exact(right)) = (left, right) {
        let result = match operation {
            Operation::Add => left.checked_add(*right),
            Operation::Subtract => left.checked_sub(*right),
            Operation::Multiply => left.checked_mul(*right),
            Operation::Divide => left.checked_div(*right),
            Operation::Remainder => left.checked_rem(*right),
        };
        return result.map(Operand::Exact);
    }
    let (left, right) = (number(left)?, number(right)?);
    Some(Operand::Approximate(match operation {
        Operation::Add => left + right,
        Operation::Subtract => left - right,
        Operation::Multiply => left * right,
        Operation::Divide => left / right,
        Operation::Remainder => return None,
    }))
}

/// The division of SQL filters, which keeps the fraction even for whole numbers, as in RabbitMQ.
fn quotient(left: &Operand<'_>, right: &Operand<'_>) -> Option<Operand<'static>> {
    Some(Operand::Approximate(number(left)? / number(right).filter(|divisor| *divisor != 0.0)?))
}

fn number(operand: &Operand<'_>) -> Option<f64> {
    match operand {
        Operand::Exact(number) => Some(*number as f64),
        Operand::Approximate(number) => Some(*number),
        Operand::Boolean(_) | Operand::Text(_) | Operand::Binary(_) => None,
    }
}

fn compare(left: &Operand<'_>, comparison: Comparison, right: &Operand<'_>, dialect: Dialect) -> bool {
    let ordering = match (left, right) {
        (Operand::Exact(left), Operand::Exact(right)) => Some(left.cmp(right)),
        (Operand::Text(left), Operand::Text(right)) if dialect == Dialect::Sql => Some(left.cmp(right)),
        (Operand::Binary(left), Operand::Binary(right)) => Some(left.cmp(right)),
        // In JMS, texts and booleans have no order.
        (Operand::Text(left), Operand::Text(right)) => return same(left == right, comparison),
        (Operand::Boolean(left), Operand::Boolean(right)) => return same(left == right, comparison),
        _ => match (number(left), number(right)) {
            (Some(left), Some(right)) => left.partial_cmp(&right),
            _ => None,
        },
    };
    let Some(ordering) = ordering else { return dialect == Dialect::Sql && same(false, comparison) };
    match comparison {
        Comparison::Equal => ordering == Ordering::Equal,
        Comparison::NotEqual => ordering != Ordering::Equal,
        Comparison::Less => ordering == Ordering::Less,
        Comparison::LessOrEqual => ordering != Ordering::Greater,
        Comparison::Greater => ordering == Ordering::Greater,
        Comparison::GreaterOrEqual => ordering != Ordering::Less,
    }
}

fn same(equal: bool, comparison: Comparison) -> bool {
    match comparison {
        Comparison::Equal => equal,
        Comparison::NotEqual => !equal,
        Comparison::Less | Comparison::LessOrEqual | Comparison::Greater | Comparison::GreaterOrEqual => {
            false
        }
    }
}

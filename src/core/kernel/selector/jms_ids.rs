//! The forms in which JMS clients of AMQP 1.0 show identifiers that are not strings with the prefix `ID:`.
//!
//! A message has one value for each property, and other clients select by that value. So a comparison with the JMS form
//! also accepts the value that stands for the same identifier.

use super::evaluate::Literal;
use super::parser::Expression;

/// The value that `property` has if JMS shows the identifier as `shown`. `None` unless that is another text.
pub(super) fn alias(property: &Expression, shown: &Expression) -> Option<Expression> {
    let (Expression::Property(name), Expression::Value(Literal::Text(shown))) = (property, shown) else {
        return None;
    };
    let prefix = match &**name {
        "JMSMessageID" => "ID:",
        "JMSCorrelationID" => "",
        _ => return None,
    };
    let value = match shown.strip_prefix("ID:AMQP_")?.split_once(':')? {
        ("UUID", id) => format!("{prefix}urn:uuid:{id}"),
        ("ULONG" | "NO_PREFIX", id) => format!("{prefix}{id}"),
        _ => return None,
    };
    Some(Expression::Value(Literal::Text(value.into())))
}

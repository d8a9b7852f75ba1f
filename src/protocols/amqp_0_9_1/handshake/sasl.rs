//! The parts of SASL that only this protocol has: the mechanism AMQPLAIN, and the reply codes.

use crate::codec::{Table, Value};
use crate::error::Fault;
use crate::spec::ReplyCode;
use fairlead_kernel::session::sasl::SaslError;

impl From<SaslError> for Fault {
    fn from(error: SaslError) -> Fault {
        match error {
            SaslError::Malformed(mechanism) => Fault::new(
                ReplyCode::SyntaxError,
                format!("invalid response for authentication mechanism {}", mechanism.name()),
            ),
            other => Fault::new(ReplyCode::CommandInvalid, other.to_string()),
        }
    }
}

/// Reads a field table without its length, which contains `LOGIN` and `PASSWORD`.
pub(super) fn amqplain(response: &[u8]) -> Option<(&str, &[u8])> {
    let table = Table::validate(response).ok()?;
    match (table.get("LOGIN")?, table.get("PASSWORD")?) {
        (Value::LongString(user), Value::LongString(secret)) => {
            Some((std::str::from_utf8(user).ok()?, secret))
        }
        _ => None,
    }
}

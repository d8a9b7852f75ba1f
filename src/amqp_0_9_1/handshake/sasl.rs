//! Turns SASL responses into login requests. The engine decides whether the login is correct.

use crate::codec::{Table, Value};
use crate::connection::SaslMechanism;
use crate::error::Fault;
use crate::spec::ReplyCode;
use fairlead_kernel::session::{Mechanism, Request};

/// The login request for the client's initial response.
pub(crate) fn request(mechanism: SaslMechanism, response: &[u8]) -> Result<Request, Fault> {
    let credentials = match mechanism {
        SaslMechanism::Plain => plain(response),
        SaslMechanism::AmqPlain => amqplain(response),
        // Client libraries send all kinds of things as the response. Only the certificate counts.
        SaslMechanism::External => {
            return Ok(Request::Authenticate {
                mechanism: Mechanism::External,
                user: String::new(),
                secret: Vec::new(),
            });
        }
        SaslMechanism::Anonymous => {
            return Ok(Request::Authenticate {
                mechanism: Mechanism::Anonymous,
                user: "anonymous".to_owned(),
                secret: Vec::new(),
            });
        }
    };
    // The response contains a password, so the error describes only its form.
    let (user, secret) = credentials.ok_or_else(|| {
        Fault::new(
            ReplyCode::SyntaxError,
            format!("invalid response for authentication mechanism {}", mechanism.name()),
        )
    })?;
    Ok(Request::Authenticate { mechanism: Mechanism::Plain, user: user.to_owned(), secret: secret.to_vec() })
}

/// Reads `[authorization identity] NUL user NUL password`. RFC 4616, clause 2.
fn plain(response: &[u8]) -> Option<(&str, &[u8])> {
    let mut parts = response.split(|&byte| byte == 0);
    let (_identity, user, secret, None) = (parts.next()?, parts.next()?, parts.next()?, parts.next()) else {
        return None;
    };
    Some((std::str::from_utf8(user).ok()?, secret))
}

/// Reads a field table without its length, which contains `LOGIN` and `PASSWORD`.
fn amqplain(response: &[u8]) -> Option<(&str, &[u8])> {
    let table = Table::validate(response).ok()?;
    match (table.get("LOGIN")?, table.get("PASSWORD")?) {
        (Value::LongString(user), Value::LongString(secret)) => {
            Some((std::str::from_utf8(user).ok()?, secret))
        }
        _ => None,
    }
}

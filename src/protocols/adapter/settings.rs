//! What the protocols without SASL have in common: their settings, their login, and the texts for their end.

use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::sasl::{Profile, Sasl, SaslError, SaslMechanism, Step};
use fairlead_kernel::session::{CloseReason, Request, Transport};
use std::time::Duration;

/// The settings of a connection that do not depend on its protocol.
#[derive(Clone, Debug)]
pub struct CommonSettings {
    /// The enabled mechanisms. A password counts as PLAIN.
    pub mechanisms: Vec<SaslMechanism>,
    /// Whether other machines may send passwords without TLS.
    pub allow_plain: bool,
    /// Whether a login without credentials is tried as `guest`. See [`Sasl::offer_guest`].
    pub implies_guest: bool,

    /// The largest message body, in bytes.
    pub message_size: u64,
    /// The time for the login.
    pub handshake_timeout: Duration,
    /// How long a client may leave its output unread, or a frame unfinished without sending a byte. Zero is no limit.
    pub unread_timeout: Duration,
    /// Reads the messages of all protocols.
    pub readers: HeadReaders,
}

impl CommonSettings {
    /// The request that logs a client in: by its password, or else by its certificate, or else anonymously.
    ///
    /// # Errors
    /// The reason why the client cannot log in that way.
    pub fn login(
        &self,
        transport: &Transport,
        user: &str,
        password: Option<&[u8]>,
        vhost: &str,
    ) -> Result<Request, &'static str> {
        let mut sasl = Sasl::new(
            Profile::WithoutChallenges { amqplain: |_| None },
            &self.mechanisms,
            transport,
            self.allow_plain,
        );
        if self.implies_guest && user.is_empty() {
            sasl.offer_guest();
        }
        let step = match password {
            Some(password) => {
                sasl.start(SaslMechanism::Plain.name(), &[b"\0", user.as_bytes(), b"\0", password].concat())
            }
            None => sasl.skip(),
        };
        match step {
            Ok(Step::Request(Request::Authenticate { mechanism, user, secret, .. })) => {
                Ok(Request::Authenticate { mechanism, user, secret, vhost: Some(vhost.to_owned()) })
            }
            Err(SaslError::Required) => Err("login refused: expected a user name and a password"),
            Err(SaslError::NotOffered(_)) if !transport.takes_secrets(self.allow_plain) => Err(
                "login refused: without TLS, passwords are accepted from the broker's machine only; see authentication.plain_without_tls",
            ),
            Err(SaslError::NotOffered(_)) => {
                Err("login refused: PLAIN is not among authentication.mechanisms")
            }
            Ok(_) | Err(_) => Err("login refused: expected a user name and a password without NUL bytes"),
        }
    }
}

/// Explains to a client why the broker closes its connection.
#[must_use]
pub fn closing_text(reason: &CloseReason) -> String {
    match reason {
        CloseReason::Shutdown => "the broker is shutting down".to_owned(),
        CloseReason::Operator(text)
        | CloseReason::NodeLost(text)
        | CloseReason::NotAllowed(text)
        | CloseReason::Memory(text) => text.clone(),
    }
}

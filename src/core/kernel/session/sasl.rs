//! The server's side of SASL (RFC 4422) for all protocols: the choice of mechanisms, and the exchange.
//!
//! The engine checks the credentials. Every input moves the exchange to a later state or ends it, so a client can send
//! at most four messages and has one attempt per connection.

use super::{Mechanism, Reply, Request, ScramHash, Transport};
use crate::refusal::Refusal;
use std::mem::replace;

/// A SASL mechanism that can be offered to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    /// RFC 4616.
    Plain,
    /// The content of PLAIN in a field table of AMQP 0-9-1.
    AmqPlain,
    /// RFC 4505.
    Anonymous,
    /// RFC 5802, over SHA-1.
    ScramSha1,
    /// RFC 7677.
    ScramSha256,
    /// RFC 5802, over SHA-512.
    ScramSha512,
    /// RFC 4422, appendix A: the user of the client's certificate.
    External,
}

impl SaslMechanism {
    /// The mechanism's name in the protocols.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::AmqPlain => "AMQPLAIN",
            SaslMechanism::Anonymous => "ANONYMOUS",
            SaslMechanism::ScramSha1 => "SCRAM-SHA-1",
            SaslMechanism::ScramSha256 => "SCRAM-SHA-256",
            SaslMechanism::ScramSha512 => "SCRAM-SHA-512",
            SaslMechanism::External => "EXTERNAL",
        }
    }

    /// Whether the mechanism sends the password itself.
    #[must_use]
    pub const fn is_clear_text(self) -> bool {
        matches!(self, SaslMechanism::Plain | SaslMechanism::AmqPlain)
    }

    /// Whether this is one of the SCRAM mechanisms.
    #[must_use]
    pub const fn is_scram(self) -> bool {
        matches!(self, SaslMechanism::ScramSha1 | SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512)
    }

    const fn needs_response(self) -> bool {
        self.is_clear_text() || self.is_scram()
    }
}

/// Reads the user name and the password from a response. Returns `None` if the response is malformed.
pub type CredentialsReader = fn(&[u8]) -> Option<(&str, &[u8])>;

/// How a protocol carries the exchange. A `nonce` is an unpredictable number for SCRAM.
#[derive(Clone, Copy, Debug)]
pub enum Profile {
    /// There are no challenges, and therefore no SCRAM.
    WithoutChallenges {
        /// Decodes the field table of AMQPLAIN.
        amqplain: CredentialsReader,
    },
    /// SCRAM's last message is a challenge, to which the client sends an empty response.
    FinalChallenge {
        /// The server's nonce.
        nonce: u128,
    },
    /// SCRAM's last message is part of the outcome.
    FinalOutcome {
        /// The server's nonce.
        nonce: u128,
        /// Whether some valid credentials work only with PLAIN. Clients choose the strongest mechanism and try no
        /// other, so SCRAM is then not offered beside PLAIN.
        needs_plain: bool,
    },
}

/// What the adapter has to do next.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Send the request to the engine on session 0, and pass its result to [`Sasl::resume`].
    Request(Request),
    /// Send the challenge to the client, and pass its response to [`Sasl::respond`].
    Challenge(Vec<u8>),
    /// Report the successful login to the client.
    Success {
        /// The authenticated user.
        user: String,
        /// SCRAM's last message, with [`Profile::FinalOutcome`].
        additional_data: Option<Vec<u8>>,
    },
}

/// Why an exchange has failed. No error quotes a response, because it may contain a password.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SaslError {
    /// The client chose a mechanism that was not offered.
    #[error("unknown authentication mechanism '{0}'")]
    NotOffered(String),
    /// The response does not have the form that its mechanism requires.
    #[error("invalid response for mechanism {}", .0.name())]
    Malformed(SaslMechanism),
    /// The client skipped SASL, but neither EXTERNAL nor ANONYMOUS is offered.
    #[error("authentication with SASL is required")]
    Required,
    /// The message is not allowed at this point of the exchange.
    #[error(
        "unexpected SASL message, expected one choice of a mechanism and then one response per challenge"
    )]
    OutOfOrder,
    /// The engine refused the login.
    #[error("{0}")]
    Refused(Refusal),
}

/// What the exchange waits for.
#[derive(Debug)]
enum Awaiting {
    Mechanism,
    /// The response to an empty challenge. RFC 4422, clause 5.
    InitialResponse(SaslMechanism),
    ScramServerFirst,
    ScramClientFinal,
    ScramServerFinal,
    ScramEmptyResponse,
    Outcome {
        additional_data: Option<Vec<u8>>,
    },
    Nothing,
}

/// One SASL exchange.
///
/// Send [`Sasl::offered`] to the client, call [`Sasl::start`] or [`Sasl::skip`], and follow the returned steps. After
/// a success or an error, every call fails.
#[derive(Debug)]
pub struct Sasl {
    profile: Profile,
    offered: Vec<SaslMechanism>,
    implies_guest: bool,
    awaiting: Awaiting,
}

impl Sasl {
    /// Offers the `configured` mechanisms that the protocol and the transport allow. With `allow_plain`, other
    /// machines may send passwords without TLS.
    #[must_use]
    pub fn new(
        profile: Profile,
        configured: &[SaslMechanism],
        transport: &Transport,
        allow_plain: bool,
    ) -> Sasl {
        let takes_secrets = transport.takes_secrets(allow_plain);
        let offers_plain = takes_secrets && configured.contains(&SaslMechanism::Plain);
        let offers_scram = match profile {
            Profile::WithoutChallenges { .. } => false,
            Profile::FinalChallenge { .. } => true,
            Profile::FinalOutcome { needs_plain, .. } => !(needs_plain && offers_plain),
        };
        let offered = configured.iter().copied().filter(|mechanism| match mechanism {
            SaslMechanism::Plain => takes_secrets,
            SaslMechanism::AmqPlain => takes_secrets && matches!(profile, Profile::WithoutChallenges { .. }),
            SaslMechanism::Anonymous => true,
            SaslMechanism::ScramSha1 | SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                offers_scram
            }
            SaslMechanism::External => transport.certificate_user.is_some(),
        });
        Sasl { profile, offered: offered.collect(), implies_guest: false, awaiting: Awaiting::Mechanism }
    }

    /// Offers ANONYMOUS as a short form of PLAIN with `guest` and `guest`. The engine checks those credentials as usual,
    /// so this grants nothing that the client could not get otherwise.
    pub fn offer_guest(&mut self) {
        if self.offered.contains(&SaslMechanism::Plain) && !self.offered.contains(&SaslMechanism::Anonymous) {
            self.offered.push(SaslMechanism::Anonymous);
            self.implies_guest = true;
        }
    }

    /// The names of the mechanisms that the client may choose, best first. There may be none.
    pub fn offered(&self) -> impl ExactSizeIterator<Item = &'static str> {
        self.offered.iter().map(|mechanism| mechanism.name())
    }

    /// Handles the client's choice of a mechanism. A missing initial response is passed as an empty one.
    ///
    /// # Errors
    /// The exchange has begun already, the mechanism was not offered, or the response is malformed.
    pub fn start(&mut self, name: &str, response: &[u8]) -> Result<Step, SaslError> {
        let Awaiting::Mechanism = replace(&mut self.awaiting, Awaiting::Nothing) else {
            return Err(SaslError::OutOfOrder);
        };
        let Some(&mechanism) = self.offered.iter().find(|offer| offer.name() == name) else {
            return Err(SaslError::NotOffered(name[..name.floor_char_boundary(255)].to_owned()));
        };
        if response.is_empty()
            && mechanism.needs_response()
            && !matches!(self.profile, Profile::WithoutChallenges { .. })
        {
            self.awaiting = Awaiting::InitialResponse(mechanism);
            return Ok(Step::Challenge(Vec::new()));
        }
        self.initial_response(mechanism, response)
    }

    /// Logs in a client that has skipped SASL, by its certificate if it has one, and otherwise anonymously.
    ///
    /// # Errors
    /// The exchange has begun already, or neither EXTERNAL nor ANONYMOUS is offered.
    pub fn skip(&mut self) -> Result<Step, SaslError> {
        let implied = [SaslMechanism::External, SaslMechanism::Anonymous];
        let Some(mechanism) = implied.iter().find(|mechanism| self.offered.contains(mechanism)) else {
            self.awaiting = Awaiting::Nothing;
            return Err(SaslError::Required);
        };
        self.start(mechanism.name(), &[])
    }

    /// Handles the client's response to a [`Step::Challenge`].
    ///
    /// # Errors
    /// There is no open challenge, or the response is malformed.
    pub fn respond(&mut self, response: &[u8]) -> Result<Step, SaslError> {
        self.awaiting = match replace(&mut self.awaiting, Awaiting::Nothing) {
            Awaiting::InitialResponse(mechanism) => return self.initial_response(mechanism, response),
            Awaiting::ScramClientFinal => Awaiting::ScramServerFinal,
            Awaiting::ScramEmptyResponse => Awaiting::Outcome { additional_data: None },
            _ => return Err(SaslError::OutOfOrder),
        };
        Ok(Step::Request(Request::ContinueScram { response: response.to_vec() }))
    }

    /// Handles the result of a [`Step::Request`]. The next step can be another request.
    ///
    /// # Errors
    /// The engine refused the login, or its reply does not belong to the request.
    pub fn resume(&mut self, result: Result<Reply, Refusal>) -> Result<Step, SaslError> {
        match (replace(&mut self.awaiting, Awaiting::Nothing), result.map_err(SaslError::Refused)?) {
            (Awaiting::ScramServerFirst, Reply::Challenge { message }) => {
                self.awaiting = Awaiting::ScramClientFinal;
                Ok(Step::Challenge(message))
            }
            (Awaiting::ScramServerFinal, Reply::Challenge { message }) => {
                if let Profile::FinalOutcome { .. } = self.profile {
                    // The engine expects the empty response, which this client will not send.
                    self.awaiting = Awaiting::Outcome { additional_data: Some(message) };
                    return Ok(Step::Request(Request::ContinueScram { response: Vec::new() }));
                }
                self.awaiting = Awaiting::ScramEmptyResponse;
                Ok(Step::Challenge(message))
            }
            (Awaiting::Outcome { additional_data }, Reply::Authenticated { user }) => {
                Ok(Step::Success { user, additional_data })
            }
            _ => Err(SaslError::OutOfOrder),
        }
    }

    fn initial_response(&mut self, mechanism: SaslMechanism, response: &[u8]) -> Result<Step, SaslError> {
        let request = self.first_request(mechanism, response).ok_or(SaslError::Malformed(mechanism))?;
        self.awaiting = if mechanism.is_scram() {
            Awaiting::ScramServerFirst
        } else {
            Awaiting::Outcome { additional_data: None }
        };
        Ok(Step::Request(request))
    }

    fn first_request(&self, mechanism: SaslMechanism, response: &[u8]) -> Option<Request> {
        let (amqplain, nonce) = match self.profile {
            Profile::WithoutChallenges { amqplain } => (Some(amqplain), None),
            Profile::FinalChallenge { nonce } | Profile::FinalOutcome { nonce, .. } => (None, Some(nonce)),
        };
        let scram = |hash| Some(Request::BeginScram { hash, nonce: nonce?, response: response.to_vec() });
        let authenticate = |mechanism, (user, secret): (&str, &[u8])| {
            Some(Request::Authenticate {
                mechanism,
                user: user.to_owned(),
                secret: secret.to_vec(),
                vhost: None,
            })
        };
        match mechanism {
            SaslMechanism::Plain => authenticate(Mechanism::Plain, plain(response)?),
            SaslMechanism::AmqPlain => authenticate(Mechanism::Plain, amqplain?(response)?),
            SaslMechanism::Anonymous if self.implies_guest => {
                authenticate(Mechanism::Plain, ("guest", b"guest"))
            }
            SaslMechanism::Anonymous => authenticate(Mechanism::Anonymous, ("anonymous", &[])),
            // Client libraries send all kinds of responses. Only the certificate counts.
            SaslMechanism::External => authenticate(Mechanism::External, ("", &[])),
            SaslMechanism::ScramSha1 => scram(ScramHash::Sha1),
            SaslMechanism::ScramSha256 => scram(ScramHash::Sha256),
            SaslMechanism::ScramSha512 => scram(ScramHash::Sha512),
        }
    }
}

/// Reads `[authorization identity] NUL user NUL password`. RFC 4616, clause 2.
fn plain(response: &[u8]) -> Option<(&str, &[u8])> {
    let mut parts = response.split(|&byte| byte == 0);
    let (_identity, user, secret, None) = (parts.next()?, parts.next()?, parts.next()?, parts.next()) else {
        return None;
    };
    Some((std::str::from_utf8(user).ok()?, secret))
}

#[cfg(test)]
mod tests {
    use super::SaslMechanism::{AmqPlain, Anonymous, External, Plain, ScramSha256};
    use super::*;

    const AMQP_1_0: Profile = Profile::FinalOutcome { nonce: 7, needs_plain: false };

    fn exchange(profile: Profile, loopback: bool) -> Sasl {
        Sasl::new(profile, &[External, ScramSha256, Plain, AmqPlain], &Transport::plain(loopback), false)
    }

    #[test]
    fn the_offer_depends_on_protocol_transport_and_credentials() {
        let needs_plain = Profile::FinalOutcome { nonce: 7, needs_plain: true };
        for (profile, loopback, expected) in [
            (Profile::WithoutChallenges { amqplain: plain }, true, "PLAIN AMQPLAIN"),
            (Profile::WithoutChallenges { amqplain: plain }, false, ""),
            (Profile::FinalChallenge { nonce: 7 }, true, "SCRAM-SHA-256 PLAIN"),
            (AMQP_1_0, true, "SCRAM-SHA-256 PLAIN"),
            (needs_plain, true, "PLAIN"),
            (needs_plain, false, "SCRAM-SHA-256"),
        ] {
            assert_eq!(exchange(profile, loopback).offered().collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn the_last_scram_message_is_part_of_the_outcome() {
        let challenge = |byte| Ok(Reply::Challenge { message: vec![byte] });
        let request = |response| Ok(Step::Request(Request::ContinueScram { response }));
        let mut sasl = exchange(AMQP_1_0, false);
        assert_eq!(sasl.start("SCRAM-SHA-256", &[]), Ok(Step::Challenge(vec![])));
        assert!(matches!(sasl.respond(&[1]), Ok(Step::Request(Request::BeginScram { nonce: 7, .. }))));
        assert_eq!(sasl.resume(challenge(2)), Ok(Step::Challenge(vec![2])));
        assert_eq!(sasl.respond(&[3]), request(vec![3]));
        assert_eq!(sasl.resume(challenge(4)), request(vec![]));
        let success = Step::Success { user: "ann".into(), additional_data: Some(vec![4]) };
        assert_eq!(sasl.resume(Ok(Reply::Authenticated { user: "ann".into() })), Ok(success));
        assert_eq!(sasl.respond(&[]), Err(SaslError::OutOfOrder));
    }

    #[test]
    fn an_exchange_cannot_be_prolonged_or_repeated() {
        let mut sasl = exchange(AMQP_1_0, true);
        assert_eq!(sasl.start("PLAIN", &[]), Ok(Step::Challenge(vec![])));
        assert_eq!(sasl.respond(&[]), Err(SaslError::Malformed(Plain)));
        assert_eq!(sasl.start("PLAIN", b"\0ann\0secret"), Err(SaslError::OutOfOrder));
    }

    #[test]
    fn skipping_needs_a_mechanism_without_a_password() {
        assert_eq!(exchange(AMQP_1_0, true).skip(), Err(SaslError::Required));
        for (certificate_user, expected) in
            [(None, Mechanism::Anonymous), (Some("ann".into()), Mechanism::External)]
        {
            let transport = Transport { certificate_user, ..Transport::default() };
            let step = Sasl::new(AMQP_1_0, &[Anonymous, External], &transport, false).skip();
            assert!(
                matches!(step, Ok(Step::Request(Request::Authenticate { mechanism, .. })) if mechanism == expected)
            );
        }
    }
}

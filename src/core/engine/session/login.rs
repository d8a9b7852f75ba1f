//! Logins: a single step with a password, a token or a certificate, or a multi-step SCRAM exchange.
//!
//! After several wrong passwords for a user from one address, all responses for that user and address are
//! throttled, including successful ones. This slows down guessing, but a client at that address can still log
//! in with the correct password.

use crate::model::DEFAULT_HOST;
use crate::model::{Admission, Holder, Limit, Login, Subject, explain};
use crate::runtime::counters::Counter;
use crate::runtime::events::{Actor, BrokerEvent};
use crate::runtime::{Delayed, audit};
use crate::session::caller::Caller;
use crate::session::requests::Answer;
use fairlead_auth::backend::LoginOrigin;
use fairlead_auth::scram::{Exchange, ScramFault};
use fairlead_auth::{LoginFault, for_log};
use fairlead_kernel::session::{Event, Mechanism, Reply, ScramHash};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;
use std::time::Duration;

/// A login whose turn is further away than this is refused unchecked.
const LONGEST_DELAY: Duration = Duration::from_secs(5);

/// A SCRAM login that has not ended.
#[derive(Debug)]
pub(crate) enum ScramLogin {
    /// The client has still to prove that it knows the password.
    AwaitingProof(Exchange),
    /// The client has proved it, and has still to say that it has seen the server's proof.
    Proved {
        /// The user that it has proved to be.
        user: Login,
        /// The hash of the SCRAM mechanism.
        hash: ScramHash,
    },
}

fn mechanism_name(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => "PLAIN",
        Mechanism::Anonymous => "ANONYMOUS",
        Mechanism::External => "EXTERNAL",
    }
}

fn scram_name(hash: ScramHash) -> &'static str {
    match hash {
        ScramHash::Sha1 => "SCRAM-SHA-1",
        ScramHash::Sha256 => "SCRAM-SHA-256",
        ScramHash::Sha512 => "SCRAM-SHA-512",
    }
}

/// Executes the login requests of one connection.
pub(super) struct Authenticator<'a> {
    pub(super) caller: &'a mut Caller,
    pub(super) login: &'a mut Option<Box<ScramLogin>>,
}

impl Authenticator<'_> {
    pub(super) fn authenticate(
        &mut self,
        session: SessionId,
        mechanism: Mechanism,
        (user, secret): (&str, &[u8]),
        vhost: Option<&str>,
        now: Time,
    ) -> Option<Event> {
        // Many STOMP clients send the broker's address as their host, and get the default virtual host.
        let vhost =
            vhost.map(|it| if self.caller.services.hosts().host(it).is_some() { it } else { DEFAULT_HOST });
        let entry = Arc::clone(&self.caller.entry);
        let certified =
            entry.transport.certificate_user.as_deref().filter(|_| mechanism == Mechanism::External);
        let user = certified.unwrap_or(user);
        let client = self.caller.client.as_ref().map(|(client, _)| Arc::clone(client));
        let (checked, delay) = match self.caller.services.logins().check_without_password(
            mechanism,
            (user, secret),
            &entry.transport,
            now,
        ) {
            Some(checked) => (checked, Duration::ZERO),
            None => self.in_turn(user, now, || {
                let client_id = client.as_ref().map(|client| &*client.name);
                let origin =
                    LoginOrigin { from: entry.endpoints.peer.ip(), client_id, vhost, is_http: false };
                self.caller.services.logins().check_password(user, secret, &origin, &entry.transport)
            }),
        };
        let result = match checked {
            Ok(login) => self.log_in(Login { client, ..login }, mechanism_name(mechanism)),
            Err(fault) => Err(self.refuse_login(user, fault, now)),
        };
        self.answer_after(delay, Event::Reply { session, result }, now)
    }

    /// Check a password or a proof, and say how long the answer has to wait.
    fn in_turn<T>(
        &self,
        user: &str,
        now: Time,
        check: impl FnOnce() -> Result<T, LoginFault>,
    ) -> (Result<T, LoginFault>, Duration) {
        let (failed_logins, from) =
            (&self.caller.services.access().failed_logins(), self.caller.entry.endpoints.peer.ip());
        let may_try = failed_logins.lock().delay(user, from, now) <= LONGEST_DELAY;
        let checked = may_try.then(check);
        // Other connections may have guessed during the check.
        let mut failed_logins = failed_logins.lock();
        let delay = failed_logins.delay(user, from, now);
        let Some(checked) = checked.filter(|_| delay <= LONGEST_DELAY) else {
            return (Err(LoginFault::TooManyFailures), Duration::ZERO);
        };
        // The retries during an outage must not lock a user out after it.
        if checked.as_ref().is_err_and(|fault| !matches!(fault, LoginFault::BackendUnavailable(..))) {
            failed_logins.record_failure(user, from, now);
        }
        (checked, delay)
    }

    fn answer_after(&self, delay: Duration, reply: Event, now: Time) -> Option<Event> {
        if delay.is_zero() {
            return Some(reply);
        }
        self.caller.services.runtime().delay(
            self.caller.id,
            now.after(delay),
            Delayed::Event(Arc::clone(self.caller.outbox()), reply),
        );
        None
    }

    /// Replace the connection's token by another one of the same user. Other logins last as long as their
    /// connections, so their new secrets are not looked at.
    pub(super) fn update_secret(&mut self, secret: &[u8], now: Time) -> Answer {
        let Some(Login { name, token: Some(token), .. }) =
            self.caller.authorization.subject().login().cloned()
        else {
            return Ok(Reply::Done);
        };
        let checked =
            match self.caller.services.logins().check_token(secret, &self.caller.entry.transport, now) {
                Some(Ok(new)) if new.name != name => {
                    Err(LoginFault::Token("it belongs to another user".into()))
                }
                Some(Ok(new)) if new.token.as_ref().is_some_and(|new| new.issuer != token.issuer) => {
                    Err(LoginFault::Token("it comes from another issuer".into()))
                }
                Some(checked) => checked,
                None => Err(LoginFault::Token("it is not a JWT".into())),
            };
        let login = checked.map_err(|fault| self.refuse_login(&name, fault, now))?;
        self.caller.authorization.set_subject(login.into());
        let peer = self.caller.entry.endpoints.peer;
        tracing::info!(target: "audit", audit = "login", %peer, user = &*name, "token renewed");

        Ok(Reply::Done)
    }

    pub(super) fn begin_scram(&mut self, hash: ScramHash, nonce: u128, response: &[u8], now: Time) -> Answer {
        let begun =
            Exchange::begin(hash, response, nonce, |user| self.caller.services.logins().salt_for(user));
        match begun {
            Ok((exchange, message)) => {
                *self.login = Some(Box::new(ScramLogin::AwaitingProof(exchange)));
                Ok(Reply::Challenge { message })
            }
            Err(fault) => Err(self.refuse_login("", fault.into(), now)),
        }
    }

    pub(super) fn continue_scram(&mut self, session: SessionId, response: &[u8], now: Time) -> Option<Event> {
        let mut delay = Duration::ZERO;
        let result = match self.login.take().map(|login| *login) {
            None => Err(self.refuse_login("", LoginFault::NotBegun, now)),
            Some(ScramLogin::Proved { user, hash }) if response.is_empty() => {
                self.log_in(user, scram_name(hash))
            }
            Some(ScramLogin::Proved { user, .. }) => {
                let fault = ScramFault::Malformed("unexpected data after the last message");
                Err(self.refuse_login(&user.name, fault.into(), now))
            }
            Some(ScramLogin::AwaitingProof(exchange)) => {
                let proved;
                let user = self.caller.services.logins().login_of(&exchange.user);
                (proved, delay) = self.in_turn(&exchange.user, now, || self.prove(&exchange, response));
                match proved {
                    Ok(message) => {
                        *self.login = Some(Box::new(ScramLogin::Proved { user, hash: exchange.hash }));
                        Ok(Reply::Challenge { message })
                    }
                    Err(fault) => Err(self.refuse_login(&exchange.user, fault, now)),
                }
            }
        };
        self.answer_after(delay, Event::Reply { session, result }, now)
    }

    /// Check the client's proof, and return the server's.
    fn prove(&self, exchange: &Exchange, response: &[u8]) -> Result<Vec<u8>, LoginFault> {
        let loopback = self.caller.entry.transport.loopback;
        let logins = self.caller.services.logins();
        let keys = logins.keys_for(exchange.hash, &exchange.user, loopback)?;
        exchange.finish(response, &keys).or_else(|fault| {
            let previous = logins.previous_keys_for(exchange.hash, &exchange.user).ok_or(fault)?;
            Ok(exchange.finish(response, &previous)?)
        })
    }

    fn log_in(&mut self, login: Login, mechanism: &'static str) -> Answer {
        let user = Arc::clone(&login.name);
        if self.caller.user.is_none() {
            let settings = self.caller.services.settings();
            let own_limit = self
                .caller
                .services
                .metadata()
                .limit(&Holder::User(Arc::clone(&login.holder)), Limit::Connections);
            let let_in = self
                .caller
                .services
                .connections()
                .log_in(&login.holder, settings.connections_per_user.min(own_limit));
            let_in.inspect_err(|refusal| {
                audit::refusal(
                    &Actor { user: Arc::clone(&user), ..self.caller.own_actor() },
                    "",
                    &explain(refusal),
                );
                self.emit_refused(&user, refusal);
            })?;
            let (peer, tls, token) = (
                self.caller.entry.endpoints.peer,
                self.caller.entry.transport.encrypted,
                login.token.is_some(),
            );
            let issuer = login.token.as_ref().map(|token| token.issuer.as_str());
            tracing::info!(target: "audit", audit = "login", %peer, user = &*user, mechanism, tls, token, issuer, "logged in");
            self.caller.user = Some(Arc::clone(&user));
            self.caller.holder = Some(Arc::clone(&login.holder));
            let subject = if settings.authentication.disabled {
                Subject::Anonymous(Admission::Open)
            } else {
                login.into()
            };
            if let Some(id) = subject.login().filter(|it| it.has_internal_permissions()).and_then(|it| it.id)
            {
                self.caller.entry.member.get_or_init(|| (Arc::clone(&user), id));
            }
            self.caller.authorization.set_subject(subject);
            self.caller.entry.mechanism.get_or_init(|| mechanism);
        }
        Ok(Reply::Authenticated { user: user.to_string() })
    }

    /// Refuse a login. The log says why; the client is not told.
    fn refuse_login(&self, user: &str, fault: LoginFault, now: Time) -> Refusal {
        let user = for_log(user);
        self.caller.services.counters().add(Counter::LoginsRefused, 1);
        if let Some(withheld) = self.caller.services.logins().refusals().pass(now) {
            let peer = self.caller.entry.endpoints.peer;
            tracing::warn!(target: "audit", audit = "refusal", %peer, user, withheld, "login refused: {fault}");
        }
        self.emit_refused(user, &fault);
        Refusal::LoginRefused
    }

    fn emit_refused(&self, user: &str, reason: &dyn std::fmt::Display) {
        self.caller.services.runtime().emit(|| BrokerEvent::ClientRefused {
            actor: Actor { user: user.into(), ..self.caller.own_actor() },
            reason: reason.to_string(),
        });
    }
}

//! Verifies HTTP Basic credentials and Bearer tokens.
//!
//! Credentials that were valid before are verified immediately. All others are expensive and are verified one at a time,
//! so that password guessing can neither exhaust the CPU nor delay authenticated clients.

use crate::answers::Fault;
use axum::http::HeaderValue;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_engine::LogLimit;
use fairlead_engine::access::Subject;
use fairlead_engine::administration::Administration;
use fairlead_engine::auth::failed_logins::FailedLogins;
use fairlead_engine::auth::{LoginFault, for_log};
use fairlead_kernel::Time;
use fairlead_kernel::session::Transport;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::sync::Mutex as AsyncMutex;

/// At most this many correct logins are remembered.
const MAX_VERIFIED: usize = 10_000;

/// The name and the password that a client sent.
#[derive(Clone)]
pub(super) struct Credentials {
    pub(super) name: String,
    pub(super) password: Vec<u8>,
}

impl Credentials {
    /// Reads the header `Authorization`. Spec: RFC 7617, clause 2, and RFC 6750, clause 2.1.
    pub(super) fn read(header: &HeaderValue) -> Result<Credentials, Fault> {
        let (scheme, encoded) = header.to_str().unwrap_or_default().split_once(' ').unwrap_or_default();
        if scheme.eq_ignore_ascii_case("bearer") {
            return Ok(Credentials { name: String::new(), password: encoded.trim().into() });
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return Err(Fault::LoginMalformed("expected the scheme Basic or Bearer"));
        }
        let decoded = BASE64.decode(encoded.trim());
        let decoded = decoded.map_err(|_| Fault::LoginMalformed("expected NAME:PASSWORD in base64"))?;
        let colon = decoded.iter().position(|byte| *byte == b':');
        let colon = colon.ok_or(Fault::LoginMalformed("expected a colon after the name"))?;
        match std::str::from_utf8(&decoded[..colon]) {
            Ok(name) => Ok(Credentials { name: name.to_owned(), password: decoded[colon + 1..].to_vec() }),
            Err(_) => Err(Fault::LoginMalformed("expected a name in UTF-8")),
        }
    }
}

/// Checks the logins of all connections to the port.
#[derive(Debug)]
pub(crate) struct Logins {
    /// Whoever holds this lock may have the engine check an unknown password.
    failed_logins: Arc<AsyncMutex<FailedLogins>>,
    /// Hashes of names with passwords that were right once. The engine remembers these, so checking them
    /// again is cheap and needs no lock.
    verified: Mutex<HashSet<u64>>,
    hashes: RandomState,
    refused: LogLimit,
    began: Instant,
}

impl Default for Logins {
    fn default() -> Self {
        Logins {
            failed_logins: Arc::default(),
            verified: Mutex::default(),
            hashes: RandomState::new(),
            refused: LogLimit::default(),
            began: Instant::now(),
        }
    }
}

impl Logins {
    /// Returns the user that these credentials belong to.
    pub(super) async fn check(
        &self,
        users: &Arc<Administration>,
        given: Credentials,
        (peer, transport): (SocketAddr, &Transport),
    ) -> Result<Subject, Fault> {
        // Without the address, a right guess from anywhere would be answered at once.
        let login = self.hashes.hash_one((&given.name, &given.password, peer.ip()));
        if let Some(subject) = self.check_verified(login, users, &given, (peer.ip(), transport)) {
            return Ok(subject);
        }
        let failed_logins = Arc::clone(&self.failed_logins).lock_owned().await;
        // The request that held the lock before may have had the same login.
        if let Some(subject) = self.check_verified(login, users, &given, (peer.ip(), transport)) {
            return Ok(subject);
        }
        let now = self.now();
        // Tokens come without a name, and cannot be guessed.
        if !given.name.is_empty() && !failed_logins.delay(&given.name, peer.ip(), now).is_zero() {
            return Err(self.refuse(&given.name, peer, LoginFault::TooManyFailures));
        }
        let (users, asked, over) = (Arc::clone(users), given.clone(), transport.clone());
        // This task keeps the lock until the check is done, even if the client goes away meanwhile. The exception is a check
        // that may wait for a backend, because all other logins would wait with it.
        let (held, lock) =
            ((!users.has_login_backends()).then_some(failed_logins), Arc::clone(&self.failed_logins));
        let checked = tokio::task::spawn_blocking(move || {
            let checked = users.log_in(&asked.name, &asked.password, (peer.ip(), &over));
            let mut failed_logins = held.unwrap_or_else(|| lock.blocking_lock_owned());
            // Other requests may have guessed during the check.
            if !asked.name.is_empty() && !failed_logins.delay(&asked.name, peer.ip(), now).is_zero() {
                return Err(LoginFault::TooManyFailures);
            }
            if matches!(
                checked,
                Err(LoginFault::UnknownUser | LoginFault::WrongSecret | LoginFault::BackendRefused(_))
            ) {
                failed_logins.record_failure(&asked.name, peer.ip(), now);
            }
            checked
        });
        match checked.await {
            Ok(Ok(subject)) => {
                let issuer = subject.login().and_then(|login| Some(login.token.as_ref()?.issuer.as_str()));
                let (user, tls, token) = (&*subject.name(), transport.encrypted, issuer.is_some());
                tracing::info!(target: "audit", audit = "login", %peer, user, tls, token, issuer, "logged in over HTTP");
                let mut verified = self.verified();
                if verified.len() >= MAX_VERIFIED {
                    verified.clear();
                }
                verified.insert(login);
                Ok(subject)
            }
            Ok(Err(fault)) => Err(self.refuse(&given.name, peer, fault)),
            Err(_) => Err(Fault::Ending),
        }
    }

    fn now(&self) -> Time {
        Time(u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Logs that a request was refused for a missing login or tag.
    pub(super) fn log_refusal(&self, user: &str, peer: SocketAddr, request: &str, reason: &str) {
        if let Some(withheld) = self.refused.pass(self.now()) {
            tracing::warn!(target: "audit", audit = "refusal", %peer, user, request, reason, withheld, "access refused");
        }
    }

    fn verified(&self) -> std::sync::MutexGuard<'_, HashSet<u64>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the user if this login was right before and still is.
    fn check_verified(
        &self,
        login: u64,
        users: &Arc<Administration>,
        given: &Credentials,
        origin: (IpAddr, &Transport),
    ) -> Option<Subject> {
        if !self.verified().contains(&login) {
            return None;
        }
        let checked = users.log_in(&given.name, &given.password, origin);
        if checked.is_err() {
            self.verified().remove(&login);
        }
        checked.ok()
    }

    /// Logs why a login was refused. The client is told the reason too, unless that would reveal which users
    /// exist.
    fn refuse(&self, user: &str, peer: SocketAddr, fault: LoginFault) -> Fault {
        if let Some(withheld) = self.refused.pass(self.now()) {
            let user = for_log(user);
            tracing::warn!(target: "audit", audit = "refusal", %peer, user, withheld, "login over HTTP refused: {fault}");
        }
        match fault {
            LoginFault::WithoutTls | LoginFault::GuestFromElsewhere => Fault::LoginNotFromThere(fault),
            LoginFault::TooManyFailures => Fault::TooManyFailedLogins,
            LoginFault::BackendUnavailable(..) => Fault::BackendUnavailable,
            // Only a Bearer login has no name.
            _ if user.is_empty() => Fault::TokenRefused,
            _ => Fault::LoginRefused,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(header: &'static str) -> Result<(String, Vec<u8>), String> {
        let read = Credentials::read(&HeaderValue::from_static(header));
        read.map(|read| (read.name, read.password)).map_err(|fault| fault.to_string())
    }

    #[test]
    fn a_password_may_have_colons_and_any_bytes() {
        assert_eq!(read("Basic YW5uOmE6Yg=="), Ok(("ann".to_owned(), b"a:b".to_vec())));
        assert_eq!(read("basic YW5uOv8="), Ok(("ann".to_owned(), vec![0xff])));
        assert_eq!(read("Basic Og=="), Ok((String::new(), Vec::new())));
    }

    #[test]
    fn a_malformed_basic_login_is_refused_with_what_was_expected() {
        for (header, expected) in [
            ("Digest YW5uOmE6Yg==", "the scheme Basic"),
            ("", "the scheme Basic"),
            ("Basic ann:secret", "in base64"),
            ("Basic YW5u", "a colon"),
            ("Basic /zph", "UTF-8"),
        ] {
            let fault = read(header).unwrap_err();
            assert!(fault.contains(expected), "{header}: {fault}");
        }
    }
}

//! Checks OAuth 2 and Kubernetes tokens (JWT, RFC 7519) against the keys of their issuers.
//!
//! - `issuer`: the settings of an issuer.
//! - `jwt`, `claims`: the parts of a token, and its claims.
//! - `keys`: sets of public keys, and signatures.
//! - `source`: where keys come from, and when they are read again.
//! - `sign_on`: obtains a token for the console.
//! - `fetch`: reads files and URLs within limits.

mod claims;
mod fetch;
mod issuer;
mod jwt;
mod keys;
mod sign_on;
mod source;
#[cfg(test)]
mod tests;

pub use issuer::{ALGORITHMS, Algorithm, DEFAULT_ALGORITHMS, Issuer, KeySource, Kind};
pub use jwt::{MAX_TOKEN_BYTES, Token, is_token};

pub use sign_on::{Authorization, ConsoleClient, Proof, SignOn, SignedOn};

use jwt::Jwt;
use source::Source;
use std::sync::Arc;

/// Why an issuer cannot be used, or its keys cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("token issuer '{issuer}': {fault}")]
pub struct TokenError {
    /// The issuer's name.
    pub issuer: String,
    /// What is wrong, and what was expected.
    pub fault: String,
}

/// Issuers with their current keys. The default has none, and refuses every token.
#[derive(Debug, Default)]
pub struct Verifier {
    issuers: Vec<(Issuer, Arc<Source>)>,
}

impl Verifier {
    /// Reads the keys that are in texts and files. An issuer with a URL has none until [`Self::refresh`].
    ///
    /// # Errors
    /// An issuer is incomplete or is there twice, its text or file has no usable key, or its URL is not safe.
    pub fn new(issuers: Vec<Issuer>) -> Result<Self, TokenError> {
        Self::default().with_issuers(issuers)
    }

    /// A verifier for other issuers. Those whose keys come from the same place as before keep them.
    ///
    /// # Errors
    /// Those of [`Verifier::new`].
    pub fn with_issuers(&self, issuers: Vec<Issuer>) -> Result<Self, TokenError> {
        let mut verifier = Self::default();
        for issuer in issuers {
            let error = |fault: String| TokenError { issuer: issuer.issuer.clone(), fault };
            issuer.check().map_err(error)?;
            if verifier.issuers().any(|it| it.issuer == issuer.issuer && it.audience == issuer.audience) {
                return Err(error("it is configured twice with the same audience: remove one entry".into()));
            }
            if issuer.console.is_some() && verifier.issuers().any(|it| it.console.is_some()) {
                return Err(error("a second issuer has a console_client_id: expected at most one".into()));
            }
            let has_same_keys = |old: &Issuer| {
                (&old.issuer, &old.keys, &old.algorithms)
                    == (&issuer.issuer, &issuer.keys, &issuer.algorithms)
            };
            let source = match self.issuers.iter().find(|(old, _)| has_same_keys(old)) {
                Some((_, source)) => Arc::clone(source),
                None => Arc::new(Source::open(&issuer).map_err(error)?),
            };
            verifier.issuers.push((issuer, source));
        }
        Ok(verifier)
    }

    /// The issuers that it was made with.
    pub fn issuers(&self) -> impl Iterator<Item = &Issuer> {
        self.issuers.iter().map(|(issuer, _)| issuer)
    }

    /// Reads files, and fetches the URLs that are due. It blocks for up to 5 s a URL, but never holds up
    /// [`Self::verify`]. After a failure the old keys stay; one that lasts is returned every five minutes.
    pub fn refresh(&self, now_seconds: u64) -> Vec<TokenError> {
        let refresh = |(issuer, source): &(Issuer, Arc<Source>)| {
            let fault = source.refresh(issuer, now_seconds)?;
            Some(TokenError { issuer: issuer.issuer.clone(), fault })
        };
        self.issuers.iter().filter_map(refresh).collect()
    }

    /// The issuers whose keys have never been read. All their tokens are refused.
    pub fn without_keys(&self) -> impl Iterator<Item = &Issuer> {
        self.issuers.iter().filter(|(_, source)| !source.has_keys()).map(|(issuer, _)| issuer)
    }

    /// Checks a token at a time in seconds since 1970, without I/O.
    ///
    /// # Errors
    /// The reason for the log. It has no secret part of the token.
    pub fn verify(&self, token: &[u8], now_seconds: u64) -> Result<Token, String> {
        let jwt = Jwt::parse(token)?;
        let (issuer, source) = self.issuer_of(&jwt)?;
        source.check_signature(&jwt)?;
        Ok(jwt.token(issuer, now_seconds)?)
    }

    /// For a refused token that a newer key may have signed: a function that fetches the keys, and blocks for that. `None` if
    /// that cannot help, or the limit on fetches is reached.
    pub fn refetch(&self, token: &[u8], now_seconds: u64) -> Option<impl FnOnce()> {
        let jwt = Jwt::parse(token).ok()?;
        let (issuer, source) = self.issuer_of(&jwt).ok()?;
        let may_help = matches!(issuer.keys, KeySource::Url { .. })
            && source.may_fetch_for_login(now_seconds)
            && source.check_signature(&jwt).is_err();
        may_help.then_some(move || source.fetch_for_login(issuer, now_seconds))
    }

    fn issuer_of(&self, jwt: &Jwt<'_>) -> Result<&(Issuer, Arc<Source>), String> {
        let named = || self.issuers.iter().filter(|(issuer, _)| jwt.is_from(&issuer.issuer));
        if named().next().is_none() {
            let known: Vec<_> = self.issuers().map(|it| &it.issuer).collect();
            return Err(format!(
                "the token's issuer is unknown: its iss is {}, expected one of {known:?}",
                jwt.shown("iss")
            ));
        }
        let found = named().find(|(issuer, _)| jwt.is_for(&issuer.audience)).ok_or_else(|| {
            let known: Vec<_> = named().map(|(it, _)| &it.audience).collect();
            format!(
                "the token is for another audience: its aud is {}, expected one of {known:?}",
                jwt.shown("aud")
            )
        })?;
        if found.0.algorithms.contains(&jwt.algorithm) {
            Ok(found)
        } else {
            Err(jwt::ALGORITHM_REFUSED.into())
        }
    }
}

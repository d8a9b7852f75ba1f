//! Checks OAuth 2 and Kubernetes tokens (JWT, RFC 7519) against the keys of their issuers.
//!
//! - `issuer`: what is configured.
//! - `jwt`: the parts of a token, and its claims.
//! - `keys`: sets of public keys, and signatures.
//! - `source`: where keys come from, and when they are read again.
//! - `fetch`: reads files and URLs within limits.

mod fetch;
mod issuer;
mod jwt;
mod keys;
mod source;
#[cfg(test)]
mod tests;

pub use issuer::{ALGORITHMS, Algorithm, DEFAULT_ALGORITHMS, Issuer, KeySource, Kind};
pub use jwt::{MAX_TOKEN_BYTES, Token, is_token};

use jwt::Jwt;
use source::Source;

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
    issuers: Vec<(Issuer, Source)>,
}

impl Verifier {
    /// Reads the keys that are in texts and files. An issuer with a URL has none until [`Self::refresh`].
    ///
    /// # Errors
    /// An issuer is incomplete or is there twice, its text or file has no usable key, or its URL is not safe.
    pub fn new(issuers: Vec<Issuer>) -> Result<Self, TokenError> {
        let mut verifier = Self::default();
        for issuer in issuers {
            let error = |fault: String| TokenError { issuer: issuer.issuer.clone(), fault };
            issuer.check().map_err(error)?;
            if verifier.issuers().any(|it| it.issuer == issuer.issuer && it.audience == issuer.audience) {
                return Err(error("it is there twice with the same audience: expected once".into()));
            }
            let source = Source::open(&issuer).map_err(error)?;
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
        let refresh = |(issuer, source): &(Issuer, Source)| {
            let fault = source.refresh(issuer, now_seconds)?;
            Some(TokenError { issuer: issuer.issuer.clone(), fault })
        };
        self.issuers.iter().filter_map(refresh).collect()
    }

    /// Checks a token at a time in seconds since 1970, without I/O.
    ///
    /// # Errors
    /// The reason for the log. It has nothing of the token.
    pub fn verify(&self, token: &[u8], now_seconds: u64) -> Result<Token, &'static str> {
        let jwt = Jwt::parse(token)?;
        let mut named = self.issuers.iter().filter(|(issuer, _)| jwt.is_from(&issuer.issuer)).peekable();
        named.peek().ok_or("the token's issuer is unknown")?;
        let (issuer, source) = named
            .find(|(issuer, _)| jwt.is_for(&issuer.audience))
            .ok_or("the token is for another audience")?;
        if !issuer.algorithms.contains(&jwt.algorithm) {
            return Err(jwt::ALGORITHM_REFUSED);
        }
        source.check_signature(&jwt)?;
        jwt.token(issuer, now_seconds)
    }
}

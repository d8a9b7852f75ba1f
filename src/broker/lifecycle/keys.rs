//! Reloads certificates and the keys of token issuers while the broker runs.

use crate::config::Config;
use arc_swap::ArcSwapOption;
use fairlead_engine::LogLimit;
use fairlead_engine::auth::token::{Token, TokenVerifier};
use fairlead_kernel::Time;
use fairlead_management::{SignOnProof, SignOnProvider, SignOnStart, SignOnToken};
use fairlead_tls::{Acceptor, TlsError};
use fairlead_tokens::{Authorization, Issuer, Kind, Proof, SignOn, SignedOn, TokenError, Verifier, is_token};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::task::{block_in_place, spawn_blocking};

/// How often it is checked whether something has changed or is due.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Nanoseconds in a second.
const SECOND: u64 = 1_000_000_000;

/// Why certificates or keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// A certificate or its key.
    #[error("tls: {0}")]
    Tls(#[from] TlsError),
    /// An issuer or its keys.
    #[error("token_issuers: {0}")]
    Tokens(#[from] TokenError),
}

/// The certificates and keys in force.
#[derive(Debug)]
pub struct Keys {
    /// `None` if TLS is off.
    pub(super) tls: Option<Arc<Acceptor>>,
    /// `None` if there are no issuers.
    pub(super) tokens: ArcSwapOption<Verifier>,
    tokens_without_scopes: LogLimit,
}

impl Keys {
    /// Reads the files that the configuration names. Nothing is fetched yet.
    pub fn read(config: &Config) -> Result<Keys, KeysError> {
        let tls = config.tls.as_ref().map(|tls| Acceptor::new(tls.settings.clone()).map(Arc::new));
        Ok(Keys {
            tls: tls.transpose()?,
            tokens: verifier(None, &config.token_issuers)?.into(),
            tokens_without_scopes: LogLimit::default(),
        })
    }

    /// Fetches the keys of issuers that are due.
    pub(super) async fn refresh_issuers(&self) {
        let Some(verifier) = self.tokens.load_full() else { return };
        for error in spawn_blocking(move || verifier.refresh(unix_seconds())).await.unwrap_or_default() {
            tracing::error!("cannot reload the keys of a token issuer; keeping the previous keys: {error}");
        }
    }

    /// Follows all changes for as long as the task lives. A slow issuer does not hold certificates up.
    pub(super) async fn keep_current(self: Arc<Self>) {
        let issuers = async {
            loop {
                tokio::time::sleep(CHECK_EVERY).await;
                self.refresh_issuers().await;
            }
        };
        let certificates = async {
            if let Some(tls) = self.tls.clone() {
                let expiry = warn_when_expired(Arc::clone(&tls), "tls.certificate", "clients that verify it");
                tokio::join!(expiry, follow_certificates(move || tls.reload_if_changed()));
            }
        };
        tokio::join!(issuers, certificates);
    }
}

fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

/// Warns once when a certificate in use has expired. The broker keeps using the chain, since clients may not need
/// that certificate of it.
pub(super) async fn warn_when_expired(tls: Arc<Acceptor>, key: &str, peers: &str) {
    let mut known = None;
    loop {
        let expired = tls.expiry().filter(|expiry| *expiry < unix_seconds().cast_signed());
        if std::mem::replace(&mut known, expired) != expired && expired.is_some() {
            tracing::warn!("a certificate in {key} has expired: {peers} cannot connect");
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Calls `reload` again and again, and logs what it has found.
pub(super) async fn follow_certificates(
    reload: impl Fn() -> Result<bool, TlsError> + Clone + Send + 'static,
) {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        match spawn_blocking(reload.clone()).await {
            Ok(Ok(true)) => {
                tracing::info!(target: "audit", audit = "change", "certificates reloaded")
            }
            Ok(Err(error)) => {
                tracing::error!("certificates not reloaded; keeping the previous certificates: {error}")
            }
            Ok(Ok(false)) | Err(_) => {}
        }
    }
}

/// Reads the keys of these issuers, if there are any. Keys that `before` has are kept.
pub(super) fn verifier(
    before: Option<Arc<Verifier>>,
    issuers: &[Issuer],
) -> Result<Option<Arc<Verifier>>, KeysError> {
    Ok(if issuers.is_empty() {
        None
    } else {
        Some(Arc::new(before.unwrap_or_default().with_issuers(issuers.to_vec())?))
    })
}

impl Keys {
    fn with_sign_on<T>(&self, step: impl FnOnce(&SignOn<'_>) -> Result<T, String>) -> Result<T, String> {
        let verifier = self.tokens.load_full();
        step(&verifier.as_deref().and_then(SignOn::of).ok_or("single sign-on is not enabled")?)
    }
}

impl SignOnProvider for Keys {
    fn is_configured(&self) -> bool {
        self.with_sign_on(|_| Ok(())).is_ok()
    }

    fn begin(&self, redirect: &str) -> Result<SignOnStart, String> {
        let Authorization { url, state, verifier } = self.with_sign_on(|sign_on| sign_on.begin(redirect))?;
        Ok(SignOnStart { url, state, verifier })
    }

    fn finish(&self, redirect: &str, proof: SignOnProof) -> Result<SignOnToken, String> {
        let proof = match proof {
            SignOnProof::Code(code, verifier) => Proof::Code(code, verifier),
            SignOnProof::Refresh(token) => Proof::Refresh(token),
        };
        let SignedOn { token, expires_in, refresh_token } =
            self.with_sign_on(|sign_on| sign_on.finish(redirect, proof, unix_seconds()))?;
        Ok(SignOnToken { token, expires_in, refresh_token })
    }
}

impl TokenVerifier for Keys {
    fn verify(&self, secret: &[u8], now: Time) -> Option<Result<Token, String>> {
        let (verifier, seconds) = (self.tokens.load_full().filter(|_| is_token(secret))?, now.0 / SECOND);
        let verified = verifier.verify(secret, seconds).or_else(|reason| {
            block_in_place(verifier.refetch(secret, seconds).ok_or(reason)?);
            verifier.verify(secret, seconds)
        });
        Some(verified.map(|token| {
            if token.kind == Kind::OAuth2
                && token.scopes.is_empty()
                && let Some(withheld) = self.tokens_without_scopes.pass(now)
            {
                let (user, issuer) = (&token.user, &token.issuer);
                tracing::warn!(
                    user,
                    issuer,
                    withheld,
                    "no scopes were found in a token, so it grants no permissions: check scope_claim and \
                     scope_prefix"
                );
            }
            Token {
                user: token.user,
                issuer: token.issuer,
                audience: token.audience,
                expires: Time(token.expires.saturating_mul(SECOND)),
                scopes: (token.kind == Kind::OAuth2).then_some(token.scopes),
            }
        }))
    }

    fn has_issuers(&self) -> bool {
        self.tokens.load().is_some()
    }

    fn trusts(&self, token: &Token) -> bool {
        let is_its = |issuer: &Issuer| issuer.issuer == token.issuer && issuer.audience == token.audience;
        self.tokens.load().as_ref().is_some_and(|verifier| verifier.issuers().any(is_its))
    }

    fn problems(&self) -> Vec<String> {
        let problem = |issuer: &Issuer| {
            format!(
                "the keys of token issuer '{}' have not been fetched, so its tokens are refused; see the \
                 log for the cause",
                issuer.issuer
            )
        };
        self.tokens.load().iter().flat_map(|verifier| verifier.without_keys().map(problem)).collect()
    }
}

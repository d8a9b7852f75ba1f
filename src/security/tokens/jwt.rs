//! Parses a token in the compact form of RFC 7515 section 7.1 into its parts and claims.

use crate::claims;
use crate::issuer::{Algorithm, Issuer, Kind};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;

/// The longest token that is looked at.
pub const MAX_TOKEN_BYTES: usize = 16 << 10;
/// The longest name of a user, which is that of a short string in AMQP.
const MAX_USER_BYTES: usize = 255;
/// How far an issuer's clock may be ahead of ours.
const LEEWAY_SECONDS: u64 = 60;
const SERVICE_ACCOUNT: &str = "system:serviceaccount:";

const MALFORMED: &str = "the token is malformed";
pub(crate) const ALGORITHM_REFUSED: &str = "the token's algorithm is not allowed";

/// What a valid token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Whose it is: 1 to 255 bytes, without control characters.
    pub user: String,
    /// Its issuer's name.
    pub issuer: String,
    /// The configured audience that it is for.
    pub audience: String,
    /// The kind of its issuer.
    pub kind: Kind,
    /// The first second since 1970 at which it is not valid. It can be as large as `u64::MAX`.
    pub expires: u64,
    /// The scopes that have the issuer's prefix, without it.
    pub scopes: Vec<String>,
}

/// Whether a secret has the shape of a token, signed or not: three parts, of which the first names an algorithm.
pub fn is_token(secret: &[u8]) -> bool {
    parts(secret).is_some_and(|[header, ..]| {
        header.len() <= MAX_TOKEN_BYTES && object(header).is_some_and(|header| header["alg"].is_string())
    })
}

/// A token that is taken apart. Nothing in it is to be believed before its signature is checked.
pub(crate) struct Jwt<'a> {
    pub algorithm: Algorithm,
    pub key_id: Option<String>,
    /// What the signature is over.
    pub signed: &'a [u8],
    pub signature: Vec<u8>,
    claims: Value,
}

impl<'a> Jwt<'a> {
    /// Keys and addresses in the header (`jwk`, `jku`, `x5c`, `x5u`) are ignored: the sender chose them.
    pub fn parse(token: &'a [u8]) -> Result<Self, &'static str> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err("the token is longer than 16 KiB");
        }
        let [header, claims, signature] = parts(token).ok_or(MALFORMED)?;
        let signed = &token[..header.len() + 1 + claims.len()];
        let header = object(header).ok_or(MALFORMED)?;
        if signature.is_empty() {
            return Err("the token is not signed");
        }
        // RFC 7515 section 4.1.11.
        if header.get("crit").is_some() {
            return Err("the token needs an extension that is not supported");
        }
        Ok(Self {
            algorithm: header["alg"].as_str().and_then(Algorithm::named).ok_or(ALGORITHM_REFUSED)?,
            key_id: header["kid"].as_str().map(str::to_owned),
            signed,
            signature: BASE64_URL_SAFE_NO_PAD.decode(signature).map_err(|_| MALFORMED)?,
            claims: object(claims).ok_or(MALFORMED)?,
        })
    }

    pub fn is_from(&self, issuer: &str) -> bool {
        self.claims["iss"] == issuer
    }

    pub fn is_for(&self, audience: &str) -> bool {
        match &self.claims["aud"] {
            Value::Array(all) => all.iter().any(|one| one == audience),
            one => one == audience,
        }
    }

    /// A claim for the log. It is JSON, so it has no line breaks.
    pub fn shown(&self, claim: &str) -> String {
        format!("{:.200}", self.claims[claim].to_string())
    }

    /// Checks the times and the user.
    pub fn token(&self, issuer: &Issuer, now: u64) -> Result<Token, &'static str> {
        let expires = self.time("exp")?.ok_or("the token has no expiry")?;
        if expires <= now {
            return Err("the token has expired");
        }
        if self.time("nbf")?.is_some_and(|begins| begins > now.saturating_add(LEEWAY_SECONDS)) {
            return Err("the token is not valid yet");
        }
        let user = claims::user(&self.claims, issuer).ok_or("the token names no user")?;
        if user.is_empty() || user.len() > MAX_USER_BYTES || user.contains(char::is_control) {
            return Err("the token's user is empty, too long or has control characters");
        }
        let scopes = match issuer.kind {
            Kind::OAuth2 => claims::scopes(&self.claims, issuer),
            Kind::Name => Vec::new(),
            Kind::Kubernetes if user.starts_with(SERVICE_ACCOUNT) => Vec::new(),
            Kind::Kubernetes => return Err("the token does not belong to a service account"),
        };
        Ok(Token {
            user: user.to_owned(),
            issuer: issuer.issuer.clone(),
            audience: issuer.audience.clone(),
            kind: issuer.kind,
            expires,
            scopes,
        })
    }

    /// A NumericDate (RFC 7519 section 2), which may have a fraction. The cast saturates.
    fn time(&self, claim: &str) -> Result<Option<u64>, &'static str> {
        let seconds = |time: &Value| time.as_f64().map(|seconds| seconds as u64).ok_or(MALFORMED);
        self.claims.get(claim).map(seconds).transpose()
    }
}

fn parts(token: &[u8]) -> Option<[&[u8]; 3]> {
    let mut parts = token.split(|byte| *byte == b'.');
    let three = [parts.next()?, parts.next()?, parts.next()?];
    parts.next().is_none().then_some(three)
}

fn object(part: &[u8]) -> Option<Value> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).ok()?).ok().filter(Value::is_object)
}

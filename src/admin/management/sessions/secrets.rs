//! The two secrets of a session: a cookie, and the value of the header `X-Fairlead-Session`.
//!
//! The cookie is `TAG.NODE.RANDOM`. A browser sends the cookies of all brokers on a host, and a proxy may change the port
//! that their names contain. The right cookie is therefore found by its tag, which is a digest of the header.

use crate::answers::Fault;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use sha2::{Digest, Sha256};
use std::time::Duration;

pub(crate) const HEADER: &str = "x-fairlead-session";
const COOKIE_PREFIX: &str = "fairlead_session_";

/// A digest of both secrets. Nodes store and exchange only this, and it cannot be used to log in.
pub(crate) type SessionId = [u8; 32];

pub(super) struct Secrets {
    pub(super) cookie: String,
    pub(super) header: String,
}

fn random() -> Result<String, Fault> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(Fault::Randomness)?;
    Ok(BASE64.encode(bytes))
}

fn tag(header: &str) -> String {
    BASE64.encode(&Sha256::digest(header)[..9])
}

impl Secrets {
    pub(super) fn generate(node: &str) -> Result<Secrets, Fault> {
        let header = random()?;
        Ok(Secrets { cookie: format!("{}.{}.{}", tag(&header), BASE64.encode(node), random()?), header })
    }

    /// Returns `None` unless the request has the header and a cookie with its tag.
    pub(super) fn read(headers: &HeaderMap) -> Option<Secrets> {
        let header = headers.get(HEADER)?.to_str().ok()?;
        let tag = tag(header);
        // The cookies of other applications on the host may contain any bytes.
        let (_, cookie) = (headers.get_all(header::COOKIE).iter())
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
            .filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
            .find(|(name, value)| name.starts_with(COOKIE_PREFIX) && value.starts_with(&tag))?;
        Some(Secrets { cookie: cookie.to_owned(), header: header.to_owned() })
    }

    pub(super) fn id(&self) -> SessionId {
        Sha256::digest(format!("{};{}", self.cookie, self.header)).into()
    }

    /// The full name of the node that the cookie names. `None` if the cookie is malformed.
    pub(super) fn issuer(&self) -> Option<String> {
        String::from_utf8(BASE64.decode(self.cookie.split('.').nth(1)?).ok()?).ok()
    }
}

/// The `Set-Cookie` value for the response to a request with these headers.
///
/// It has no `Path`, so the browser uses the directory of the URL: `/api` under any proxy prefix. Spec: RFC 6265, clause 5.1.4.
pub(super) fn set_cookie(request: &HeaderMap, encrypted: bool, value: &str, lifetime: Duration) -> String {
    let text = |name| request.get(name).and_then(|value| value.to_str().ok());
    // The browser knows best whether it uses TLS: a proxy may have removed or added it.
    let scheme = text("origin").filter(|origin| origin.starts_with("http")).or(text("x-forwarded-proto"));
    let is_https = scheme.map_or(encrypted, |scheme| scheme.starts_with("https"));
    let (default_port, secure) = if is_https { (443, "; Secure") } else { (80, "") };
    let host = text("x-forwarded-host").or(text("host")).and_then(|host| host.parse::<Authority>().ok());
    let port = host.and_then(|host| host.port_u16()).unwrap_or(default_port);
    format!(
        "{COOKIE_PREFIX}{port}={value}; Max-Age={}; HttpOnly; SameSite=Strict{secure}",
        lifetime.as_secs()
    )
}

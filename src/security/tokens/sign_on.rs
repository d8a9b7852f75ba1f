//! Obtains a token for a browser from an OpenID provider, by the authorization code flow with PKCE.
//!
//! The browser keeps the state and the verifier, so the two steps may reach different nodes.

use crate::issuer::{Issuer, KeySource, Kind};
use crate::{Verifier, fetch};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet, EndpointSet,
    ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RefreshToken, RequestTokenError, Scope, StandardRevocableToken, StandardTokenResponse, TokenResponse,
    TokenUrl,
};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fmt, io};

/// The console as a client of an issuer.
#[derive(Clone, PartialEq, Eq)]
pub struct ConsoleClient {
    /// The client id.
    pub id: String,
    /// The secret of a confidential client.
    pub secret: Option<String>,
    /// The scopes to ask for.
    pub scopes: Vec<String>,
}

impl fmt::Debug for ConsoleClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsoleClient")
            .field("id", &self.id)
            .field("scopes", &self.scopes)
            .finish_non_exhaustive()
    }
}

/// Where to send the browser, and what it has to keep until it returns.
pub struct Authorization {
    /// The provider's page.
    pub url: String,
    /// The value that the provider must send back.
    pub state: String,
    /// The PKCE verifier.
    pub verifier: String,
}

/// What a browser gives for a token.
pub enum Proof {
    /// The provider's code, and the PKCE verifier.
    Code(String, String),
    /// The refresh token of an earlier response.
    Refresh(String),
}

/// A token for the broker.
pub struct SignedOn {
    /// The token.
    pub token: String,
    /// The seconds until it expires.
    pub expires_in: u64,
    /// The proof for the next token, if the provider has issued one.
    pub refresh_token: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
}

type Client<Endpoints> = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdToken, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    Endpoints,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    Endpoints,
>;

/// The issuer through which the console signs on. Each step blocks for its requests.
pub struct SignOn<'a> {
    verifier: &'a Verifier,
    issuer: &'a Issuer,
    console: &'a ConsoleClient,
}

impl<'a> SignOn<'a> {
    /// `None` if no issuer has a client for the console.
    #[must_use]
    pub fn of(verifier: &'a Verifier) -> Option<SignOn<'a>> {
        verifier
            .issuers()
            .find_map(|issuer| Some(SignOn { verifier, issuer, console: issuer.console.as_ref()? }))
    }

    fn authorities(&self) -> Option<&Path> {
        if let KeySource::Url { authorities, .. } = &self.issuer.keys { authorities.as_deref() } else { None }
    }

    /// Spec: OpenID Connect Discovery 1.0, clause 4.
    fn client(&self, redirect: &str) -> Result<Client<EndpointSet>, String> {
        let redirect = RedirectUrl::new(redirect.to_owned())
            .map_err(|error| format!("invalid redirect_uri: {error}"))?;
        let url = format!("{}/.well-known/openid-configuration", self.issuer.issuer.trim_end_matches('/'));
        let found: Discovery =
            serde_json::from_slice(&fetch::url("the discovery document", &url, self.authorities())?)
                .map_err(|error| format!("invalid discovery document: {error}"))?;
        if found.issuer != self.issuer.issuer {
            return Err(format!(
                "the discovery document names the issuer {:.200?}, expected {:?}",
                found.issuer, self.issuer.issuer
            ));
        }
        fetch::check_url("authorization_endpoint", &found.authorization_endpoint)?;
        let client = Client::<EndpointNotSet>::new(ClientId::new(self.console.id.clone()))
            .set_auth_uri(found.authorization_endpoint)
            .set_token_uri(found.token_endpoint)
            .set_redirect_uri(redirect);
        Ok(match &self.console.secret {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.clone())),
            None => client,
        })
    }

    /// Begins a sign-on. The provider checks that `redirect` is registered for the client.
    ///
    /// # Errors
    /// The provider's endpoints cannot be found.
    pub fn begin(&self, redirect: &str) -> Result<Authorization, String> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (url, state) = self
            .client(redirect)?
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.console.scopes.iter().cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .url();
        Ok(Authorization { url: url.into(), state: state.into_secret(), verifier: verifier.into_secret() })
    }

    /// Exchanges a proof for the access token, or for the ID token if only that opens the console.
    ///
    /// # Errors
    /// The provider refuses the proof, or neither token is of use.
    pub fn finish(&self, redirect: &str, proof: Proof, now_seconds: u64) -> Result<SignedOn, String> {
        let client = self.client(redirect)?;
        let agent = fetch::agent("token_endpoint", client.token_uri(), self.authorities())?;
        let send = |request: HttpRequest| -> io::Result<HttpResponse> {
            let (head, body) = agent.run(request).map_err(ureq::Error::into_io)?.into_parts();
            Ok(HttpResponse::from_parts(head, fetch::limited(body.into_reader())?))
        };
        let response = match proof {
            Proof::Code(code, verifier) => client
                .exchange_code(AuthorizationCode::new(code))
                .set_pkce_verifier(PkceCodeVerifier::new(verifier))
                .request(&send),
            Proof::Refresh(token) => client.exchange_refresh_token(&RefreshToken::new(token)).request(&send),
        };
        let response = response.map_err(|error| match error {
            RequestTokenError::ServerResponse(refusal) => {
                format!("the provider refused to issue a token: {:.300}", refusal.to_string())
            }
            RequestTokenError::Request(error) => format!("token_endpoint cannot be reached: {error}"),
            _ => "token_endpoint has sent an invalid response".to_owned(),
        })?;
        let check = |token: &String| Ok((token.clone(), self.check(token, now_seconds)?));
        let (token, expires) = check(response.access_token().secret()).or_else(|access: String| {
            let id = response.extra_fields().id_token.as_ref().map_or(Err("there is none".to_owned()), check);
            id.map_err(|id| {
                format!("the broker accepts neither the access token ({access}) nor the ID token ({id})")
            })
        })?;
        let refresh_token = response.refresh_token().map(|token| token.secret().clone());
        Ok(SignedOn { token, expires_in: expires.saturating_sub(now_seconds), refresh_token })
    }

    /// Checks that a token opens the console, and returns when it expires.
    fn check(&self, token: &str, now_seconds: u64) -> Result<u64, String> {
        if let Some(refetch) = self.verifier.refetch(token.as_bytes(), now_seconds) {
            refetch();
        }
        let token = self.verifier.verify(token.as_bytes(), now_seconds)?;
        if token.kind == Kind::OAuth2 && !token.scopes.iter().any(|scope| scope.starts_with("tag:")) {
            let claims = self.issuer.scope_claims.join(", ");
            return Err(format!("it is valid, but its claim {claims} grants user {:?} no tag", token.user));
        }
        Ok(token.expires)
    }
}

//! `/api/session/sign-on`: obtains a token for the console from an OpenID provider.

use super::handlers::MAX_LOGIN_BYTES;
use crate::AppState;
use crate::access::Client;
use crate::access::Guard;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Fields, FromFields, LargeBody};
use crate::openapi::{Input, Operation, Routes};
use axum::extract::State;
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use tokio::sync::Semaphore;

pub(super) const BEGIN: &str = "/api/session/sign-on";
pub(super) const FINISH: &str = "/api/session/sign-on/token";
/// Clients without a login cause these requests to the provider, so their number is limited.
static REQUESTS: Semaphore = Semaphore::const_new(8);

/// The OpenID provider of the console. The errors are shown to the user.
pub trait SignOnProvider: std::fmt::Debug + Send + Sync {
    /// Whether there is one at the moment.
    fn is_configured(&self) -> bool;

    /// Begins a sign-on. This blocks.
    ///
    /// # Errors
    /// The provider cannot be used.
    fn begin(&self, redirect: &str) -> Result<SignOnStart, String>;

    /// Exchanges a proof for a token. This blocks.
    ///
    /// # Errors
    /// The provider refuses the proof, or its token is not valid.
    fn finish(&self, redirect: &str, proof: SignOnProof) -> Result<SignOnToken, String>;
}

/// What a browser gives for a token.
pub enum SignOnProof {
    /// The provider's code, and the PKCE verifier.
    Code(String, String),
    /// The refresh token of an earlier response.
    Refresh(String),
}

/// Where to send the browser, and what it must keep until it returns.
#[derive(Serialize, JsonSchema)]
pub struct SignOnStart {
    /// The provider's page.
    pub url: String,
    /// The browser must refuse a response from the provider that has another `state`.
    pub state: String,
    /// The PKCE verifier.
    pub verifier: String,
}

/// The start of a sign-on.
#[derive(JsonSchema)]
struct SignOnRequest {
    /// The URL of the console, as it is registered with the provider.
    redirect_uri: String,
}

/// The provider's response to a sign-on.
#[derive(JsonSchema)]
struct SignOnCode {
    redirect_uri: String,
    code: Option<String>,
    verifier: Option<String>,
    /// Instead of `code` and `verifier`, the value of an earlier response.
    refresh_token: Option<String>,
}

/// The result of a sign-on.
#[derive(Serialize, JsonSchema)]
pub struct SignOnToken {
    /// A Bearer token for this API.
    pub token: String,
    /// The seconds until the token expires.
    pub expires_in: u64,
    /// The proof for the next token, if the provider has issued one.
    pub refresh_token: Option<String>,
}

impl FromFields for SignOnRequest {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(SignOnRequest { redirect_uri: fields.needed_text("redirect_uri")? })
    }
}

impl FromFields for SignOnCode {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let redirect_uri = fields.needed_text("redirect_uri")?;
        let (code, verifier) = (fields.text("code")?, fields.text("verifier")?);
        let refresh_token = fields.text("refresh_token")?;
        if refresh_token.is_none() {
            fields.needed_text("code").and_then(|_| fields.needed_text("verifier"))?;
        }
        Ok(SignOnCode { redirect_uri, code, verifier, refresh_token })
    }
}

impl Input for LargeBody<SignOnRequest> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<SignOnRequest>();
    }
}

impl Input for LargeBody<SignOnCode> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<SignOnCode>();
    }
}

pub(super) fn add(routes: &mut Routes) {
    routes.post(Guard::Public, &[BEGIN], begin, "Begin a single sign-on at the OpenID provider");
    routes.post(
        Guard::Public,
        &[FINISH],
        finish,
        "Exchange the OpenID provider's code or refresh token for a token",
    );
}

async fn ask<T: Send + 'static>(
    state: &AppState,
    client: &Client,
    request: impl FnOnce(&dyn SignOnProvider) -> Result<T, String> + Send + 'static,
) -> Result<T, Fault> {
    let provider = state.options.sign_on.as_ref().filter(|provider| provider.is_configured());
    let provider = Arc::clone(provider.ok_or(Fault::NoSignOn)?);
    state
        .broker
        .settings()
        .authentication
        .check_transport(&client.transport)
        .map_err(Fault::LoginNotFromThere)?;
    let slot = REQUESTS
        .try_acquire()
        .map_err(|_| Fault::SignOn("too many are in progress; try again".to_owned()))?;
    let result = tokio::task::spawn_blocking(move || (request(&*provider), slot).0).await;
    result.map_err(|_| Fault::Ending)?.map_err(Fault::SignOn)
}

async fn begin(
    State(state): State<AppState>,
    Extension(client): Extension<Client>,
    LargeBody(body, _): LargeBody<SignOnRequest>,
) -> Answer<Json<SignOnStart>> {
    let SignOnRequest { redirect_uri } =
        SignOnRequest::read(&Fields::parse(&body.read(MAX_LOGIN_BYTES, 1).await?)?)?;
    ask(&state, &client, move |provider| provider.begin(&redirect_uri)).await.map(Json)
}

async fn finish(
    State(state): State<AppState>,
    Extension(client): Extension<Client>,
    LargeBody(body, _): LargeBody<SignOnCode>,
) -> Answer<Json<SignOnToken>> {
    let SignOnCode { redirect_uri, code, verifier, refresh_token } =
        SignOnCode::read(&Fields::parse(&body.read(MAX_LOGIN_BYTES, 1).await?)?)?;
    let by_code = || SignOnProof::Code(code.unwrap_or_default(), verifier.unwrap_or_default());
    let proof = refresh_token.map_or_else(by_code, SignOnProof::Refresh);
    ask(&state, &client, move |provider| provider.finish(&redirect_uri, proof)).await.map(Json)
}

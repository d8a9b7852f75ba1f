//! Previews and confirms destructive actions. A request with `dry_run=true` returns a preview with a token. The same
//! request with `confirm=TOKEN` is executed only if it removes no more than that preview has counted.
//!
//! - `report`, `token`: the preview and its token.
//! - `options`: refuses the options where they would be ignored.
//! - `forecast`: what changes of a topology do to the messages in its queues.
//! - `tally`: what new limits do to the messages of one queue.
//! - `routing`: whether the messages that leave a queue reach another one.
//! - `stranded`: the retry queues and delayed exchanges that lose their way.
//! - `bridges`: the bridges that end or lose a route, and their buffer queues.
//! - `queues`: purges and deletions of queues, which the queue's own node checks.

pub(crate) mod bridges;
mod forecast;
mod options;
pub(crate) mod queues;
mod report;
mod routing;
mod stranded;
mod tally;
mod token;

pub(crate) use fairlead_api::preview::Preview;
pub(crate) use forecast::Forecast;
pub(crate) use options::{refuse_in_body, refuse_unsupported};
pub(crate) use report::MAX_LISTED;

use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::api::changes::{self, Stored};
use crate::openapi::{Input, Operation, Output};
use axum::Json;
use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, NoContent, Response};
use fairlead_api::ErrorBody;
use fairlead_api::preview::Previewed;
use fairlead_engine::administration::Command;
use fairlead_engine::events::Actor;
use schemars::JsonSchema;
use serde::Deserialize;

/// The parameters that preview and confirm a destructive action.
#[derive(Deserialize, JsonSchema)]
struct Confirmation {
    /// Change nothing, and return a preview.
    #[serde(default, alias = "dry-run")]
    dry_run: bool,
    /// The token of a preview. The request fails with status 409 if it would remove more than that preview counted.
    confirm: Option<String>,
}

/// How a destructive request is executed.
#[derive(PartialEq, Eq)]
pub(crate) enum Mode {
    Unchecked,
    DryRun,
    /// With the token of a preview, whose checksum has been verified and removed.
    Confirmed(String),
}

impl Mode {
    pub(crate) fn new(dry_run: bool, confirm: Option<String>) -> Result<Mode, Fault> {
        match (dry_run, confirm) {
            (false, None) => Ok(Mode::Unchecked),
            (true, None) => Ok(Mode::DryRun),
            (false, Some(token)) => Ok(Mode::Confirmed(token::content(&token)?.to_owned())),
            (true, Some(_)) => {
                Err(Fault::Address("dry_run and confirm are both given, expected one of them".to_owned()))
            }
        }
    }

    /// Returns the preview for a dry run, and `None` if the action is to be executed.
    pub(crate) fn decide(&self, preview: Preview) -> Result<Option<Box<Preview>>, Fault> {
        match self {
            Mode::Unchecked => Ok(None),
            Mode::DryRun => Ok(Some(Box::new(preview))),
            Mode::Confirmed(token) => report::check(&preview, token).map(|()| None),
        }
    }

    async fn review(&self, state: &AppState, command: &Command) -> Result<Option<Box<Preview>>, Fault> {
        if *self == Mode::Unchecked {
            return Ok(None);
        }
        let command = command.clone();
        let work = move |mut forecast: Forecast| {
            forecast.try_out(&command)?;
            Ok(forecast.finish_command(&command))
        };
        self.decide(Forecast::run(state, work).await?)
    }

    /// Like [`changes::put`], in this mode.
    pub(crate) async fn put(
        self,
        state: &AppState,
        command: Command,
        by: Actor,
    ) -> Answer<OrPreview<Stored>> {
        match self.review(state, &command).await? {
            Some(preview) => Ok(OrPreview::Preview(preview)),
            None => changes::put(state, command, by).await.map(OrPreview::Done),
        }
    }

    /// Like [`changes::apply`], in this mode.
    pub(crate) async fn apply(
        self,
        state: &AppState,
        command: Command,
        by: Actor,
    ) -> Answer<OrPreview<NoContent>> {
        if self != Mode::Unchecked
            && let Command::DeleteQueue { vhost, name, conditions } = command
        {
            return queues::delete(state, (vhost, name), conditions, self, by).await;
        }
        match self.review(state, &command).await? {
            Some(preview) => Ok(OrPreview::Preview(preview)),
            None => changes::apply(state, command, by).await.map(OrPreview::Done),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Mode {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Mode, Fault> {
        let Query(Confirmation { dry_run, confirm }) =
            Query::try_from_uri(&parts.uri).map_err(|error| Fault::Address(error.body_text()))?;
        Mode::new(dry_run, confirm)
    }
}

impl Input for Mode {
    fn describe(operation: &mut Operation<'_>) {
        operation.query_last::<Confirmation>();
        operation.json_response::<ErrorBody>(StatusCode::CONFLICT);
    }
}

/// The usual response of a route, which has no body, or that of its dry run.
pub(crate) enum OrPreview<T> {
    Done(T),
    Preview(Box<Preview>),
}

impl<T: IntoResponse> IntoResponse for OrPreview<T> {
    fn into_response(self) -> Response {
        match self {
            OrPreview::Done(response) => response.into_response(),
            OrPreview::Preview(preview) => Json(Previewed { preview }).into_response(),
        }
    }
}

impl<T: Output> Output for OrPreview<T> {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
        operation.json_response::<Previewed>(StatusCode::OK);
    }
}

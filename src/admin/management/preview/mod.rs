//! Previews and confirms destructive actions. A request with `dry_run=true` returns a preview with a token. The same
//! request with `confirm=TOKEN` is executed only if it removes no more than that preview has counted. The response to
//! an executed action reports the same preview.
//!
//! - `report`, `token`: the preview and its token.
//! - `options`: refuses the options where they would be ignored.
//! - `response`: puts the preview into a response, without changing the status that RabbitMQ's clients expect.
//! - `forecast`: what changes of a topology do to the messages in its queues.
//! - `tally`: what new limits do to the messages of one queue.
//! - `precedence`: the queues on which a policy has no effect, or displaces another.
//! - `routing`: whether the messages that leave a queue reach another one.
//! - `stranded`: the retry queues and delayed exchanges that lose their way.
//! - `bridges`: the bridges that end or lose a route, and their buffer queues.
//! - `queues`: purges and deletions of queues, which the queue's own node checks.

pub(crate) mod bridges;
mod forecast;
mod options;
mod precedence;
pub(crate) mod queues;
mod report;
mod response;
mod routing;
mod stranded;
mod tally;
mod token;

pub(crate) use fairlead_api::preview::Preview;
pub(crate) use forecast::Forecast;
pub(crate) use options::{refuse_in_body, refuse_unsupported};
pub(crate) use report::MAX_LISTED;
pub(crate) use response::{OrPreview, add_preview};

use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::api::changes::{self, Stored};
use crate::openapi::{Input, Operation};
use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::NoContent;
use fairlead_api::ErrorBody;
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
    /// Unchecked, for a client that has asked for the whole preview in the response.
    Reported,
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

    /// Whether this is a dry run or has a token.
    pub(crate) fn is_checked(&self) -> bool {
        matches!(self, Mode::DryRun | Mode::Confirmed(_))
    }

    /// Checks the token, and returns the preview as the response shows it.
    fn check(&self, preview: Preview) -> Result<Box<Preview>, Fault> {
        match self {
            Mode::DryRun => return Ok(Box::new(preview)),
            Mode::Confirmed(token) => report::check(&preview, token)?,
            Mode::Unchecked | Mode::Reported => {}
        }
        Ok(Box::new(Preview { executed: true, confirm: None, ..preview }))
    }

    /// Checks the token. Returns the preview of a dry run, and that of an executed action unless it is empty.
    pub(crate) fn decide(&self, preview: Preview) -> Result<Option<Box<Preview>>, Fault> {
        Ok(Some(self.check(preview)?).filter(|it| !it.executed || !it.is_empty()))
    }

    /// Makes a preview, and then the change unless this is a dry run.
    async fn execute<T>(
        &self,
        state: &AppState,
        preview: impl FnOnce(Forecast) -> Result<Preview, Fault> + Clone + Send + 'static,
        change: impl Future<Output = Answer<T>>,
    ) -> Answer<OrPreview<T>> {
        if self.is_checked() {
            let preview = self.check(Forecast::new(state).await.run(preview).await?)?;
            if *self == Mode::DryRun {
                return Ok(OrPreview::Preview(preview));
            }
            return Ok(OrPreview::Done(change.await?, Some(preview)));
        }
        let is_limited = *self == Mode::Unchecked;
        let preview = move |mut forecast: Forecast| {
            if is_limited {
                forecast.limit_cost();
            }
            preview(forecast)
        };
        // An ordinary change waits for other nodes only if their counts matter.
        let mut result = Forecast::without_other_nodes(state).run(preview.clone()).await;
        if result.as_ref().is_ok_and(|it| it.uncounted > 0) {
            result = Forecast::new(state).await.run(preview).await;
        }
        // Only the change itself decides whether the request fails.
        Ok(OrPreview::Done(change.await?, result.and_then(|it| self.check(it)).ok()))
    }

    /// Like [`changes::put`], in this mode.
    pub(crate) async fn put(
        self,
        state: &AppState,
        command: Command,
        by: Actor,
    ) -> Answer<OrPreview<Stored>> {
        self.execute(state, preview_command(command.clone()), changes::put(state, command, by)).await
    }

    /// Like [`changes::apply`], in this mode.
    pub(crate) async fn apply(
        self,
        state: &AppState,
        command: Command,
        by: Actor,
    ) -> Answer<OrPreview<NoContent>> {
        if let Command::DeleteQueue { vhost, name, conditions } = command {
            return queues::delete(state, (vhost, name), conditions, self, by).await;
        }
        self.execute(state, preview_command(command.clone()), changes::apply(state, command, by)).await
    }
}

fn preview_command(command: Command) -> impl FnOnce(Forecast) -> Result<Preview, Fault> + Clone {
    move |mut forecast| {
        forecast.try_out(&command)?;
        Ok(forecast.finish_command(&command))
    }
}

impl<S: Sync> FromRequestParts<S> for Mode {
    type Rejection = Fault;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Mode, Fault> {
        let Query(Confirmation { dry_run, confirm }) =
            Query::try_from_uri(&parts.uri).map_err(|error| Fault::Address(error.body_text()))?;
        let mode = Mode::new(dry_run, confirm)?;
        Ok(if mode == Mode::Unchecked && response::wants_preview(&parts.headers) {
            Mode::Reported
        } else {
            mode
        })
    }
}

impl Input for Mode {
    fn describe(operation: &mut Operation<'_>) {
        operation.query_last::<Confirmation>();
        operation.json_response::<ErrorBody>(StatusCode::CONFLICT);
    }
}

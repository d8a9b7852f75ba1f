//! `/api/definitions`: exports and imports topology, users and settings in RabbitMQ's file format.
//!
//! - `file`: decodes the text of a file.
//! - `sections`: parses the file one object at a time.
//! - `read`: converts objects to commands.
//! - `policies`: gives the policies of RabbitMQ 4 the scope that they had there.
//! - `existing`: determines what a command would change.
//! - `plan`: validates the commands, and then executes them.
//! - `bridges`: imports and exports shovels, federation upstreams and other bridges.
//! - `startup`: the rules for importing the configured file at startup.
//! - `export`: builds an export.

mod bridges;
mod existing;
mod export;
mod file;
mod plan;
mod policies;
mod read;
mod sections;
mod startup;

use crate::AppState;
use crate::access::{BridgeOwner, By};
use crate::answers::{Answer, Fault};
use crate::api::fields::LargeBody;
use crate::api::{Fields, check_vhost};
use crate::model::definitions::Definitions as Export;
use crate::openapi::{Input, Operation};
use crate::port::request_body::RequestBody;
use crate::preview::{Forecast, Mode, Preview};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use bridges::BridgeImport;
use fairlead_api::ErrorBody;
use fairlead_arguments::compatibility;
use fairlead_bridge::Bridges;
use fairlead_engine::administration::{Administration, Command};
use plan::{Plan, Rules, Step};
use read::{Definitions, Place};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The largest file, in bytes.
const MOST_BYTES: usize = 64 << 20;

/// What an import has done, or would do.
#[derive(Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Imported {
    /// The objects that were created.
    pub made: Vec<String>,
    /// The objects that existed with other settings and were updated.
    pub changed: Vec<String>,
    /// The objects that were kept although they differ, because they are immutable or defined in the configuration file.
    pub differing: Vec<String>,
    /// The objects and settings that Fairlead does not support.
    pub left_out: Vec<String>,
    /// What the file lacks, such as passwords, so that the import cannot restore it. Omitted if there is nothing.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub incomplete: BTreeSet<String>,
    /// The objects that behave differently than in RabbitMQ. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The imported bridges that move no messages until they are resumed. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paused: Vec<String>,
    /// The number of objects that already existed with the same settings.
    pub unchanged: usize,
    /// What could not be created or changed at startup, and why.
    #[serde(skip)]
    pub failed: Vec<String>,
    /// The effects on existing queues. Except in a dry run, it is omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) preview: Option<Box<Preview>>,
}

/// Why a file of definitions was not imported.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DefinitionsError(#[from] Fault);

fn read_file(file: &std::path::Path) -> Result<Vec<u8>, Fault> {
    std::fs::read(file).map_err(|error| Fault::Body(error.to_string()))
}

/// Checks the form of a file, without a broker. Returns warnings about settings that have no effect.
///
/// # Errors
/// It cannot be read, or something in it is wrong.
pub fn check_definitions(file: &std::path::Path) -> Result<Vec<String>, DefinitionsError> {
    let mut warnings = BTreeSet::new();
    Definitions::parse(&file::text(&read_file(file)?)?, None)?.for_each(|entry| {
        for command in &entry.commands {
            let (place, names): (_, Vec<&String>) = match command {
                Command::PutUser { tags, .. } => {
                    (compatibility::Place::UserTag, tags.iter().flatten().collect())
                }
                Command::DeclareQueue { settings, .. } => (
                    compatibility::Place::QueueArgument,
                    settings.arguments.iter().map(|it| &it.name).collect(),
                ),
                Command::DeclareExchange { settings, .. } => (
                    compatibility::Place::ExchangeArgument,
                    settings.arguments.iter().map(|it| &it.name).collect(),
                ),
                _ => continue,
            };
            warnings.extend(names.into_iter().filter_map(|name| place.warning(name)));
        }
        Ok(())
    })?;
    Ok(warnings.into_iter().collect())
}

/// Creates what a file has and the broker has not, and applies what the file has changed since `node` last imported it.
/// `node` is empty for a single broker. With `skips_unchanged`, a file that has not changed does nothing.
///
/// # Errors
/// The file is wrong in itself. Nothing has changed then.
pub fn import_at_start(
    administration: &Administration,
    bridges: &Bridges,
    file: &std::path::Path,
    node: &str,
    skips_unchanged: bool,
) -> Result<Imported, DefinitionsError> {
    Ok(startup::import(administration, bridges, &file::text(&read_file(file)?)?, node, skips_unchanged)?)
}

/// Imports the definitions of a first user, unless the broker has a user or has done so before. Returns whether it has.
///
/// # Errors
/// The definitions are invalid.
pub fn create_first_user(
    administration: &Administration,
    bridges: &Bridges,
    text: &str,
) -> Result<bool, DefinitionsError> {
    let is_due =
        administration.users().is_empty() && !startup::has_imported(administration, startup::FIRST_USER);
    if is_due {
        startup::import(administration, bridges, text, startup::FIRST_USER, false)?;
    }
    Ok(is_due)
}

/// Deletes a `guest` with the default password that was imported at startup. Returns whether there was one.
///
/// # Errors
/// The change cannot be stored.
pub fn delete_default_guest(administration: &Administration) -> Result<bool, DefinitionsError> {
    Ok(startup::delete_default_guest(administration)?)
}

/// An import over HTTP overwrites what exists, and is all or nothing.
impl Rules for RequestBody {
    fn overwrite(&mut self, _: &Command, _: &Fields) -> Step {
        Step::Apply
    }

    fn failed(&mut self, place: Place, fault: String) -> Result<(), Fault> {
        Err(place.fault(&fault))
    }

    fn overwrite_bridge(&mut self, _: &str, _: &str) -> bool {
        true
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Fault> {
        RequestBody::reserve(self, bytes)
    }
}

/// The parameters of an export.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ExportParameters {
    /// Include the passwords of bridges. They are masked by default.
    #[serde(default)]
    secrets: bool,
}

/// Shows all definitions, or those of one virtual host.
pub(crate) async fn show(
    State(state): State<AppState>,
    By(by): By,
    vhost: Option<Path<String>>,
    Query(ExportParameters { secrets }): Query<ExportParameters>,
) -> Answer<Json<Export>> {
    let vhost = vhost.map(|Path(vhost)| vhost);
    if let Some(vhost) = &vhost {
        check_vhost(&state, vhost)?;
    }
    let (peer, user) = (by.peer, &*by.user);
    let with = if secrets { " with the passwords of bridges" } else { "" };
    tracing::info!(target: "audit", audit = "change", %peer, user, vhost, "definitions exported over HTTP{with}");
    let mut export = export::export(&state.source, &state.administration, vhost.as_deref())?;
    bridges::export(&state.options.bridges, vhost.as_deref(), secrets, &mut export)?;
    Ok(Json(export))
}

// Unknown parameters are rejected, because a misspelled `dry_run` must not start an import.
/// The parameters of an import.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "DryRun")]
#[serde(deny_unknown_fields)]
pub(crate) struct Parameters {
    /// Only report what the import would do.
    #[serde(default)]
    dry_run: bool,
    /// Start the imported shovels, federation links and bridges. New ones are paused by default.
    #[serde(default)]
    start_bridges: bool,
    /// The token of a preview. The import fails with status 409 if it would remove more than that preview counted.
    confirm: Option<String>,
}

impl Input for LargeBody<Export> {
    /// An import takes the format of an export, but any section and many fields may be omitted.
    fn describe(operation: &mut Operation<'_>) {
        let schema = operation.schemas.partial_response::<Export>();
        operation.body_with_schema(&schema, false);
        operation.json_response::<ErrorBody>(StatusCode::CONFLICT);
    }
}

/// Imports definitions, and answers when all is on disk.
pub(crate) async fn take(
    State(state): State<AppState>,
    BridgeOwner(by, owner): BridgeOwner,
    vhost: Option<Path<String>>,
    Query(Parameters { dry_run, start_bridges, confirm }): Query<Parameters>,
    LargeBody(mut body, _): LargeBody<Export>,
) -> Answer<Json<Imported>> {
    if let Some(Path(vhost)) = &vhost {
        check_vhost(&state, vhost)?;
    }
    let bytes = body.read(MOST_BYTES, 1).await?;
    let mode = Mode::new(dry_run, confirm)?;
    let forecast = Some(Forecast::new(&state).await);
    let administration = Arc::clone(&state.administration);
    let work = move || {
        let file = file::of_request(&bytes)?;
        body.reserve(file::text_bytes(file))?;
        let text = file::text(file)?;
        let vhost = vhost.as_ref().map(|Path(vhost)| vhost.as_str());
        let definitions = Definitions::parse(&text, vhost)?;
        let mut plan = Plan::new(&administration, &definitions, &mut body, (forecast, Some(&by)))?;
        if let Some(forecast) = plan.forecast.take() {
            let request = [vhost.unwrap_or_default().as_bytes(), text.as_bytes()];
            plan.report.preview = mode.decide(forecast.finish(&request, None))?;
        }
        let last = if dry_run { None } else { plan.carry_out(&administration, &definitions, Some(&by))? };
        let import = BridgeImport {
            administration: &administration,
            bridges: &state.options.bridges,
            owner,
            by: Some(&by),
            start: start_bridges,
            dry_run,
        };
        import.run(&definitions, &mut body, &mut plan.report)?;
        Ok::<_, Fault>((plan.report, last))
    };
    let (imported, last) = tokio::task::spawn_blocking(work).await.map_err(|_| Fault::Ending)??;
    if let Some(last) = last {
        last.on_disk().await?;
    }
    Ok(Json(imported))
}

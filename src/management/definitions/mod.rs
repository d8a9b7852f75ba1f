//! `/api/definitions`: everything that is declared and administered, in one file that RabbitMQ writes and reads.
//!
//! - `file`: its text.
//! - `read`: turns the file into commands.
//! - `existing`: what these would change.
//! - `export`: writes the file.

mod existing;
mod export;
mod file;
mod read;

use crate::AppState;
use crate::access::Administrator;
use crate::answers::{Answer, Fault};
use crate::api::{administer, check_vhost, read_body, subject};
use axum::Json;
use axum::extract::{Path, Query, Request, State};
use axum::response::IntoResponse;
use existing::{Difference, Existing};
use fairlead_engine::administration::{Administration, Command, Done};
use fairlead_engine::events::Actor;
use fairlead_engine::report::Source;
use read::Definitions;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The largest file, in bytes.
const MOST_BYTES: usize = 64 << 20;

/// What an import has done, or would do.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Imported {
    /// What was made.
    pub made: Vec<String>,
    /// What was there with other settings, and was changed.
    pub changed: Vec<String>,
    /// What was there with settings that cannot be changed, or belongs to the configuration file. It stays.
    pub differing: Vec<String>,
    /// What has no counterpart here.
    pub left_out: Vec<String>,
    /// How many things were there already.
    pub unchanged: usize,
}

/// Why a file of definitions was not imported.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DefinitionsError(#[from] Fault);

fn read_file(file: &std::path::Path) -> Result<Definitions, Fault> {
    Definitions::read(&std::fs::read(file).map_err(|error| Fault::Body(error.to_string()))?, None)
}

/// The text of a file of definitions, without a byte-order mark.
///
/// # Errors
/// It is neither UTF-8 nor UTF-16.
pub fn definitions_text(bytes: &[u8]) -> Result<std::borrow::Cow<'_, str>, DefinitionsError> {
    Ok(file::text(bytes)?)
}

/// Checks the form of a file, without a broker.
///
/// # Errors
/// It cannot be read, or something in it is wrong.
pub fn check_definitions(file: &std::path::Path) -> Result<(), DefinitionsError> {
    Ok(read_file(file).map(drop)?)
}

/// Makes what a file has and the broker has not. What exists stays, or each start would bring back an old password.
///
/// # Errors
/// Something in it cannot be made. Nothing has changed then.
pub fn import_at_start<B: Source + Administration>(
    broker: &B,
    file: &std::path::Path,
) -> Result<Imported, DefinitionsError> {
    let (imported, commands) = plan(broker, broker, read_file(file)?, false)?;
    carry_out(broker, commands, None)?;
    Ok(imported)
}

/// Finds the commands that change something, and tries them on a copy of the broker.
fn plan(
    source: &dyn Source,
    administration: &dyn Administration,
    definitions: Definitions,
    overwrite: bool,
) -> Result<(Imported, Vec<Command>), Fault> {
    let existing = Existing::of(source, administration);
    let mut imported = Imported { left_out: definitions.left_out, ..Imported::default() };
    let (mut commands, mut places) = (Vec::new(), Vec::new());
    for (command, place) in definitions.commands.into_iter().zip(definitions.places) {
        match existing.difference(&command) {
            Difference::New => imported.made.push(subject(&command)),
            Difference::Changed if overwrite => imported.changed.push(subject(&command)),
            Difference::None => {
                imported.unchanged += 1;
                continue;
            }
            Difference::Changed | Difference::Fixed | Difference::OfConfiguration => {
                imported.differing.push(subject(&command));
                continue;
            }
        }
        commands.push(command);
        places.push(place);
    }
    if !commands.is_empty() {
        administration.try_out(&commands).map_err(|(index, fault)| places[index].fault(&fault))?;
    }
    Ok((imported, commands))
}

/// Carries out commands that were tried. Returns the last one: when it is on disk, all are.
fn carry_out(
    administration: &dyn Administration,
    commands: Vec<Command>,
    by: Option<&Actor>,
) -> Result<Option<Done>, Fault> {
    let last =
        commands.into_iter().try_fold(None, |_, command| administer(administration, command, by).map(Some));
    last.map_err(|fault| {
        Fault::Body(format!("only a part was imported, because a client is in the way: {fault}"))
    })
}

/// Shows all definitions, or those of one virtual host.
pub(crate) async fn show(
    State(state): State<AppState>,
    _: Administrator,
    vhost: Option<Path<String>>,
) -> Answer {
    if let Some(Path(vhost)) = &vhost {
        check_vhost(&state, vhost)?;
    }
    let vhost = vhost.as_ref().map(|Path(vhost)| vhost.as_str());
    Ok(Json(export::export(&*state.source, &*state.administration, vhost)).into_response())
}

/// The parameters of an import. A misspelt `dry_run` must not import.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Parameters {
    /// Only say what would be done.
    #[serde(default)]
    dry_run: bool,
}

/// Imports definitions, and answers when all is on disk.
pub(crate) async fn take(
    State(state): State<AppState>,
    Administrator(by): Administrator,
    vhost: Option<Path<String>>,
    Query(Parameters { dry_run }): Query<Parameters>,
    request: Request,
) -> Answer {
    if let Some(Path(vhost)) = &vhost {
        check_vhost(&state, vhost)?;
    }
    let body = read_body(request, MOST_BYTES).await?;
    let (source, administration) = (Arc::clone(&state.source), Arc::clone(&state.administration));
    let work = move || {
        let definitions =
            Definitions::read(file::of_request(&body)?, vhost.as_ref().map(|Path(vhost)| vhost.as_str()))?;
        let (imported, commands) = plan(&*source, &*administration, definitions, true)?;
        let last = if dry_run { None } else { carry_out(&*administration, commands, Some(&by))? };
        Ok::<_, Fault>((imported, last))
    };
    let (imported, last) = tokio::task::spawn_blocking(work).await.map_err(|_| Fault::Ending)??;
    if let Some(last) = last {
        last.on_disk().await?;
    }
    Ok(Json(imported).into_response())
}

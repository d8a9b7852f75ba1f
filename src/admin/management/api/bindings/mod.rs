//! `/api/bindings`: shows, creates and deletes bindings.
//!
//! The bindings between an exchange and a destination are under `VHOST/e/SOURCE/q/QUEUE` or `VHOST/e/SOURCE/e/EXCHANGE`.
//! The path of a single binding ends with its `properties_key`.

pub(crate) mod properties_key;

use super::changes;
use super::exchanges::name_of;
use super::fields::{Arguments, Body, Fields, FromFields};
use crate::AppState;
use crate::access::{Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::{List, One, Paging};
use crate::model::Table;
use crate::model::topology;
use crate::openapi::{Operation, Output};
use crate::preview::{Mode, OrPreview};
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, NoContent, Response};
use fairlead_amqp_0_9_1::translate::declared_binding;
use fairlead_api::objects::Binding;
use fairlead_engine::administration::Command;
use fairlead_engine::report::BindingReport;
use fairlead_kernel::settings::Destination;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::Deserialize;

/// The type of a binding's destination: `q` for a queue, or `e` for an exchange.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[schemars(inline)]
pub(crate) enum Kind {
    #[serde(rename = "q")]
    Queue,
    #[serde(rename = "e")]
    Exchange,
}

/// The exchange and the destination that some bindings connect.
#[derive(Debug, Deserialize)]
pub(crate) struct BindingEnds {
    vhost: String,
    source: String,
    kind: Kind,
    destination: String,
}

impl BindingEnds {
    fn source(&self) -> String {
        name_of(self.source.clone())
    }

    fn destination(&self) -> Destination {
        match self.kind {
            Kind::Queue => Destination::Queue(self.destination.clone()),
            Kind::Exchange => Destination::Exchange(name_of(self.destination.clone())),
        }
    }

    fn bindings(&self, state: &AppState) -> Result<Vec<BindingReport>, Fault> {
        check_vhost(state, &self.vhost)?;
        let (source, destination) = (self.source(), self.destination());
        let mut bindings = state.source.bindings();
        bindings.retain(|one| {
            *one.vhost == *self.vhost
                && one.binding.source == source
                && one.binding.destination == destination
        });
        Ok(bindings)
    }

    fn one(&self, state: &AppState, key: &str) -> Result<BindingReport, Fault> {
        let found = self.bindings(state)?.into_iter().find(|one| properties_key::leads_to(key, &one.binding));
        found.ok_or_else(|| Fault::NoBinding {
            vhost: self.vhost.clone(),
            source_name: self.source(),
            destination: self.destination.clone(),
            key: key.to_owned(),
        })
    }
}

/// Lists all bindings, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Binding>> {
    let bindings = visible.of(state.source.bindings(), |report| &report.vhost);
    answer(&paging, &bindings)
}

/// Answers with a list of bindings.
pub(super) fn answer(paging: &Paging, bindings: &[BindingReport]) -> Answer<List<Binding>> {
    paging.list(bindings, |report| &report.binding.source, topology::binding)
}

/// Lists the bindings between an exchange and a destination.
pub(crate) async fn between(
    State(state): State<AppState>,
    Path(ends): Path<BindingEnds>,
    paging: Paging,
) -> Answer<List<Binding>> {
    answer(&paging, &ends.bindings(&state)?)
}

/// The routing key and the arguments of a binding.
#[derive(JsonSchema)]
pub(crate) struct NewBinding {
    #[serde(default)]
    routing_key: String,
    #[schemars(with = "Option<Table>")]
    arguments: Arguments,
}

impl FromFields for NewBinding {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewBinding {
            routing_key: fields.text("routing_key")?.unwrap_or_default(),
            arguments: fields.arguments()?,
        })
    }
}

/// Status 201 with the URL of a new binding.
pub(crate) struct Bound {
    location: String,
}

impl IntoResponse for Bound {
    fn into_response(self) -> Response {
        (StatusCode::CREATED, [(header::LOCATION, self.location)]).into_response()
    }
}

impl Output for Bound {
    fn describe(operation: &mut Operation<'_>) {
        operation.empty_response(StatusCode::CREATED);
    }
}

/// Makes a binding. The answer's `Location` is the address of the binding.
pub(crate) async fn bind(
    State(state): State<AppState>,
    caller: Caller,
    Path(ends): Path<BindingEnds>,
    body: Body<NewBinding>,
) -> Answer<Bound> {
    check_vhost(&state, &ends.vhost)?;
    let NewBinding { routing_key, arguments } = body.parse()?;
    let binding = declared_binding(&ends.source(), &ends.destination(), &routing_key, &arguments);
    let binding = binding.map_err(Fault::Body)?;
    // As in RabbitMQ, the address is relative to the request's, and the key is encoded once more: clients decode it once.
    let location = format!("{}/{}", segment(&ends.destination), segment(&properties_key::of(&binding)));
    let command = Command::Bind { vhost: ends.vhost, binding };
    let by = caller.permit_command(&state, &command)?;
    changes::carry_out(&state, command, by).await?;
    Ok(Bound { location })
}

/// Encodes a name as one segment of an address.
fn segment(name: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'~');
    utf8_percent_encode(name, ENCODED).to_string()
}

/// The address of one binding.
#[derive(Debug, Deserialize)]
pub(crate) struct BindingLocation {
    vhost: String,
    source: String,
    kind: Kind,
    destination: String,
    properties_key: String,
}

impl BindingLocation {
    fn find(self, state: &AppState) -> Result<BindingReport, Fault> {
        let BindingLocation { vhost, source, kind, destination, properties_key } = self;
        BindingEnds { vhost, source, kind, destination }.one(state, &properties_key)
    }
}

/// Shows one binding.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path(location): Path<BindingLocation>,
    paging: Paging,
) -> Answer<One<Binding>> {
    let report = location.find(&state)?;
    paging.one(|_| topology::binding(&report))
}

/// Deletes a binding.
pub(crate) async fn unbind(
    State(state): State<AppState>,
    caller: Caller,
    Path(location): Path<BindingLocation>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    let BindingReport { vhost, binding } = location.find(&state)?;
    let command = Command::Unbind { vhost: vhost.to_string(), binding };
    let by = caller.permit_command(&state, &command)?;
    mode.apply(&state, command, by).await
}

//! `/api/exchanges`: shows, declares and deletes exchanges, and lists their bindings. The default exchange
//! has an empty name. Addresses call it `amq.default`.

use super::changes::{self, Conditions};
use super::fields::Fields;
use crate::access::{Manager, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::Paging;
use crate::lists::object::Object;
use crate::lists::rates::{Figures, Kind, named};
use crate::{AppState, to_json};
use axum::extract::{Path, Query, State};
use fairlead_amqp_0_9_1::translate::{Declared, EXCHANGE_TYPES, declared_exchange};
use fairlead_engine::administration::Command;
use fairlead_engine::report::{BindingReport, ExchangeReport};
use fairlead_kernel::settings::{Destination, ExchangeKind};

/// The name of the exchange that this segment of an address means.
pub(crate) fn name_of(segment: String) -> String {
    if segment == "amq.default" { String::new() } else { segment }
}

fn find(state: &AppState, vhost: &str, name: String) -> Result<ExchangeReport, Fault> {
    check_vhost(state, vhost)?;
    let name = name_of(name);
    let mut exchanges = state.source.exchanges().into_iter();
    let found = exchanges.find(|exchange| *exchange.vhost == *vhost && *exchange.name == *name);
    found.ok_or_else(|| Fault::NoExchange { vhost: vhost.to_owned(), name })
}

/// Lists all exchanges, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let exchanges = visible.of(state.source.exchanges(), |exchange| &exchange.vhost);
    paging.list(
        &exchanges,
        |exchange| &exchange.name,
        |exchange, object| put_exchange(object, &state, exchange),
    )
}

/// Shows one exchange.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    Query(paging): Query<Paging>,
) -> Answer {
    let exchange = find(&state, &vhost, name)?;
    paging.one(|object| put_exchange(object, &state, &exchange))
}

fn put_exchange(object: &mut Object<'_>, state: &AppState, exchange: &ExchangeReport) {
    object.members(&to_json::exchange(exchange));
    object.object("message_stats", |stats| {
        let (routed, dropped) = (exchange.traffic.routed.messages, exchange.traffic.dropped.messages);
        let history = state.samples.exchange(&exchange.vhost, &exchange.name);
        let figures = Figures::new([routed + dropped, routed], &history);
        figures.put(stats, Kind::Messages, named!("publish_in"), &[0]);
        figures.put(stats, Kind::Messages, named!("publish_out"), &[1]);
    });
}

/// Declares an exchange.
pub(crate) async fn put(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    fields: Fields,
) -> Answer {
    check_vhost(&state, &vhost)?;
    let command = declaration(vhost, name_of(name), fields.flag("durable")?, &fields)?;
    let by = manager.permit(&state, &command)?;
    changes::put(&state, command, by).await
}

/// The command that declares an exchange as an AMQP 0-9-1 client would.
pub(crate) fn declaration(
    vhost: String,
    name: String,
    durable: bool,
    fields: &Fields,
) -> Result<Command, Fault> {
    let kind = fields.choice("type", &EXCHANGE_TYPES)?.unwrap_or(ExchangeKind::Direct);
    let arguments = fields.arguments()?;
    let declared = Declared {
        name: &name,
        vhost: &vhost,
        durable,
        auto_delete: fields.flag("auto_delete")?,
        arguments: &arguments,
    };
    let settings = declared_exchange(&declared, kind, fields.flag("internal")?).map_err(Fault::Body)?;
    Ok(Command::DeclareExchange { vhost, name, settings })
}

/// Deletes an exchange with its bindings.
pub(crate) async fn delete(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    Query(conditions): Query<Conditions>,
) -> Answer {
    let (name, if_unused) = (name_of(name), conditions.if_unused()?);
    let command = Command::DeleteExchange { vhost, name, if_unused };
    let by = manager.permit(&state, &command)?;
    changes::delete(&state, command, by).await
}

/// Lists the bindings that lead from an exchange.
pub(crate) async fn bindings_from(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    Query(paging): Query<Paging>,
) -> Answer {
    let exchange = find(&state, &vhost, name)?;
    super::bindings::answer(
        &paging,
        &bindings(&state, &exchange, |one| *one.binding.source == *exchange.name),
    )
}

/// Lists the bindings that lead to an exchange.
pub(crate) async fn bindings_to(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    Query(paging): Query<Paging>,
) -> Answer {
    let exchange = find(&state, &vhost, name)?;
    let to = Destination::Exchange(exchange.name.to_string());
    super::bindings::answer(&paging, &bindings(&state, &exchange, |one| one.binding.destination == to))
}

fn bindings(
    state: &AppState,
    exchange: &ExchangeReport,
    wanted: impl Fn(&BindingReport) -> bool,
) -> Vec<BindingReport> {
    let mut bindings = state.source.bindings();
    bindings.retain(|one| one.vhost == exchange.vhost && wanted(one));
    bindings
}

//! `/api/exchanges`: shows, declares and deletes exchanges, and lists their bindings. The default exchange has an empty
//! name, so paths refer to it as `amq.default`.

use super::changes::{self, IfUnused, Stored};
use super::fields::{Arguments, Body, Fields, FromFields};
use crate::access::{Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::{List, One, Paging};
use crate::lists::rates::{Figures, Kind, Sampling};
use crate::model::Table;
use crate::model::statistics::MessageStats;
use crate::model::topology::Exchange;
use crate::preview::{Mode, OrPreview};
use crate::{AppState, to_json};
use axum::extract::{Path, Query, State};
use axum::response::NoContent;
use fairlead_amqp_0_9_1::translate::{Declared, declared_exchange, exchange_type_names, exchange_type_of};
use fairlead_api::objects::Binding;
use fairlead_engine::administration::Command;
use fairlead_engine::report::{BindingReport, ExchangeReport};
use fairlead_kernel::settings::Destination;
use schemars::JsonSchema;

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
    paging: Paging,
) -> Answer<List<Exchange>> {
    let exchanges = visible.of(state.source.exchanges(), |exchange| &exchange.vhost);
    paging.sampled_list(
        &exchanges,
        |exchange| &exchange.name,
        |exchange, sampling| build(&state, exchange, sampling),
    )
}

/// Shows one exchange.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    paging: Paging,
) -> Answer<One<Exchange>> {
    let exchange = find(&state, &vhost, name)?;
    paging.one(|sampling| build(&state, &exchange, sampling))
}

fn build(state: &AppState, report: &ExchangeReport, sampling: &Sampling) -> Exchange {
    let (routed, dropped) = (report.traffic.routed.messages, report.traffic.dropped.messages);
    let history = state.samples.exchange(&report.vhost, &report.name);
    let figures = Figures::new(sampling, [dropped, routed], &history);
    let mut stats = MessageStats::default();
    (stats.publish_in, stats.publish_in_details) = figures.optional(Kind::Messages, &[0, 1]);
    (stats.drop_unroutable, stats.drop_unroutable_details) = figures.optional(Kind::Messages, &[0]);
    (stats.publish_out, stats.publish_out_details) = figures.optional(Kind::Messages, &[1]);
    let settings = &report.settings;
    Exchange {
        name: report.name.clone(),
        vhost: report.vhost.clone(),
        kind: exchange_type_of(settings.type_name()),
        durable: settings.durable,
        auto_delete: settings.auto_delete,
        internal: settings.internal,
        arguments: settings.arguments.iter().map(|it| (it.name.clone(), to_json::value(&it.value))).collect(),
        policy: report.policy.clone(),
        message_stats: stats,
    }
}

/// An exchange declaration.
#[derive(JsonSchema)]
pub(crate) struct NewExchange {
    /// The default is false.
    durable: Option<bool>,
    /// One of the overview's `exchange_types`. The default is `direct`.
    #[schemars(rename = "type", with = "Option<String>")]
    kind: &'static str,
    #[schemars(with = "Option<Table>")]
    arguments: Arguments,
    #[serde(default)]
    auto_delete: bool,
    #[serde(default)]
    internal: bool,
}

impl FromFields for NewExchange {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewExchange {
            durable: fields.optional_flag("durable")?,
            kind: fields.choice("type", &exchange_type_names().map(|name| (name, name)))?.unwrap_or("direct"),
            arguments: fields.arguments()?,
            auto_delete: fields.flag("auto_delete")?,
            internal: fields.flag("internal")?,
        })
    }
}

impl NewExchange {
    /// The command that declares the exchange as an AMQP 0-9-1 client would.
    pub(crate) fn command(
        self,
        vhost: String,
        name: String,
        durable_by_default: bool,
    ) -> Result<Command, Fault> {
        let declared = Declared {
            name: &name,
            vhost: &vhost,
            durable: self.durable.unwrap_or(durable_by_default),
            auto_delete: self.auto_delete,
            arguments: &self.arguments,
        };
        let settings = declared_exchange(&declared, self.kind, self.internal).map_err(Fault::Body)?;
        Ok(Command::DeclareExchange { vhost, name, settings })
    }
}

/// Declares an exchange.
pub(crate) async fn put(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    body: Body<NewExchange>,
) -> Answer<Stored> {
    check_vhost(&state, &vhost)?;
    let command = body.parse()?.command(vhost, name_of(name), false)?;
    let by = caller.permit_command(&state, &command)?;
    changes::put(&state, command, by).await
}

/// Deletes an exchange with its bindings.
pub(crate) async fn delete(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, name)): Path<(String, String)>,
    Query(if_unused): Query<IfUnused>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    let (name, if_unused) = (name_of(name), if_unused.parse()?);
    let command = Command::DeleteExchange { vhost, name, if_unused };
    let by = caller.permit_command(&state, &command)?;
    mode.apply(&state, command, by).await
}

/// Lists the bindings that lead from an exchange.
pub(crate) async fn bindings_from(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
    paging: Paging,
) -> Answer<List<Binding>> {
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
    paging: Paging,
) -> Answer<List<Binding>> {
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

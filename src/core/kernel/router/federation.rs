//! The exchange that a RabbitMQ federation link declares at its upstream: a fanout that drops messages which have
//! travelled far enough, or which have come from the link's own broker.

use super::{Matches, Routable};
use crate::extensions::TRACE_HEADER;
use crate::hops;
use crate::settings::ExchangeSettings;
use crate::topology::Bindings;
use crate::value::Value;
use std::sync::Arc;

/// The argument, with its value, that marks a fanout exchange as one of a federation link.
pub const FEDERATION_MARK: (&str, &str) = ("x-internal-purpose", "federation");

/// The broker at the other end of the link.
#[derive(Clone, Debug)]
pub(crate) struct Downstream {
    name: Arc<str>,
    vhost: Arc<str>,
    max_hops: usize,
}

impl Downstream {
    /// `None` for an ordinary fanout exchange.
    pub(super) fn of(settings: &ExchangeSettings) -> Option<Downstream> {
        let argument = |name| settings.arguments.iter().find(|it| it.name == name).map(|it| &it.value);
        let text = |name| argument(name).and_then(Value::as_text).unwrap_or_default();
        let max_hops = argument("x-max-hops").and_then(Value::as_integer).unwrap_or(1);
        (text(FEDERATION_MARK.0) == FEDERATION_MARK.1).then(|| Downstream {
            name: text("x-downstream-name").into(),
            vhost: text("x-downstream-vhost").into(),
            max_hops: max_hops.try_into().unwrap_or(0),
        })
    }

    pub(super) fn route<'t>(
        &self,
        bindings: &'t Bindings,
        message: &Routable<'_>,
        matches: &mut Matches<'t, '_>,
    ) {
        matches.volatile = true;
        let headers = matches.take_headers(message);
        let trace = headers.get(TRACE_HEADER).and_then(Value::as_text).unwrap_or_default();
        let upstreams = hops::entries(headers.get(hops::RECEIVED_FROM));
        let has_been_there = upstreams.iter().any(|entry| hops::names_host(entry, &self.name, &self.vhost));
        if matches.spend(upstreams.len() + 1)
            && !has_been_there
            && hops::copies(trace, upstreams) < self.max_hops
        {
            bindings
                .iter()
                .filter(|binding| !binding.observes)
                .for_each(|binding| matches.add(&binding.target));
        }
        matches.put_back(headers);
    }
}

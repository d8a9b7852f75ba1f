//! Translates bindings: source, destination, and how arguments are matched.

use super::values::to_map;
use crate::codec::Table;
use crate::error::Fault;
use fairlead_arguments::declare::match_mode;
use fairlead_kernel::settings::{Binding, Destination};

/// The destination of a binding.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExchangeOrQueue<'a> {
    Queue(&'a str),
    Exchange(&'a str),
}

/// The binding that queue.bind, exchange.bind or one of their opposites names.
pub(crate) fn binding(
    source: &str,
    destination: ExchangeOrQueue<'_>,
    key: &str,
    arguments: Table<'_>,
) -> Result<Binding, Fault> {
    let arguments = to_map(arguments);
    Ok(Binding {
        source: source.to_owned(),
        destination: match destination {
            ExchangeOrQueue::Queue(name) => Destination::Queue(name.to_owned()),
            ExchangeOrQueue::Exchange(name) => Destination::Exchange(name.to_owned()),
        },
        key: key.to_owned(),
        match_mode: match_mode(&arguments).map_err(Fault::precondition)?,
        arguments,
    })
}

//! Writes the JSON of lists and their objects. `api::pages` reads what a request asks for.
//!
//! - `object`: writes the chosen columns of an object directly into the answer.
//! - `order`: sorts by any column.
//! - `plain`: the same for routes that answer with plain JSON.
//! - `queue`: the members of a queue.
//! - `rates`: the rates and samples beside a figure, and the task that has samples taken.

pub(crate) mod object;
pub(crate) mod order;
pub(crate) mod plain;
pub(crate) mod queue;
pub(crate) mod rates;

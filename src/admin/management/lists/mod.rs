//! Writes the JSON of lists and their objects. `api::pages` parses the query parameters that control this.
//!
//! - `columns`: serialises the selected columns of a value directly into the response.
//! - `order`: sorts by any column.
//! - `queue`: builds the response type of a queue.
//! - `queue_selection`: filters and sorts queues before their responses are built.
//! - `rates`: the rates and samples of statistics, and the task that takes the samples.

pub(crate) mod columns;
pub(crate) mod order;
pub(crate) mod queue;
pub(crate) mod queue_selection;
pub(crate) mod rates;

//! Messages: validation, storage, delivery and translation. docs/clients/translation.md has the translation rules.
//!
//! A stored *head* consists of the sections other than the body in the standard's order, including the footer. If the
//! body is one data section, or a string, binary or null value, the head ends with that section's descriptor and
//! length, and the stored *body* is the bare payload. Otherwise the stored body consists of the encoded body sections.

mod addresses;
mod changes;
mod deaths;
mod delivery;
mod foreign;
mod forwarded;
mod heads;
mod names;
mod parse;
mod sections;
#[cfg(test)]
mod tests;
mod values;

pub use addresses::address_of;
pub use delivery::{encode_delivery, shown_message};
pub use forwarded::{encode_stored, received_message, republished_head, with_to};
pub use heads::{HEAD_READER, Heads};
pub(crate) use parse::retry_time;
pub use parse::{Incoming, MAX_HEAD_BYTES, MessageError, parse};
pub use values::{put_value, to_value};

/// The priority of a message whose header has none.
const DEFAULT_PRIORITY: u8 = 4;
/// The nanoseconds in a millisecond.
const MILLISECOND: u64 = 1_000_000;
pub(crate) use values::filter_value;

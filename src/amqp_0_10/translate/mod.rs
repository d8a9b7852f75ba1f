//! Translates between this protocol and the kernel.
//!
//! - `values`: single values and maps.
//! - `declared`: exchanges and bindings. `queues` and `queue_arguments`: queues.
//! - `managed`: what management declares for a client.
//! - `heads`: header segments of messages. `foreign`: those of other protocols.
//! - `forwarded`: the header segments of bridges.
//! - `text_headers`: a single string header.

pub(crate) mod declared;
mod foreign;
mod forwarded;
mod heads;
mod managed;
mod queue_arguments;
pub(crate) mod queues;
mod text_headers;
mod values;

pub use declared::kind_name;
pub use forwarded::{received_message, republished_head, shown_head};
pub(crate) use heads::{
    DeliveryDetails, HeadFacts, inspect, is_without_body, put_delivered_header, stamped, without_body,
};
pub use heads::{HEAD_READER, Heads, size_of, without_trace};
pub use managed::{Declared, managed_binding, managed_exchange, managed_queue};
pub use text_headers::{text_header, with_text_header};
pub use values::{hyphenated, map_content, put_header_struct, put_value, to_map, to_properties, to_value};

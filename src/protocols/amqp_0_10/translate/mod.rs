//! Translates between this protocol and the kernel.
//!
//! - `values`: single values and maps.
//! - `declared`: exchanges and bindings. `queues` and `queue_arguments`: queues.
//! - `managed`: what management declares for a client.
//! - `heads`: header segments of messages. `foreign`: those of other protocols.
//! - `bodies`: maps and lists as bodies.
//! - `forwarded`: the header segments of bridges.
//! - `text_headers`: a single string header.

mod bodies;
pub(crate) mod declared;
mod foreign;
mod forwarded;
mod heads;
mod managed;
mod queue_arguments;
pub(crate) mod queues;
mod text_headers;
mod values;

pub(crate) use bodies::converted_body;
pub use declared::kind_name;
pub use fairlead_kernel::properties::hyphenated;
pub use forwarded::{received_message, republished_head, shown_message};
pub(crate) use heads::{
    DeliveryDetails, HeadFacts, inspect, is_without_body, put_delivered_header, stamped, without_body,
};
pub use heads::{HEAD_READER, Heads, size_of, without_trace};
pub use managed::{Declared, managed_binding, managed_exchange, managed_queue};
pub use text_headers::{text_header, with_text_header};
pub use values::{map_content, put_header_struct, put_value, to_map, to_properties, to_value};

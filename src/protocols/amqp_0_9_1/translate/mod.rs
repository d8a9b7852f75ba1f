//! Translates between this protocol and the kernel.
//!
//! ```text
//! table values            <-> kernel::Value            values
//! declare, bind, consume   -> kernel::settings         queues, exchanges, bindings, consumers
//! encoded properties       -> kernel::HeadReader       heads
//! kernel::CommonProperties <-> encoded properties      foreign
//! kernel::Overlay          -> headers when delivering  overlay
//! headers of a publisher   -> kernel::History          history
//! one header              <-> its text                 text_headers
//! ```

mod bindings;
mod consumers;
mod declared;
mod exchanges;
mod fitting;
mod foreign;
mod heads;
mod history;
mod managed;
pub mod names;
mod overlay;
mod queues;
mod replies;
mod text_headers;
mod values;

pub use declared::{Declared, declared_binding, declared_exchange, declared_queue};
pub use exchanges::{EXCHANGE_TYPES, exchange_type_names, exchange_type_of};
pub use heads::{HEAD_READER, Heads};
pub use managed::{checked_publish, delivered_properties, shown_head};
pub use text_headers::{text_header, with_text_header};
pub use values::{header_text, put_value, table_of, to_value};

pub(crate) use values::to_map as table_fields;

pub(crate) use bindings::{ExchangeOrQueue, binding};
pub(crate) use consumers::{consumer_priority, consumer_selector};
pub(crate) use exchanges::exchange_settings;
pub(crate) use fitting::{fitting_head, without_largest_headers};
pub(crate) use foreign::{is_annotated, translated_head};
pub(crate) use heads::{Inspected, inspect};
pub(crate) use overlay::{needs_rewriting, with_stream_offset};
pub(crate) use queues::queue_settings;

//! The encoding of journal records and checkpoint parts.
//!
//! - `catalogue`: changes to durable exchanges, queues and bindings
//! - `administration`, `backlogs`, `prepared_branches`: other changes to the broker's state
//! - `message`: a message
//! - `entries`, `transaction_parts`: queues in checkpoints
//! - `fields`: decoding of numbers and strings
//! - `describe`: human-readable descriptions of records

pub(crate) mod administration;
pub(crate) mod backlogs;
pub(crate) mod catalogue;
pub(crate) mod describe;
pub(crate) mod entries;
pub(crate) mod fields;
pub(crate) mod ids;
pub(crate) mod message;
pub(crate) mod prepared_branches;
pub(crate) mod transaction_parts;

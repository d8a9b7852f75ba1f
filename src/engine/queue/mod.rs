//! Queues as the engine runs them.
//!
//! - `cell`: a queue behind its lock
//! - `registry`: all queues by id
//! - `requests`: what sessions ask for: declare, delete, get
//! - `owned`: queues that a session owns
//! - `follow_up`: what is done after steps on queues
//! - `dead_letters`, `deletion`: how messages and queues go
//! - `figures`: counters that are read without a lock

pub(crate) mod cell;
pub(crate) mod dead_letters;
pub(crate) mod deletion;
pub(crate) mod figures;
pub(crate) mod follow_up;
pub(crate) mod leaving;
pub(crate) mod owned;
pub(crate) mod rates;
pub(crate) mod registry;
pub(crate) mod requests;

//! Nodes that form a cluster: founding, one log, leases and links.

pub use fairlead_kernel::cluster::*;

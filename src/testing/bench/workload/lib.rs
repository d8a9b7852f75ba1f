//! The workload that the load generator shares with `cargo xtask instructions`.

pub mod typical;

//! Tests of the journal's public interface, on simulated and real disks.

#![allow(clippy::expect_used, reason = "a test's helpers fail as its assertions do")]

mod appending;
mod crashes;
mod faults;
mod real_disk;
mod upkeep;
mod world;

//! Whole nodes with a toy application, on simulated disks, a network in memory, and tokio's paused clock.

mod agreement;
mod bad_input;
mod faults;
mod formats;
mod groups;
mod links;
mod members;
mod toy;
mod world;

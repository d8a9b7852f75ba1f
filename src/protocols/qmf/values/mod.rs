//! Writes the values of each class's objects: every property and statistic that `schema.txt` lists.

pub mod client;
pub mod node;
pub mod queue;

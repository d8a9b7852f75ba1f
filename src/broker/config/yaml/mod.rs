//! Turns the bytes of files into typed values, each with its location in the file.
//!
//! - `text`: bytes to text. `node`: text to a tree of values. `join`: several trees to one.
//! - `section`: reads typed values from the tree, with the parsers in `values` and `units`.
//! - `problem`: errors with their locations.

pub(crate) mod join;
pub(crate) mod node;
pub(crate) mod problem;
pub(crate) mod section;
pub(crate) mod text;
pub(crate) mod units;
pub(crate) mod values;

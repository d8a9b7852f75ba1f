//! The invariants of a cluster, one file each.

pub(crate) mod agreed;
pub(crate) mod elected;
pub(crate) mod holders;
pub(crate) mod kept;
pub(crate) mod once;
pub(crate) mod order;
pub(crate) mod placed;
pub(crate) mod quorum;
pub(crate) mod tokens;
pub(crate) mod visible;

use super::{Checked, violated};

/// Fail with these words unless something holds.
pub(crate) fn demand(invariant: &'static str, holds: bool, words: std::fmt::Arguments<'_>) -> Checked {
    if holds { Ok(()) } else { Err(violated(invariant, words.to_string())) }
}

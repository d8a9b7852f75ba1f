//! Fanout exchanges: every binding matches, so a message visits each target once, however many bindings it has.

use super::multiset::Multiset;
use super::{Matches, Target};

/// The targets of all bindings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fanout(Multiset);

impl Fanout {
    pub(super) fn insert(&mut self, target: &Target) {
        self.0.insert(target);
    }

    pub(super) fn remove(&mut self, target: &Target) {
        self.0.remove(target);
    }

    pub(super) fn route<'t>(&'t self, matches: &mut Matches<'t, '_>) {
        self.0.add_to(matches);
    }
}

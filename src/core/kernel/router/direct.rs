//! Direct exchanges: a binding matches when its key is the routing key.

use super::multiset::Multiset;
use super::{Matches, Target};
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

/// The targets of each binding key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Direct(RedBlackTreeMapSync<Arc<str>, Multiset>);

impl Direct {
    pub(super) fn insert(&mut self, key: &Arc<str>, target: &Target) {
        let mut targets = self.0.get(key).cloned().unwrap_or_default();
        targets.insert(target);
        self.0.insert_mut(Arc::clone(key), targets);
    }

    pub(super) fn remove(&mut self, key: &Arc<str>, target: &Target) {
        let Some(mut targets) = self.0.get(key).cloned() else { return };
        targets.remove(target);
        if targets.is_empty() {
            self.0.remove_mut(key);
        } else {
            self.0.insert_mut(Arc::clone(key), targets);
        }
    }

    pub(super) fn route<'t>(&'t self, key: &str, matches: &mut Matches<'t, '_>) {
        if let Some(targets) = self.0.get(key) {
            targets.add_to(matches);
        }
    }
}

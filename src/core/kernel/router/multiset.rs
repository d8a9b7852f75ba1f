//! A multiset of targets: each with the number of bindings that lead to it. It is small while there is only
//! one target.

use super::{Matches, Target};
use rpds::RedBlackTreeMapSync;

/// A persistent multiset of targets.
#[derive(Clone, Debug, Default)]
pub(super) enum Multiset {
    #[default]
    Empty,
    One(Target, u32),
    Many(RedBlackTreeMapSync<Target, u32>),
}

impl Multiset {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Multiset::Empty)
    }

    pub(super) fn insert(&mut self, target: &Target) {
        match self {
            Multiset::Empty => *self = Multiset::One(target.clone(), 1),
            Multiset::One(only, count) if only == target => *count += 1,
            Multiset::One(only, count) => {
                let mut many = RedBlackTreeMapSync::new_sync();
                many.insert_mut(only.clone(), *count);
                many.insert_mut(target.clone(), 1);
                *self = Multiset::Many(many);
            }
            Multiset::Many(many) => {
                let count = many.get(target).copied().unwrap_or(0);
                many.insert_mut(target.clone(), count + 1);
            }
        }
    }

    /// Remove one occurrence of the target, if there is one.
    pub(super) fn remove(&mut self, target: &Target) {
        match self {
            Multiset::Empty => {}
            Multiset::One(only, count) => {
                if only == target {
                    *count -= 1;
                    if *count == 0 {
                        *self = Multiset::Empty;
                    }
                }
            }
            Multiset::Many(many) => {
                match many.get(target).copied() {
                    Some(1) => many.remove_mut(target),
                    Some(count) => {
                        many.insert_mut(target.clone(), count - 1);
                        true
                    }
                    None => false,
                };
                if many.size() == 1
                    && let Some((only, count)) = many.first()
                {
                    *self = Multiset::One(only.clone(), *count);
                }
            }
        }
    }

    #[inline]
    pub(super) fn add_to<'t>(&'t self, matches: &mut Matches<'t, '_>) {
        match self {
            Multiset::Empty => {}
            Multiset::One(target, _) => matches.add(target),
            Multiset::Many(many) => many.keys().for_each(|target| matches.add(target)),
        }
    }
}

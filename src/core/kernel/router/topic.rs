//! Topic exchanges: a trie of the words in binding keys. `*` stands for one word, and `#` for any number of
//! words.
//!
//! A routing key is read once, word by word, with the set of nodes that its words so far can reach. A node
//! below `#` stays in the set. So the cost is the number of words times the number of reached nodes, however
//! many `#` the binding keys have, and that product is limited. The trie is at most 256 levels deep, because
//! a short string of the protocols has 255 bytes.

use super::multiset::Multiset;
use super::{Matches, Target};
use rpds::RedBlackTreeMapSync;
use smallvec::SmallVec;
use std::ptr;
use std::sync::Arc;

/// The trie of one exchange.
#[derive(Clone, Debug, Default)]
pub(crate) struct Topic(Node);

#[derive(Clone, Debug, Default)]
struct Node {
    /// The targets of the binding key that ends here.
    targets: Multiset,
    words: RedBlackTreeMapSync<Arc<str>, Arc<Node>>,
    star: Option<Arc<Node>>,
    hash: Option<Arc<Node>>,
}

/// The words of a key. An empty key has none, but there is an empty word between two dots.
fn words(key: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(key).filter(|key| !key.is_empty());
    // Words are so short that `str::split` takes longer to start its search than this takes to finish.
    std::iter::from_fn(move || {
        let text = rest?;
        let end = text.bytes().position(|byte| byte == b'.').unwrap_or(text.len());
        rest = text.get(end + 1..);
        text.get(..end)
    })
}

/// The most nodes that a binding key can need for itself. Each takes about 220 bytes: 60,000 keys of 102
/// words take 1.3 GB.
pub(crate) fn nodes(key: &str) -> u64 {
    pattern_words(key).count() as u64
}

/// The words of a binding key. Several `#` in a row become one, because they mean the same.
fn pattern_words(key: &str) -> impl Iterator<Item = &str> {
    let mut after_hash = false;
    words(key).filter(move |word| {
        let repeated = after_hash && *word == "#";
        after_hash = *word == "#";
        !repeated
    })
}

impl Topic {
    pub(super) fn insert(&mut self, key: &str, target: &Target) {
        self.0.insert(pattern_words(key), target);
    }

    pub(super) fn remove(&mut self, key: &str, target: &Target) {
        self.0.remove(pattern_words(key), target);
    }

    pub(super) fn route<'t>(&'t self, key: &str, matches: &mut Matches<'t, '_>) {
        let (mut node, mut words) = (&self.0, words(key));
        // Up to the first wildcard, a key reaches at most one node.
        while node.star.is_none() && node.hash.is_none() {
            let Some(word) = words.next() else { return node.targets.add_to(matches) };
            let (true, Some(child)) = (matches.spend(1), node.words.get(word)) else { return };
            node = child;
        }
        let mut reached = Reached::default();
        reached.here.push(node);
        reached.enter_hashes();
        while !reached.is_final()
            && let Some(word) = words.next()
        {
            if !matches.spend(reached.here.len() + reached.stay.len()) {
                return;
            }
            reached.step(word);
        }
        for node in reached.here.iter().chain(&reached.stay) {
            node.targets.add_to(matches);
        }
    }
}

impl Node {
    fn insert<'w>(&mut self, mut words: impl Iterator<Item = &'w str>, target: &Target) {
        match words.next() {
            None => self.targets.insert(target),
            Some("*") => Arc::make_mut(self.star.get_or_insert_default()).insert(words, target),
            Some("#") => Arc::make_mut(self.hash.get_or_insert_default()).insert(words, target),
            Some(word) => match self.words.get_mut(word) {
                Some(child) => Arc::make_mut(child).insert(words, target),
                None => {
                    let mut child = Node::default();
                    child.insert(words, target);
                    self.words.insert_mut(word.into(), Arc::new(child));
                }
            },
        }
    }

    fn remove<'w>(&mut self, mut words: impl Iterator<Item = &'w str>, target: &Target) {
        match words.next() {
            None => self.targets.remove(target),
            Some("*") => remove_below(&mut self.star, words, target),
            Some("#") => remove_below(&mut self.hash, words, target),
            Some(word) => {
                let mut child = self.words.get(word).cloned();
                remove_below(&mut child, words, target);
                match child {
                    Some(child) => self.words.insert_mut(word.into(), child),
                    None => {
                        self.words.remove_mut(word);
                    }
                }
            }
        }
    }

    fn reads_word(&self) -> bool {
        !self.words.is_empty() || self.star.is_some()
    }

    fn is_empty(&self) -> bool {
        self.targets.is_empty() && !self.reads_word() && self.hash.is_none()
    }
}

fn remove_below<'w>(child: &mut Option<Arc<Node>>, words: impl Iterator<Item = &'w str>, target: &Target) {
    if let Some(node) = child {
        let node = Arc::make_mut(node);
        node.remove(words, target);
        if node.is_empty() {
            *child = None;
        }
    }
}

/// Usual keys reach few nodes, and need no allocation.
type Nodes<'t> = SmallVec<&'t Node, 8>;

/// The nodes that the words so far can have reached, each once.
#[derive(Default)]
struct Reached<'t> {
    /// Nodes that exactly the last word has reached.
    here: Nodes<'t>,
    /// Nodes below a `#`, which any further word reaches again.
    stay: Nodes<'t>,
}

impl Reached<'_> {
    fn step(&mut self, word: &str) {
        let mut next = Nodes::new();
        for node in self.here.iter().chain(&self.stay) {
            if let Some(child) = node.words.get(word) {
                next.push(child);
            }
            if let Some(child) = &node.star {
                next.push(child);
            }
        }
        self.here = next;
        self.enter_hashes();
    }

    /// Whether the result is the same with and without further words.
    fn is_final(&self) -> bool {
        self.here.iter().all(|node| !node.reads_word() && node.targets.is_empty())
            && self.stay.iter().all(|node| !node.reads_word())
    }

    /// Also enter the `#` nodes, because `#` may stand for no word at all. A node in `stay` has no `#` below
    /// it: see [`pattern_words`].
    fn enter_hashes(&mut self) {
        let before = self.stay.len();
        for child in self.here.iter().filter_map(|node| node.hash.as_deref()) {
            self.stay.push(child);
        }
        if before > 0 && self.stay.len() > before {
            self.stay.sort_unstable_by_key(|node| ptr::from_ref(*node));
            self.stay.dedup_by(|left, right| ptr::eq(*left, *right));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::QueueId;

    #[test]
    fn removed_bindings_leave_no_nodes() {
        let keys = ["", "a", "a.b", "a.*", "a.#.b", "#", "#.#.a", "*.*", "a.b.c"];
        let mut topic = Topic::default();
        for key in keys {
            topic.insert(key, &Target::Queue(QueueId(1)));
            topic.insert(key, &Target::Queue(QueueId(2)));
        }
        for key in keys {
            topic.remove(key, &Target::Queue(QueueId(1)));
            topic.remove(key, &Target::Queue(QueueId(3)));
            topic.remove("none.*.#", &Target::Queue(QueueId(1)));
            assert!(!topic.0.is_empty());
            topic.remove(key, &Target::Queue(QueueId(2)));
        }
        assert!(topic.0.is_empty());
    }
}

//! The consumers of a channel. We number them, and the client names them by tags.

use fairlead_kernel::ids::ConsumerId;

/// One consumer.
#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    pub(crate) id: ConsumerId,
    pub(crate) tag: Box<str>,
    /// The consumer's own acknowledgement timeout, in milliseconds.
    pub(crate) timeout: Option<u64>,
}

/// The consumers of a channel. Ids only rise, so the list is sorted.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    list: Vec<Consumer>,
    /// The index of the consumer that was found last.
    last: usize,
}

impl Consumers {
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = ConsumerId> {
        self.list.iter().map(|consumer| consumer.id)
    }

    pub(crate) fn add(&mut self, id: ConsumerId, tag: &str, timeout: Option<u64>) {
        debug_assert!(self.list.last().is_none_or(|last| last.id < id));
        self.list.push(Consumer { id, tag: tag.into(), timeout });
    }

    #[inline]
    pub(crate) fn tag(&mut self, id: ConsumerId) -> Option<&str> {
        if self.list.get(self.last).is_none_or(|consumer| consumer.id != id) {
            self.last = self.list.binary_search_by_key(&id, |consumer| consumer.id).ok()?;
        }
        self.list.get(self.last).map(|consumer| &*consumer.tag)
    }

    pub(crate) fn get(&self, id: ConsumerId) -> Option<&Consumer> {
        self.list.get(self.list.binary_search_by_key(&id, |consumer| consumer.id).ok()?)
    }

    pub(crate) fn find(&self, tag: &str) -> Option<ConsumerId> {
        self.list.iter().find(|consumer| &*consumer.tag == tag).map(|consumer| consumer.id)
    }

    pub(crate) fn remove(&mut self, id: ConsumerId) -> Option<Consumer> {
        let index = self.list.binary_search_by_key(&id, |consumer| consumer.id).ok()?;
        Some(self.list.remove(index))
    }
}

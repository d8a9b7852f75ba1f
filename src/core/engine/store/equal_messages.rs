//! Lets the queues of a fan-out share their messages again after a restart.
//!
//! Each queue has its own record of a message. Only one copy was in memory before the restart, so only one is sure to fit.

use crate::model::encode_named;
use fairlead_kernel::message::Message;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Weak};

/// The messages that were read, by the hash of their contents.
#[derive(Default)]
pub(crate) struct EqualMessages(HashMap<u64, Vec<Weak<Message>>>);

impl EqualMessages {
    /// An equal message that was read before and is still in use, or else this one.
    pub(crate) fn share(&mut self, message: Arc<Message>) -> Arc<Message> {
        let mut hasher = DefaultHasher::new();
        let Message { publisher, exchange, routing_key, head, body, overlay, .. } = &*message;
        (publisher, exchange, routing_key, head, body, overlay.as_ref().map(encode_named)).hash(&mut hasher);
        let candidates = self.0.entry(hasher.finish()).or_default();
        candidates.retain(|it| it.strong_count() > 0);
        candidates.iter().filter_map(Weak::upgrade).find(|it| *it == message).unwrap_or_else(|| {
            candidates.push(Arc::downgrade(&message));
            message
        })
    }
}

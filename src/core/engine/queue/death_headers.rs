//! The headers that summarise a message's deaths. They are added at delivery, so the stored head does not have them, but
//! exchanges and selectors must see them.

use fairlead_kernel::Value;
use fairlead_kernel::message::{HeadReader, Overlay};
use fairlead_kernel::properties::CommonProperties;

/// Reads a head for routing, as if it had the headers of the message's deaths.
pub struct WithDeaths<'a> {
    /// The reader of the message's protocol.
    pub reader: &'a dyn HeadReader,
    /// The message's overlay, which has its deaths.
    pub overlay: Option<&'a Overlay>,
}

impl WithDeaths<'_> {
    fn added(&self, name: &str) -> Option<Value> {
        self.overlay?.death_header(name).map(|text| Value::Text(text.to_owned()))
    }
}

impl HeadReader for WithDeaths<'_> {
    fn header(&self, head: &[u8], name: &str) -> Option<Value> {
        self.added(name).or_else(|| self.reader.header(head, name))
    }

    fn headers(&self, head: &[u8]) -> Vec<(String, Value)> {
        let mut headers = self.reader.headers(head);
        headers.retain(|(name, _)| self.added(name).is_none());
        let added = self.overlay.into_iter().flat_map(Overlay::death_headers);
        headers.extend(added.map(|(name, text)| (name.to_owned(), Value::Text(text.to_owned()))));
        headers
    }

    fn time_to_live(&self, head: &[u8]) -> Option<u64> {
        self.reader.time_to_live(head)
    }

    fn extra_keys(&self, head: &[u8], hidden: bool) -> Vec<String> {
        self.reader.extra_keys(head, hidden)
    }

    fn priority(&self, head: &[u8]) -> u8 {
        self.reader.priority(head)
    }

    fn common(&self, head: &[u8]) -> CommonProperties {
        self.reader.common(head)
    }

    fn message_id(&self, head: &[u8]) -> Option<Value> {
        self.reader.message_id(head)
    }
}

//! Converts reply addresses to and from the exchange and routing key of the other protocols.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const TOPICS: &str = "amq.topic";
/// All characters except the unreserved ones of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The address that publishes to this exchange with this routing key.
#[must_use]
pub fn address_of(exchange: &str, key: &str) -> String {
    let escape = |name| utf8_percent_encode(name, ESCAPED);
    match (exchange, key) {
        ("", _) => format!("/queues/{}", escape(key)),
        (_, "") => format!("/exchanges/{}", escape(exchange)),
        _ => format!("/exchanges/{}/{}", escape(exchange), escape(key)),
    }
}

/// The exchange and routing key of an address. The topology is unknown here, so a plain name is a queue unless the
/// publisher has marked it as a topic.
pub(super) fn exchange_and_key(address: &str, is_topic: bool) -> (String, String) {
    let after = |prefixes: &[&str]| prefixes.iter().find_map(|prefix| address.strip_prefix(prefix));
    let unescape = |name| percent_decode_str(name).decode_utf8_lossy().into_owned();
    if let Some(queue) = after(&["/queues/", "/queue/", "/amq/queue/"]) {
        (String::new(), unescape(queue))
    } else if let Some(path) = after(&["/exchanges/", "/exchange/"]) {
        let (exchange, key) = path.split_once('/').unwrap_or((path, ""));
        (unescape(exchange), unescape(key))
    } else if let Some(topic) = after(&["/topic/"]) {
        (TOPICS.to_owned(), unescape(topic))
    } else if let Some(topic) = after(&["topic://"]).or(is_topic.then_some(address)) {
        (TOPICS.to_owned(), topic.to_owned())
    } else {
        (String::new(), after(&["queue://"]).unwrap_or(address).to_owned())
    }
}

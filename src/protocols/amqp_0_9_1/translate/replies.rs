//! Finds the destination that the property `reply-to` names.
//!
//! The property is normally the name of a queue. STOMP messages are stored in this protocol too, and keep their reply
//! address as the publisher wrote it.

use fairlead_kernel::topology::TOPICS;
use percent_encoding::percent_decode_str;

/// The exchange and routing key of a reply address. `None` if the address is empty or not UTF-8.
pub(super) fn route(address: &[u8]) -> Option<(String, String)> {
    let address = str::from_utf8(address).ok().filter(|address| !address.is_empty())?;
    // No queue has such a name, because the prefix `amq.` is reserved.
    if let Some((TOPICS, key)) = address.split_once('/') {
        return Some((TOPICS.to_owned(), key.to_owned()));
    }
    stomp_route(address).or_else(|| Some((String::new(), address.to_owned())))
}

/// The exchange and routing key of a STOMP destination that has a prefix. `None` if SEND would refuse it.
fn stomp_route(address: &str) -> Option<(String, String)> {
    let after = |prefix| address.strip_prefix(prefix);
    let decode = |part| Some(percent_decode_str(part).decode_utf8().ok()?.into_owned());
    let name = |part| decode(part).filter(|name| !name.is_empty());
    if let Some(path) = after("/exchange/") {
        let (exchange, key) = path.split_once('/').unwrap_or((path, ""));
        Some((name(exchange)?, decode(key)?))
    } else if let Some(key) = after("/topic/") {
        Some((TOPICS.to_owned(), name(key)?))
    } else {
        let queue = ["/queue/", "/amq/queue/", "/reply-queue/"].into_iter().find_map(after)?;
        Some((String::new(), name(queue)?))
    }
}

//! Topics and filters as the routing keys and binding keys of a topic exchange.
//!
//! A key is its topic with `/` and `.` swapped, and `+` and `*`. Everything else in this crate works with keys.

use crate::Fault;
use crate::codec::primitives::{forwardable, has_disallowed, is_disallowed};
use crate::fault::reason;

/// The longest key or queue name, in bytes.
pub(crate) const MAX_KEY: usize = 255;
pub(crate) const SHARE_PREFIX: &str = "$share/";
const SHARED_QUEUE_PREFIX: &str = "mqtt-share/";

#[inline]
fn swap(character: char) -> char {
    match character {
        '/' => '.',
        '.' => '/',
        '+' => '*',
        '*' => '+',
        other => other,
    }
}

/// The key of a topic or filter, or the filter of a key.
pub(crate) fn swapped(text: &str) -> String {
    text.chars().map(swap).collect()
}

/// Appends the topic of a routing key. What a topic must not contain becomes `_`.
#[inline]
pub(crate) fn put_topic(out: &mut Vec<u8>, key: &str) {
    if has_disallowed(key) {
        return put_topic(out, &key.replace(is_disallowed, "_"));
    }
    out.extend(
        key.bytes().map(|byte| if matches!(byte, b'*' | b'#') { b'_' } else { swap(byte.into()) as u8 }),
    );
    if key.is_empty() {
        out.push(b'_');
    }
}

/// Checks what the protocol requires of a topic.
pub(crate) fn check_syntax(topic: &str) -> Result<(), Fault> {
    if topic.is_empty() || topic.contains(['+', '#']) {
        return Err(Fault::new(
            reason::INVALID_TOPIC,
            "invalid topic, expected one or more characters without wildcards",
        ));
    }
    forwardable(topic).map(drop)
}

/// Checks what the broker requires of a valid topic.
pub(crate) fn check_supported(topic: &str) -> Result<(), Fault> {
    if topic.len() > MAX_KEY {
        Err(Fault::new(reason::INVALID_TOPIC, format!("the topic has more than {MAX_KEY} bytes")))
    } else if (topic.starts_with("$SYS/") && !is_bridge_state(topic)) || topic.starts_with(SHARE_PREFIX) {
        Err(Fault::new(
            reason::INVALID_TOPIC,
            "clients cannot publish to topics that begin with $SYS/ or $share/",
        ))
    } else {
        Ok(())
    }
}

/// Whether this is the topic on which a Mosquitto bridge reports its connection.
fn is_bridge_state(topic: &str) -> bool {
    topic.strip_prefix("$SYS/broker/connection/").is_some_and(|rest| rest.ends_with("/state"))
}

/// The filter of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    /// The binding key.
    pub(crate) key: String,
    /// The queue of a shared subscription.
    pub(crate) shared_queue: Option<String>,
}

impl Filter {
    /// Reads a filter. `None` if the protocol does not allow it.
    pub(crate) fn parse(text: &str) -> Option<Filter> {
        let (shared_queue, pattern) = match text.strip_prefix(SHARE_PREFIX) {
            Some(rest) => {
                let (_, pattern) = rest
                    .split_once('/')
                    .filter(|(group, _)| !group.is_empty() && !group.contains(['+', '#']))?;
                (Some(format!("{SHARED_QUEUE_PREFIX}{rest}")), pattern)
            }
            None => (None, text),
        };
        let inner = pattern.strip_suffix("/#").unwrap_or(pattern);
        let is_valid = pattern == "#"
            || (!pattern.is_empty()
                && inner.split('/').all(|level| level == "+" || !level.contains(['+', '#'])));
        is_valid.then(|| Filter { key: swapped(pattern), shared_queue })
    }

    /// The filter that a shared queue serves.
    pub(crate) fn of_shared_queue(name: &str) -> Option<Filter> {
        Filter::parse(&format!("{SHARE_PREFIX}{}", name.strip_prefix(SHARED_QUEUE_PREFIX)?))
    }

    /// The filter as its client has sent it.
    pub(crate) fn text(&self) -> String {
        self.shared_queue
            .as_ref()
            .map_or_else(|| swapped(&self.key), |name| name.replacen(SHARED_QUEUE_PREFIX, SHARE_PREFIX, 1))
    }

    /// The filter's unique name in its session: the name of its shared queue, or else its key.
    pub(crate) fn name(&self) -> &str {
        self.shared_queue.as_deref().unwrap_or(&self.key)
    }

    pub(crate) fn check_supported(&self) -> Result<(), Fault> {
        if self.name().len() > MAX_KEY {
            return Err(Fault::new(
                reason::INVALID_FILTER,
                format!("the filter, or the name of its shared queue, has more than {MAX_KEY} bytes"),
            ));
        }
        Ok(())
    }
}

pub(crate) fn has_wildcard(filter: &str) -> bool {
    filter.contains(['*', '#'])
}

/// Whether a filter matches a routing key, without the rule of [`hides`].
#[inline]
pub(crate) fn matches(filter: &str, key: &str) -> bool {
    let mut words = key.as_bytes().split(|byte| *byte == b'.');
    for wanted in filter.as_bytes().split(|byte| *byte == b'.') {
        if wanted == b"#" {
            return true;
        }
        if words.next().is_none_or(|word| wanted != b"*" && wanted != word) {
            return false;
        }
    }
    words.next().is_none()
}

/// A leading wildcard does not match a topic that begins with `$`.
#[inline]
pub(crate) fn hides(filter: &str, key: &str) -> bool {
    key.starts_with('$') && filter.starts_with(['*', '#'])
}

/// The first and the last key that a filter can match.
pub(crate) fn key_range(filter: &str) -> [Vec<u8>; 2] {
    let Some(end) = filter.find(['*', '#']) else { return [filter.into(), filter.into()] };
    let prefix = &filter[..end];
    // `a/#` also matches `a`. No UTF-8 text contains the byte 0xFF.
    [prefix.strip_suffix('.').unwrap_or(prefix).into(), [prefix.as_bytes(), &[0xFF]].concat()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_topic_returns_unchanged() {
        for topic in ["a/b", "spBv1.0/a", "a*b/*", "//ü/", "é.ß"] {
            let mut returned = Vec::new();
            put_topic(&mut returned, &swapped(topic));
            assert_eq!(returned, topic.as_bytes());
        }
    }

    #[test]
    fn the_range_of_a_filter_contains_all_its_matches() {
        let levels = ["", "a", "a.b", "ab", "+", "#"];
        let texts: Vec<String> = levels
            .iter()
            .flat_map(|a| {
                levels.iter().flat_map(move |b| [a.to_string(), format!("{a}/{b}"), format!("a/{a}/{b}")])
            })
            .collect();
        for filter in texts.iter().filter_map(|text| Filter::parse(text)) {
            let [first, last] = key_range(&filter.key);
            let keys = texts.iter().filter(|text| check_syntax(text).is_ok()).map(|text| swapped(text));
            for key in keys.filter(|key| matches(&filter.key, key)) {
                assert!(
                    first.as_slice() <= key.as_bytes() && key.as_bytes() <= last.as_slice(),
                    "{filter:?} {key}"
                );
            }
        }
    }

    #[test]
    fn a_shared_queue_names_its_filter() {
        let filter = Filter::parse("$share/g/a.b/+").unwrap();
        assert_eq!(
            (filter.name(), &*filter.key, &*filter.text()),
            ("mqtt-share/g/a.b/+", "a/b.*", "$share/g/a.b/+")
        );
        assert_eq!(Filter::of_shared_queue(filter.name()), Some(filter));
    }
}

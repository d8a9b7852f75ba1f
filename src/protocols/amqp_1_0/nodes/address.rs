//! The syntax of addresses.

use crate::codec::Symbols;
use crate::error::Fault;
use crate::spec::amqp_error;
use fairlead_kernel::topology::TOPICS;
use percent_encoding::percent_decode_str;

/// The address of RabbitMQ's management node.
pub(crate) const MANAGEMENT: &str = "/management";
/// The end of the reserved addresses of other management nodes.
const MANAGEMENT_SUFFIX: &str = "/$management";
/// The longest name or routing key in bytes. The other protocols cannot carry longer ones.
pub(crate) const MAX_NAME: usize = 255;
/// The longest address in bytes, which fits two percent-encoded names.
const MAX_ADDRESS: usize = 2048;

/// What a client says about the kind of a node, apart from its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hint {
    None,
    Queue,
    Topic,
}

impl Hint {
    pub(crate) fn of_capabilities(capabilities: Symbols<'_>) -> Hint {
        let hint = capabilities.to_vec().into_iter().find_map(|capability| match capability {
            "queue" | "temporary-queue" => Some(Hint::Queue),
            "topic" | "temporary-topic" => Some(Hint::Topic),
            _ => None,
        });
        hint.unwrap_or(Hint::None)
    }

    /// Reads the annotation `x-opt-jms-dest`.
    pub(crate) fn of_jms_destination(destination: Option<u8>) -> Hint {
        match destination {
            Some(0 | 2) => Hint::Queue,
            Some(1 | 3) => Hint::Topic,
            _ => Hint::None,
        }
    }
}

/// A parsed address.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Address {
    /// A queue that must exist.
    ExistingQueue(String),
    /// A queue that is created if it is missing.
    Queue(String),
    /// An exchange. Without a key, each message's subject is the key.
    Exchange(String, Option<String>),
    /// A routing key of [`TOPICS`].
    Topic(String),
    /// A name whose meaning depends on what exists.
    Name(String, Hint),
}

impl Address {
    pub(super) fn parse(address: &str, hint: Hint) -> Result<Address, Fault> {
        if address.is_empty() || address.len() > MAX_ADDRESS {
            return Err(Fault::invalid(format_args!("expected an address of 1 to {MAX_ADDRESS} bytes")));
        }
        if address.starts_with('$') || address.ends_with(MANAGEMENT_SUFFIX) || address == MANAGEMENT {
            return Err(Fault::new(
                amqp_error::NOT_IMPLEMENTED,
                format_args!("the address '{address}' is reserved"),
            ));
        }
        let after = |prefix| address.strip_prefix(prefix);
        Ok(if let Some(queue) = after("/queues/").or(after("/amq/queue/")) {
            if queue.is_empty() {
                return Err(Fault::invalid(format_args!("expected a queue name after '{address}'")));
            }
            Address::ExistingQueue(decode(queue)?)
        } else if let Some(path) = after("/exchanges/") {
            let (exchange, key) = path.split_once('/').unwrap_or((path, ""));
            Address::Exchange(decode(exchange)?, Some(decode(key)?))
        } else if let Some(path) = after("/exchange/") {
            match path.split_once('/') {
                Some((exchange, key)) => Address::Exchange(decode(exchange)?, Some(decode(key)?)),
                None => Address::Exchange(decode(path)?, None),
            }
        } else if let Some(topic) = after("/topic/") {
            Address::Topic(decode(topic)?)
        } else if let Some(queue) = after("/queue/") {
            Address::Queue(decode(queue)?)
        } else if let Some(queue) = after("queue://") {
            Address::Name(queue.to_owned(), Hint::Queue)
        } else if let Some(topic) = after("topic://") {
            Address::Name(topic.to_owned(), Hint::Topic)
        } else {
            Address::Name(address.to_owned(), hint)
        })
    }

    /// Each exchange and key that a subscription to this address can mean, depending on the exchanges that exist.
    pub(super) fn meanings(&self) -> Vec<(&str, Option<&str>)> {
        match self {
            Address::ExistingQueue(_) | Address::Queue(_) => Vec::new(),
            Address::Exchange(exchange, key) => vec![(exchange, key.as_deref())],
            Address::Topic(key) => vec![(TOPICS, Some(key))],
            Address::Name(name, _) => as_exchanges(name).chain([(TOPICS, Some(&**name))]).collect(),
        }
    }
}

/// Splits an exchange's address before its routing key, if the key is valid and needs no decoding. All addresses with
/// the same first part then differ only in that key.
pub(crate) fn split_key(address: &str) -> Option<(&str, &str)> {
    let path = address.strip_prefix("/exchanges/").or_else(|| address.strip_prefix("/exchange/"))?;
    // Names are so short that `str::split_once` takes longer to start its search than this takes to finish.
    let key = path.get(path.bytes().position(|byte| byte == b'/')? + 1..)?;
    let is_plain = key.len() <= MAX_NAME && !key.contains('%') && !address.ends_with(MANAGEMENT_SUFFIX);
    is_plain.then(|| address.split_at(address.len() - key.len()))
}

/// Reads a name as `EXCHANGE`, and then as `EXCHANGE/KEY`.
pub(super) fn as_exchanges(name: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    let split = name.split_once('/').map(|(exchange, key)| (exchange, Some(key)));
    std::iter::once((name, None)).chain(split).filter(|(exchange, _)| !exchange.is_empty())
}

fn decode(part: &str) -> Result<String, Fault> {
    let is_escape =
        |rest: &str| rest.get(..2).is_some_and(|digits| digits.bytes().all(|it| it.is_ascii_hexdigit()));
    let decoded =
        percent_decode_str(part).decode_utf8().ok().filter(|_| part.split('%').skip(1).all(is_escape));
    checked_name(
        &decoded.ok_or_else(|| Fault::invalid(format_args!("expected percent-encoded UTF-8 in '{part}'")))?,
    )
}

/// A copy of a name or routing key, unless it is too long.
pub(super) fn checked_name(name: &str) -> Result<String, Fault> {
    if name.len() > MAX_NAME {
        return Err(Fault::invalid(format_args!(
            "expected at most {MAX_NAME} bytes in the name or key '{name}'"
        )));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_split_off_only_if_parsing_gives_the_same_key() {
        let (longest, too_long) = ("k".repeat(MAX_NAME), "k".repeat(MAX_NAME + 1));
        for prefix in ["/exchanges/a%2Fb/", "/exchange/a%2Fb/"] {
            for key in ["", "a.b", "a/b", "ключ", &longest] {
                let address = format!("{prefix}{key}");
                assert_eq!(split_key(&address), Some((prefix, key)));
                let parsed = Address::parse(&address, Hint::None).ok();
                assert_eq!(parsed, Some(Address::Exchange("a/b".into(), Some(key.into()))));
            }
            for key in ["a%20b", "%", "$management", "a/$management", &too_long] {
                assert_eq!(split_key(&format!("{prefix}{key}")), None);
            }
        }
        assert_eq!(["/exchange/e", "/exchanges/e", "/queues/a/b", "e/key"].map(split_key), [None; 4]);
    }
}

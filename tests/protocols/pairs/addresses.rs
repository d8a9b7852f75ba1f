//! Generates reply addresses in each form that the manual gives a publisher, together with their meaning.

use crate::model::{Address, Protocol, Route, TOPICS};
use crate::values::{Alphabet, utf8};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

const STOMP_PREFIXES: [&str; 5] = ["/queue/", "/amq/queue/", "/reply-queue/", "/topic/", "/exchange/"];
/// Only a STOMP publisher gets a private queue for this prefix.
const TEMP_QUEUE: &str = "/temp-queue/";
const AMQP_1_0_PREFIXES: [&str; 8] =
    ["/queues/", "/queue/", "/amq/queue/", "/exchanges/", "/exchange/", "/topic/", "queue://", "topic://"];

#[derive(Clone, Debug)]
pub enum ReplyTo {
    None,
    /// An address that does not name a destination. It must only not harm the delivery.
    Arbitrary(Address),
    /// A destination that only the publisher's connection reads. AMQP 1.0 has a dynamic queue and a volatile one.
    Private {
        is_volatile: bool,
    },
    /// An address and the route that the publisher means.
    Routed(Address, Route),
    /// The same, but the address has that meaning only in the publisher's protocol.
    Native(Address, Route),
}

/// A name of up to 255 bytes with separators, wildcards and escapes. Some names resemble addresses.
pub fn name() -> impl Strategy<Value = String> {
    let pieces = ["a", "b", "/", ".", "%", "%2F", "%41", "*", "#", "+", " ", ":", "\\", "é"];
    let start = prop_oneof![12 => Just(""), 3 => select(&STOMP_PREFIXES), 3 => select(&AMQP_1_0_PREFIXES), 1 => Just(TEMP_QUEUE)];
    let length = prop_oneof![4 => Just(0), 1 => select(&[245, 246, 255])];
    (start, vec(select(pieces.to_vec()), 1..5), length).prop_map(|(start, pieces, length): (_, _, usize)| {
        let name = start.to_owned() + &pieces.concat();
        name.clone() + &"x".repeat(length.saturating_sub(name.len()))
    })
}

fn route() -> impl Strategy<Value = Route> {
    let key = || prop_oneof![7 => name(), 1 => Just(String::new())];
    prop_oneof![3 => (Just(String::new()), name()), 4 => (Just(TOPICS.to_owned()), key()), 2 => (name(), key())]
        .prop_map(|(exchange, key)| Route { exchange, key })
}

pub fn reply_to(publisher: Protocol) -> BoxedStrategy<ReplyTo> {
    let routed = (route(), any::<bool>(), any::<Index>()).prop_filter_map(
        "the protocol has no address for this route",
        move |(route, escapes_all, index)| {
            let forms = forms(publisher, &route, escapes_all);
            (!forms.is_empty()).then(|| index.get(&forms).clone())
        },
    );
    let arbitrary = |alphabet, limit| {
        utf8(alphabet, limit).prop_map(move |text| {
            let text = String::from_utf8(text.0).unwrap();
            ReplyTo::Arbitrary(match publisher {
                Protocol::Amqp010(_) => Address::Route(Route { exchange: text.clone(), key: text }),
                Protocol::Mqtt(_) => Address::Text(text.replace(['+', '#'], "")),
                _ => Address::Text(text),
            })
        })
    };
    let private = any::<bool>().prop_map(|is_volatile| ReplyTo::Private { is_volatile });
    let others = match publisher {
        Protocol::Amqp091(_) => prop_oneof![private, arbitrary(Alphabet::Any, 255)].boxed(),
        Protocol::Amqp010(_) => arbitrary(Alphabet::Any, 255).boxed(),
        Protocol::Amqp100(_) => prop_oneof![private, arbitrary(Alphabet::Any, 65_536)].boxed(),
        Protocol::Mqtt(5) => arbitrary(Alphabet::Printable, 20_000).boxed(),
        Protocol::Mqtt(_) => return Just(ReplyTo::None).boxed(),
        Protocol::Stomp(_) => prop_oneof![private, arbitrary(Alphabet::WithoutNul, 255)].boxed(),
    };
    prop_oneof![1 => Just(ReplyTo::None), 3 => others, 12 => routed].boxed()
}

/// Percent-encodes either all special characters, or only those that would change the meaning of an address.
pub fn escaped(name: &str, escapes_all: bool) -> String {
    let escape = |character: char| {
        if matches!(character, '%' | '/') || escapes_all && !character.is_ascii_alphanumeric() {
            character.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect()
        } else {
            character.to_string()
        }
    };
    name.chars().map(escape).collect()
}

/// The MQTT topic of a routing key, or `None` if it would be empty or have a wildcard.
pub fn topic_of(key: &str) -> Option<String> {
    let swap = |character| match character {
        '/' => '.',
        '.' => '/',
        '+' => '*',
        other => other,
    };
    (!key.is_empty() && !key.contains(['*', '#'])).then(|| key.chars().map(swap).collect())
}

fn is_stomp_destination(text: &str) -> bool {
    STOMP_PREFIXES.iter().any(|prefix| text.starts_with(prefix))
}

/// Every way in which the publisher can write this route as a reply address.
fn forms(publisher: Protocol, route: &Route, escapes_all: bool) -> Vec<ReplyTo> {
    let (is_queue, is_topic, key) = (route.exchange.is_empty(), route.exchange == TOPICS, &route.key);
    let (e, k) = (escaped(&route.exchange, escapes_all), escaped(key, escapes_all));
    let routed = |address| ReplyTo::Routed(address, route.clone());
    let text = |text: String| routed(Address::Text(text));
    let native = |text: String| ReplyTo::Native(Address::Text(text), route.clone());
    let header = (is_topic, routed(Address::TopicKey(key.clone())));
    let shared = [
        (is_queue, text(format!("/queue/{k}"))),
        (is_queue, text(format!("/amq/queue/{k}"))),
        (is_topic && !key.is_empty(), text(format!("/topic/{k}"))),
        (!is_queue, text(format!("/exchange/{e}/{k}"))),
    ];
    let mut forms = Vec::new();
    match publisher {
        Protocol::Amqp091(_) | Protocol::Stomp(_) => {
            let is_amqp = matches!(publisher, Protocol::Amqp091(_));
            forms.extend(shared);
            forms.extend([
                header,
                (
                    is_queue && !is_stomp_destination(key) && (is_amqp || !key.starts_with(TEMP_QUEUE)),
                    text(key.clone()),
                ),
                (is_queue && is_stomp_destination(key) && is_amqp, native(key.clone())),
                (is_queue, text(format!("/reply-queue/{k}"))),
                (is_topic, text(format!("{TOPICS}/{key}"))),
                (!is_queue && key.is_empty(), text(format!("/exchange/{e}"))),
            ]);
            forms.retain(
                |(_, form)| !matches!(form, ReplyTo::Routed(Address::Text(text), _) if text.len() > 255),
            );
        }
        Protocol::Amqp010(_) => forms.extend([header, (true, routed(Address::Route(route.clone())))]),
        Protocol::Amqp100(_) => {
            let is_plain = |name: &str| !AMQP_1_0_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
            // `T::Q` is a queue, and `E/K` ends its exchange at the first slash.
            let is_topic_name = is_topic && !key.is_empty() && !key.contains("::");
            let pair = format!("{}/{key}", route.exchange);
            let is_pair =
                !is_queue && !route.exchange.contains('/') && !pair.contains("::") && pair.len() <= 255;
            forms.extend(shared);
            forms.extend([
                (is_queue, text(format!("/queues/{k}"))),
                (is_queue, text(format!("queue://{key}"))),
                (is_queue && is_plain(key), text(key.clone())),
                (!is_queue, text(format!("/exchanges/{e}/{k}"))),
                (!is_queue && key.is_empty(), text(format!("/exchanges/{e}"))),
                (is_topic_name, text(format!("topic://{key}"))),
                (is_topic_name && is_plain(key), routed(Address::JmsTopic(key.clone()))),
                (is_pair, native(format!("topic://{pair}"))),
                (is_pair && is_plain(&pair), native(pair.clone())),
            ]);
        }
        Protocol::Mqtt(_) => forms.extend(topic_of(key).map(|topic| (is_topic, text(topic)))),
    }
    forms.into_iter().filter_map(|(applies, form)| applies.then_some(form)).collect()
}

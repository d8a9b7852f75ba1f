//! The `properties_key` of a binding: the last segment of its path, which distinguishes it from other bindings between
//! the same exchange and destination.
//!
//! As in RabbitMQ, the key is the percent-encoded routing key, so it can be used in a path unchanged. `~` stands for an
//! empty routing key. If the binding has arguments, `~` and a hash are appended.
//!
//! Many clients encode the key a second time, and both forms must identify the same binding. A routing key that contains
//! `%` or `~` therefore also gets a hash.

use crate::to_json;
use fairlead_kernel::settings::Binding;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::json;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// The `properties_key` of this binding.
pub(crate) fn of(binding: &Binding) -> String {
    let Binding { key, arguments, .. } = binding;
    let encoded = utf8_percent_encode(key, ENCODED);
    if !arguments.is_empty() || key.contains(['%', '~']) {
        // The members of a JSON object are sorted by name, so equal arguments give equal text.
        let hash = fnv_1a(json!([key, to_json::map(arguments)]).to_string().as_bytes());
        return format!("{encoded}~{hash:016x}");
    }
    if key.is_empty() { "~".to_owned() } else { encoded.to_string() }
}

/// Whether an address with this last segment means this binding. The segment was percent-decoded once.
pub(super) fn leads_to(segment: &str, binding: &Binding) -> bool {
    let key = of(binding);
    segment == key || segment == percent_decode_str(&key).decode_utf8_lossy()
}

/// The hash FNV-1a, 64 bits.
pub(crate) fn fnv_1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::Value;
    use fairlead_kernel::settings::{Destination, MatchMode};

    fn binding(key: &str, arguments: &[(&str, i64)]) -> Binding {
        Binding {
            source: "x".to_owned(),
            destination: Destination::Queue("q".to_owned()),
            key: key.to_owned(),
            match_mode: MatchMode::default(),
            arguments: arguments.iter().map(|(name, n)| ((*name).to_owned(), Value::Int64(*n))).collect(),
        }
    }

    #[test]
    fn a_properties_key_is_the_routing_key_and_a_hash_of_the_arguments() {
        let plain = ["", "a-b_c.d", "a.*.#", "a b/\u{e9}"].map(|key| of(&binding(key, &[])));
        assert_eq!(plain, ["~", "a-b_c.d", "a.%2A.%23", "a%20b%2F%C3%A9"]);
        let one = of(&binding("k", &[("a", 1), ("b", 2)]));
        assert!(one.starts_with("k~"), "{one}");
        assert_eq!(one, of(&binding("k", &[("b", 2), ("a", 1)])), "whatever their order");
        assert_ne!(one, of(&binding("k", &[("a", 1), ("b", 3)])));
    }

    #[test]
    fn each_binding_is_found_by_clients_that_encode_it_once_more_and_by_those_that_do_not() {
        let mut all =
            ["", "~", "%7E", "#", "%23", "%2523", "a+b", "a b", "k"].map(|key| binding(key, &[])).to_vec();
        all.extend(["", "k", "#", "%23"].map(|key| binding(key, &[("n", 1)])));
        for wanted in &all {
            let key = of(wanted);
            let as_it_is = percent_decode_str(&key).decode_utf8().unwrap();
            for segment in [&*key, &*as_it_is] {
                let found: Vec<&Binding> = all.iter().filter(|one| leads_to(segment, one)).collect();
                assert_eq!(found, [wanted], "{segment}");
            }
        }
    }
}

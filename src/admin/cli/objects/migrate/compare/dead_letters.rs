//! Finds the queues that the dead letters of a queue can reach, from the objects that a broker's API lists.

use crate::api::CtlError;
use crate::objects::migrate::host::{Host, Objects, dead_letter_route, if_revealed};
use crate::objects::migrate::text;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The exchanges of a virtual host, their policies, and the bindings of each.
#[derive(Default)]
pub(super) struct Routes {
    exchanges: Objects,
    policies: Objects,
    bindings: BTreeMap<String, Vec<Value>>,
}

impl Routes {
    pub(super) fn read(host: &Host) -> Result<Routes, CtlError> {
        let policies = if_revealed(host.objects("policies"))?.unwrap_or_default();
        let mut routes = Routes { exchanges: host.exchanges()?, policies, ..Routes::default() };
        for binding in host.bindings()? {
            routes.bindings.entry(text(&binding, "source").to_owned()).or_default().push(binding);
        }
        Ok(routes)
    }

    /// The queues that a dead letter of `first` may reach, directly or through other queues. If its route is unknown,
    /// these are all queues.
    pub(super) fn downstream<'a>(&'a self, queues: &'a Objects, first: &str) -> BTreeSet<&'a str> {
        // Without a fixed key, the default exchange leads to every queue.
        let mut pending = vec![queues.get(first).and_then(dead_letter_route).unwrap_or(("", None))];
        let (mut seen, mut reached) = (BTreeSet::new(), BTreeSet::new());
        while let Some((name, key)) = pending.pop() {
            if !seen.insert((name, key)) {
                continue;
            }
            let mut targets = match (name, key) {
                ("", None) => return queues.keys().map(String::as_str).collect(),
                ("", Some(queue)) => vec![queue],
                _ => Vec::new(),
            };
            let exchange = self.exchanges.get(name).unwrap_or(&Value::Null);
            let exact_key = key.filter(|_| exchange["type"] == "direct");
            let bindings = self.bindings.get(name).into_iter().flatten();
            for binding in bindings.filter(|it| exact_key.is_none_or(|key| it["routing_key"] == key)) {
                if binding["destination_type"] == "queue" {
                    targets.push(text(binding, "destination"));
                } else {
                    pending.push((text(binding, "destination"), key));
                }
            }
            let of_policy = self.policies.get(text(exchange, "policy")).map(|it| &it["definition"]);
            let tables = [&exchange["arguments"]].into_iter().chain(of_policy);
            pending.extend(tables.filter_map(|it| Some((it["alternate-exchange"].as_str()?, key))));
            pending.extend(targets.iter().filter_map(|it| queues.get(*it)).filter_map(dead_letter_route));
            reached.extend(targets);
        }
        reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn dead_letters_are_followed_through_exchanges_and_queues() {
        let to = |exchange: &str, key: Option<&str>| json!({ "arguments": { "x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": key } });
        let queues = [
            ("work", to("dlx", Some("a"))),
            ("a", to("", Some("work"))),
            ("b", json!({})),
            ("any", to("dlx", None)),
        ];
        let queues: Objects = queues.into_iter().map(|(name, it)| (name.to_owned(), it)).collect();
        let binding = |name| json!({ "destination_type": "queue", "destination": name, "routing_key": name });
        let routes = Routes {
            exchanges: [("dlx".to_owned(), json!({ "type": "direct" }))].into(),
            bindings: [("dlx".to_owned(), vec![binding("a"), binding("b")])].into(),
            ..Routes::default()
        };
        assert_eq!(routes.downstream(&queues, "work"), ["a", "work"].into());
        assert_eq!(routes.downstream(&queues, "any"), ["a", "b", "work"].into());
        assert_eq!(routes.downstream(&queues, "b").len(), queues.len());
    }
}

//! Settings of a valid configuration that have no effect, such as a misspelt argument or tag.

use super::Config;
use fairlead_arguments::compatibility::Place;
use std::collections::BTreeSet;

impl Config {
    /// One line for each setting that is accepted and ignored.
    pub fn warnings(&self) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        let mut check = |what: &str, object: &str, place: Place, name: &str| {
            warnings.extend(place.warning(name).map(|warning| format!("{what} {object:?}: {warning}")));
        };
        for user in &self.users {
            user.tags.iter().for_each(|tag| check("user", &user.name, Place::UserTag, tag));
        }
        for queue in &self.topology.queues {
            queue
                .settings
                .arguments
                .iter()
                .for_each(|it| check("queue", &queue.name, Place::QueueArgument, &it.name));
        }
        for exchange in &self.topology.exchanges {
            exchange
                .settings
                .arguments
                .iter()
                .for_each(|it| check("exchange", &exchange.name, Place::ExchangeArgument, &it.name));
        }
        for policy in self.policies.iter().map(|policy| &policy.definition) {
            policy
                .other_keys
                .iter()
                .for_each(|(key, _)| check("policy", &policy.name, Place::PolicyKey, key));
        }
        warnings
    }
}

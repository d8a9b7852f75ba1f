//! Settings of a valid configuration that have no effect, such as a misspelt argument or tag.

use super::{Config, Mechanism};
use fairlead_arguments::compatibility::Place;
use fairlead_backends::Step;
use std::collections::BTreeSet;

impl Config {
    /// One line for each setting that is accepted, but is ignored or has another effect than in RabbitMQ.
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
        if self.is_drop_in && self.refuses_passwords_of_mqtt_or_stomp() {
            warnings.insert(
                "auth_mechanisms: unlike in RabbitMQ, MQTT and STOMP refuse all passwords, because PLAIN is not among \
                 authentication.mechanisms; add PLAIN to accept passwords in all protocols"
                    .to_owned(),
            );
        }
        if self.has_unusable_certificate_logins() {
            warnings.insert(
                "no client can log in with a certificate, because EXTERNAL admits only the broker's own users; add \
                 internal to the login backends"
                    .to_owned(),
            );
        }
        warnings
    }

    fn has_unusable_certificate_logins(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.settings.client_authorities.is_some())
            && self.authentication.mechanisms.contains(&Mechanism::External)
            && !self.auth_backends.order.contains(&Step::Internal)
    }

    fn refuses_passwords_of_mqtt_or_stomp(&self) -> bool {
        let (plain, authentication) = (&self.listeners, &self.authentication);
        let has_port =
            plain.mqtt.or(plain.stomp).or(plain.mqtt_websocket).or(plain.stomp_websocket).is_some()
                || self.tls.as_ref().is_some_and(|tls| tls.mqtt.or(tls.stomp).is_some());
        has_port && authentication.required && !authentication.mechanisms.contains(&Mechanism::Plain)
    }
}

//! The Secret `NAME-binding`, with everything that a client needs to connect as a User, in the layout of the
//! Service Binding specification.

use super::{AMQP_PORT, AMQPS_PORT, client_service, labels};
use crate::crd::{Protocol, User};
use crate::tls::Certificates;
use kube::{Resource, ResourceExt};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The end of the Secret's name, after the User's name.
pub const SUFFIX: &str = "-binding";

/// The name of the Secret.
pub fn name(user: &str) -> String {
    super::with_suffix(user, SUFFIX)
}

/// The content of the Secret for this password.
pub fn content(
    user: &User,
    password: &str,
    tls: Option<&Certificates>,
    protocols: &BTreeSet<Protocol>,
) -> BTreeMap<&'static str, String> {
    let name = user.spec.name.clone().unwrap_or_else(|| user.name_any());
    let cluster = &user.spec.cluster_ref;
    let namespace = cluster.namespace.clone().or_else(|| user.namespace()).unwrap_or_default();
    let host = client_service::host(&namespace, &cluster.name);
    let listed = user.spec.permissions.iter().map(|permission| &permission.vhost);
    let vhost = listed.chain(user.spec.tenant_vhosts.iter().flatten()).next().map_or("/", |it| it).to_owned();
    let escaped = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let (scheme, port) = if tls.is_some() { ("amqps", AMQPS_PORT) } else { ("amqp", AMQP_PORT) };
    let uri =
        format!("{scheme}://{}:{}@{host}:{port}/{}", escaped(&name), escaped(password), escaped(&vhost));
    let mut of_protocols = Vec::new();
    for protocol in protocols {
        let (scheme, port) = protocol.port(tls.is_some());
        match protocol {
            Protocol::Mqtt => {
                // MQTT has no field for the virtual host.
                let login = if vhost == "/" { name.clone() } else { format!("{vhost}:{name}") };
                let uri = format!("{scheme}://{}:{}@{host}:{port}", escaped(&login), escaped(password));
                of_protocols.extend([
                    ("mqtt-port", port.to_string()),
                    ("mqtt-username", login),
                    ("mqtt-uri", uri),
                ]);
            }
            Protocol::Stomp => of_protocols.push(("stomp-port", port.to_string())),
        }
    }
    [
        ("type", "rabbitmq".to_owned()),
        ("provider", "fairlead".to_owned()),
        ("host", host),
        ("port", port.to_string()),
        ("username", name),
        ("password", password.to_owned()),
        ("virtual-host", vhost),
        ("uri", uri),
    ]
    .into_iter()
    .chain(tls.and_then(|tls| Some(("ca.crt", tls.authority.clone()?))))
    .chain(of_protocols)
    .collect()
}

/// Creates the Secret. It is deleted with its User.
pub fn binding_secret(
    user: &User,
    password: &str,
    tls: Option<&Certificates>,
    protocols: &BTreeSet<Protocol>,
) -> Value {
    let cluster = &user.spec.cluster_ref.name;
    let mut labels = labels::of(cluster);
    labels.insert("app.kubernetes.io/component", "binding".to_owned());
    labels.insert(labels::CLUSTER, cluster.clone());
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": name(&user.name_any()),
            "namespace": user.namespace(),
            "labels": labels,
            "ownerReferences": [user.controller_owner_ref(&())],
        },
        "type": "servicebinding.io/rabbitmq",
        "stringData": content(user, password, tls, protocols),
    })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        let user = snapshot::user(
            json!({ "clusterRef": { "name": "broker" }, "permissions": [{ "vhost": "a/b" }] }),
        );
        snapshot::check("binding_secret", &binding_secret(&user, "p@ss word", None, &BTreeSet::new()));
    }

    #[test]
    fn with_tls_it_has_that_address_and_the_authority() {
        let user = snapshot::user(json!({ "clusterRef": { "name": "broker" } }));
        let tls =
            Certificates { own: Vec::new().into(), intermediates: Vec::new(), authority: Some("PEM".into()) };
        let content = content(&user, "p", Some(&tls), &BTreeSet::new());
        let expected = ["amqps://orders:p@broker.shop.svc:5671/%2F", "5671", "PEM"];
        assert_eq!(["uri", "port", "ca.crt"].map(|key| &*content[key]), expected);
    }

    #[test]
    fn it_has_the_ports_of_the_brokers_protocols() {
        let values = |vhost: &str, tls: Option<&Certificates>| {
            let spec = json!({ "clusterRef": { "name": "broker" }, "permissions": [{ "vhost": vhost }] });
            let content = content(&snapshot::user(spec), "p", tls, &Protocol::ALL.into());
            ["mqtt-uri", "mqtt-username", "mqtt-port", "stomp-port"].map(|key| content[key].clone())
        };
        assert_eq!(values("/", None), ["mqtt://orders:p@broker.shop.svc:1883", "orders", "1883", "61613"]);
        let tls = Certificates { own: Vec::new().into(), intermediates: Vec::new(), authority: None };
        let expected = ["mqtts://a%3Aorders:p@broker.shop.svc:8883", "a:orders", "8883", "61614"];
        assert_eq!(values("a", Some(&tls)), expected);
    }
}

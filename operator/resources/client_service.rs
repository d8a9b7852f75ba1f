//! The Services `NAME` and `NAME-external`, through which clients connect as soon as the broker is ready.

use super::{labels, metadata, overlay, ports, service_ports};
use crate::crd::{BrokerCluster, Service};
use crate::error::Error;
use k8s_openapi::api::core::v1 as core;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Creates the Service with all ports.
///
/// # Errors
/// Its overlay is not valid.
pub fn client_service(cluster: &BrokerCluster) -> Result<Value, Error> {
    let ports = service_ports(ports(cluster));
    service(cluster, &cluster.name_any(), ports, ("spec.service.overlay", &cluster.spec.service))
}

/// The name of the Service without the HTTP ports.
pub fn external_name(cluster: &str) -> String {
    format!("{cluster}-external")
}

/// Creates the Service without the HTTP ports, if the spec has one.
///
/// # Errors
/// Its overlay is not valid.
pub fn external_service(cluster: &BrokerCluster) -> Result<Option<Value>, Error> {
    let Some(wanted) = cluster.spec.external_service.clone() else { return Ok(None) };
    let ports = service_ports(ports(cluster).filter(|(name, _)| !name.starts_with("http")));
    let name = external_name(&cluster.name_any());
    service(cluster, &name, ports, ("spec.externalService.overlay", &wanted.into())).map(Some)
}

fn service(
    cluster: &BrokerCluster,
    name: &str,
    ports: Value,
    (field, wanted): (&str, &Service),
) -> Result<Value, Error> {
    let mut metadata = metadata(cluster, name);
    if !wanted.annotations.is_empty() {
        metadata["annotations"] = json!(wanted.annotations);
    }
    let mut spec =
        json!({ "type": wanted.type_, "selector": labels::selecting(&cluster.name_any()), "ports": ports });
    if let Some(class) = &wanted.load_balancer_class {
        spec["loadBalancerClass"] = json!(class);
    }
    let mut service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec });
    overlay::check_metadata(field, &wanted.overlay)?;
    overlay::merge(&mut service, &wanted.overlay);
    overlay::check::<core::Service>(field, &service)?;
    if let Some(port) = entries(&service["spec"]["ports"]).find(|port| port["port"].is_null()) {
        let place = format!("{field}.spec.ports[{}]", port["name"].as_str().unwrap_or_default());
        return Err(overlay::refuse(
            &place,
            "the name of a port that the Service has; amqps and https need spec.tls, and the ports of MQTT and STOMP need spec.protocols",
        ));
    }
    // Clients would otherwise reach no broker, or one that is not ready.
    let given = |key: &&str| wanted.overlay.get("spec").is_some_and(|spec| !spec[key].is_null());
    if let Some(key) =
        ["selector", "type", "loadBalancerClass", "publishNotReadyAddresses"].into_iter().find(given)
    {
        return Err(overlay::refuse(
            &format!("{field}.spec.{key}"),
            "no value, because the operator sets it",
        ));
    }
    check_targets(cluster, field, &service)?;
    Ok(service)
}

/// Checks that each of the broker's ports still leads to its listener, or to a sidecar, which may be a proxy. Kubernetes
/// accepts any target, and the pods stay ready while no client reaches them.
fn check_targets(cluster: &BrokerCluster, field: &str, service: &Value) -> Result<(), Error> {
    let pod = cluster.spec.pod_overlay.get("spec").unwrap_or(&Value::Null);
    let sidecars = entries(&pod["containers"]).chain(entries(&pod["initContainers"]));
    let of_sidecars = Vec::from_iter(sidecars.flat_map(|sidecar| entries(&sidecar["ports"])));
    for (name, number) in ports(cluster) {
        let Some(port) = entries(&service["spec"]["ports"]).find(|port| port["name"] == name) else {
            continue;
        };
        let target = &port["targetPort"];
        let is_sidecar = of_sidecars.iter().any(|it| it["name"] == *target || it["containerPort"] == *target);
        if *target != name && *target != number && !is_sidecar {
            return Err(Error::Invalid {
                field: format!("{field}.spec.ports[{name}].targetPort"),
                value: target.to_string(),
                expected: format!(
                    "\"{name}\", {number} or a port of a sidecar in spec.podOverlay, because clients would not reach the broker"
                ),
            });
        }
    }
    Ok(())
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The host name of the Service within the Kubernetes cluster.
pub fn host(namespace: &str, cluster: &str) -> String {
    format!("{cluster}.{namespace}.svc")
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        snapshot::check("client_service", &client_service(&snapshot::cluster(json!({}))).unwrap());
        let service = json!({
            "type": "LoadBalancer",
            "annotations": { "service.beta.kubernetes.io/aws-load-balancer-scheme": "internal" },
            "loadBalancerClass": "service.k8s.aws/nlb",
        });
        let cluster = snapshot::cluster(json!({ "service": service }));
        snapshot::check("client_service_of_a_load_balancer", &client_service(&cluster).unwrap());
    }

    #[test]
    fn both_services_have_the_ports_of_the_requested_protocols() {
        let ports = |service: Value| {
            let port = |port: &Value| format!("{}:{}", port["targetPort"].as_str().unwrap(), port["port"]);
            service["spec"]["ports"].as_array().unwrap().iter().map(port).collect::<Vec<_>>().join(" ")
        };
        let plain = snapshot::cluster(json!({ "protocols": ["stomp"] }));
        assert_eq!(ports(client_service(&plain).unwrap()), "amqp:5672 http:15672 stomp:61613");
        let spec =
            json!({ "protocols": ["stomp", "mqtt"], "tls": { "secretName": "a" }, "externalService": {} });
        assert_eq!(
            ports(external_service(&snapshot::cluster(spec)).unwrap().unwrap()),
            "amqp:5672 amqps:5671 mqtt:1883 mqtts:8883 stomp:61613 stomps:61614"
        );
    }

    #[test]
    fn a_target_port_leads_to_its_listener_or_to_a_sidecar() {
        let with = |target: &Value| {
            let proxy = json!({ "name": "proxy", "ports": [{ "name": "proxied", "containerPort": 9000 }] });
            let ports = json!([{ "name": "amqp", "targetPort": target }, { "name": "added", "port": 9100 }]);
            client_service(&snapshot::cluster(json!({
                "service": { "overlay": { "spec": { "ports": ports } } },
                "podOverlay": { "spec": { "initContainers": [proxy] } },
            })))
        };
        for target in [json!("amqp"), json!(5672), json!("proxied"), json!(9000)] {
            assert_eq!(with(&target).unwrap()["spec"]["ports"][0]["targetPort"], target);
        }
        for target in [json!("ampq"), json!(5673), json!("http"), json!(15672)] {
            let error = with(&target).unwrap_err().to_string();
            let expected = format!("spec.service.overlay.spec.ports[amqp].targetPort is {target}: expected");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn the_external_service_has_only_amqp_and_its_overlay() {
        let with = |spec| {
            let spec =
                json!({ "tls": { "secretName": "a" }, "externalService": { "overlay": { "spec": spec } } });
            external_service(&snapshot::cluster(spec))
        };
        let spec =
            json!({ "externalTrafficPolicy": "Local", "ports": [{ "name": "amqps", "nodePort": 30671 }] });
        snapshot::check("external_service", &with(spec).unwrap().unwrap());
        let error = with(json!({ "selector": { "a": "b" } })).unwrap_err().to_string();
        assert!(error.starts_with("spec.externalService.overlay.spec.selector is set"), "{error}");
    }
}

//! Converts a RabbitmqCluster into a BrokerCluster.

use super::conversion::Conversion;
use super::source::{Level, Outcome, Source, compact};
use super::users;
use crate::config::rabbitmq::Embedded;
use fairlead_cli::rabbitmq::plugins;
use serde_json::{Value, json};

const CONFIG: &str = "spec.rabbitmq.additionalConfig";
const TEMPLATE: &str = "spec.override.statefulSet.spec.template";
const ALLOWED_NAMESPACES: &str = "rabbitmq.com/topology-allowed-namespaces";
/// The overrides that do not depend on RabbitMQ's containers, files or ports.
const POD_FIELDS: &str = "priorityClassName runtimeClassName schedulerName dnsPolicy dnsConfig hostAliases";
const SERVICE_FIELDS: &str =
    "externalTrafficPolicy internalTrafficPolicy loadBalancerSourceRanges sessionAffinity ipFamilies";

/// Fields without a counterpart, with the reason.
const LEFT_OUT: [(Level, &str, &str); 6] = [
    (Level::Ignored, "spec.image", "the broker gets the operator's default image"),
    (
        Level::Ignored,
        "spec.terminationGracePeriodSeconds spec.delayStartSeconds spec.skipPostDeploySteps spec.autoEnableAllFeatureFlags",
        "it concerns only the startup and shutdown of RabbitMQ",
    ),
    (Level::Ignored, "spec.rabbitmq.erlangInetConfig", "it tunes the Erlang runtime"),
    (
        Level::Refused,
        "spec.rabbitmq.advancedConfig spec.rabbitmq.envConfig",
        "not supported; put the equivalent keys into spec.config",
    ),
    (Level::Refused, "spec.secretBackend", "let your secret manager write the Secret NAME-binding of a User"),
    (
        Level::Refused,
        "spec.tls.caSecretName",
        "client certificates are not verified until you set spec.config.tls.client_authorities",
    ),
];

pub(super) fn convert(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let cluster = conversion.cluster(&source.namespace, &source.name);
    if cluster.name == source.name {
        source.note(
            Level::Changed,
            "both brokers need a Service with this name; to run them side by side, use --cluster-suffix",
        );
    }
    let has_quorum_defaults = runs_rabbitmq_4(source);
    LEFT_OUT.iter().for_each(|(level, paths, reason)| source.leave_out(*level, paths, reason));
    let protocols = protocols(source)?;
    let embedded = Embedded::translate(CONFIG, &source.text(CONFIG)?.unwrap_or_default(), &protocols);
    embedded.ignored.iter().for_each(|problem| source.note(Level::Ignored, problem));
    embedded.refused.iter().for_each(|problem| source.note(Level::Refused, problem));
    let mut spec = json!({
        "allowedNamespaces": allowed_namespaces(source)?,
        "replicas": replicas(source)?,
        "imagePullSecrets": source.take("spec.imagePullSecrets"),
        "resources": source.mapping("spec.resources")?,
        "storage": storage(source)?,
        "protocols": protocols,
        "config": embedded.config,
        "service": service(source)?,
        "placement": placement(source, &cluster.name),
        "podOverlay": compact(overlay(source, TEMPLATE, POD_FIELDS)?),
    });
    if has_quorum_defaults {
        spec["config"]["declarations"]["rabbitmq_4_quorum_defaults"] = true.into();
    }
    if spec["resources"] == json!({}) {
        source.note(
            Level::Changed,
            "spec.resources: Fairlead's default applies, which limits the memory to 512Mi",
        );
    }
    // An empty security context is how RabbitMQ's operator is told to leave the user to OpenShift.
    match source.take(&format!("{TEMPLATE}.spec.securityContext")) {
        Some(context) if context == json!({}) => spec["runAsPlatformUser"] = true.into(),
        Some(_) => source.note(
            Level::Refused,
            format!("{TEMPLATE}.spec.securityContext: the pods meet `restricted`; see spec.podOverlay"),
        ),
        None => {}
    }
    add_tls(source, &mut spec)?;
    let mut metadata = source.metadata()?;
    metadata["name"] = cluster.name.as_str().into();
    users::default_user(source, conversion, (embedded.user, embedded.password))?;
    conversion.add("BrokerCluster", cluster, metadata, spec);
    Ok(())
}

/// Whether the image is RabbitMQ 4 or later. That is assumed without a version, because it is the operator's default.
fn runs_rabbitmq_4(source: &mut Source) -> bool {
    let image = source.rest.pointer("/spec/image").and_then(Value::as_str).unwrap_or_default();
    let name = image.split('@').next().and_then(|it| it.rsplit('/').next()).unwrap_or_default();
    let tag = name.split_once(':').unwrap_or_default().1.trim_start_matches('v');
    let major = tag.split(['.', '-']).next().and_then(|it| it.parse::<u32>().ok()).filter(|it| *it >= 3);
    if major.is_none() {
        source.note(
            Level::Changed,
            "spec.image: it names no version, so quorum queues get the delivery limit and the priorities of RabbitMQ 4; \
             for RabbitMQ 3, remove spec.config.declarations.rabbitmq_4_quorum_defaults",
        );
    }
    major != Some(3)
}

fn allowed_namespaces(source: &mut Source) -> Outcome<Vec<String>> {
    let annotations = source.rest.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut);
    let Some(list) = annotations.and_then(|it| it.remove(ALLOWED_NAMESPACES)) else { return Ok(Vec::new()) };
    let list =
        list.as_str().ok_or_else(|| format!("{ALLOWED_NAMESPACES} has the wrong type, expected a string"))?;
    Ok(list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

fn replicas(source: &mut Source) -> Outcome<Option<i64>> {
    let count = match source.number("spec.replicas")? {
        given @ (None | Some(0 | 1 | 3 | 5)) => return Ok(given),
        Some(..0) => return Err("spec.replicas is negative".into()),
        Some(2) => 3,
        Some(_) => 5,
    };
    source
        .note(Level::Changed, format!("spec.replicas: set to {count}, because a cluster has 3 or 5 brokers"));
    Ok(Some(count))
}

fn storage(source: &mut Source) -> Outcome<Value> {
    let mut size = source.take("spec.persistence.storage");
    let is_zero = |size: &mut Value| {
        *size == 0 || size.as_str().is_some_and(|it| it.trim_end_matches(char::is_alphabetic) == "0")
    };
    if size.take_if(is_zero).is_some() {
        source.note(
            Level::Changed,
            "spec.persistence.storage: a broker always has a volume, so it gets the default size",
        );
    }
    // Here the empty string has a meaning: a volume without a class.
    let is_classless = source.rest.pointer("/spec/persistence/storageClassName").is_some_and(|it| it == "");
    if is_classless {
        source.note(
            Level::Changed,
            "spec.persistence.storageClassName: it is empty, so the default class applies",
        );
    }
    Ok(compact(json!({ "size": size, "className": source.text("spec.persistence.storageClassName")? })))
}

fn protocols(source: &mut Source) -> Outcome<Vec<&'static str>> {
    const PATH: &str = "spec.rabbitmq.additionalPlugins";
    let names = source.texts(PATH)?;
    for name in &names {
        let (level, reason) = match name.as_str() {
            "rabbitmq_mqtt" | "rabbitmq_stomp" => continue,
            "rabbitmq_web_mqtt" | "rabbitmq_web_stomp" => {
                (Level::Refused, "its port is not opened; see spec.config.listeners.websocket")
            }
            _ if plugins::check(name).is_ok() => (Level::Ignored, "Fairlead needs no plugin for this"),
            _ => (Level::Refused, "Fairlead does not have this plugin"),
        };
        source.note(level, format!("{PATH}: {name}: {reason}"));
    }
    Ok(["mqtt", "stomp"].into_iter().filter(|it| names.iter().any(|name| name.ends_with(it))).collect())
}

fn add_tls(source: &mut Source, spec: &mut Value) -> Outcome {
    let is_required = source.flag("spec.tls.disableNonTLSListeners")?;
    match source.text("spec.tls.secretName")? {
        Some(name) => spec["tls"] = json!({ "secretName": name }),
        None if is_required => return Err("spec.tls.secretName is missing".into()),
        None => return Ok(()),
    }
    if is_required {
        source.note(
            Level::Changed,
            "spec.tls.disableNonTLSListeners: the plain ports stay open, but reject passwords",
        );
    } else {
        spec["config"]["authentication"]["plain_without_tls"] = true.into();
    }
    Ok(())
}

fn service(source: &mut Source) -> Outcome<Value> {
    let mut overlay = overlay(source, "spec.override.service", SERVICE_FIELDS)?;
    for (key, value) in labels(source, "spec.service.labels")? {
        overlay["metadata"]["labels"][key] = value;
    }
    if let Some(policy) = source.text("spec.service.ipFamilyPolicy")? {
        overlay["spec"]["ipFamilyPolicy"] = policy.into();
    }
    Ok(compact(json!({
        "type": source.choice("spec.service.type", &["ClusterIP", "NodePort", "LoadBalancer"])?,
        "annotations": source.mapping("spec.service.annotations")?,
        "loadBalancerClass": source.text("spec.override.service.spec.loadBalancerClass")?,
        "overlay": compact(overlay),
    })))
}

/// Takes the labels, the annotations and these fields of an override.
fn overlay(source: &mut Source, path: &str, fields: &str) -> Outcome<Value> {
    let spec: Value =
        fields.split(' ').filter_map(|it| Some((it, source.take(&format!("{path}.spec.{it}"))?))).collect();
    let metadata = compact(json!({
        "labels": labels(source, &format!("{path}.metadata.labels"))?,
        "annotations": source.mapping(&format!("{path}.metadata.annotations"))?,
    }));
    Ok(json!({ "metadata": metadata, "spec": spec }))
}

fn labels(source: &mut Source, path: &str) -> Outcome<serde_json::Map<String, Value>> {
    let mut labels = source.mapping(path)?;
    for key in ["name", "instance", "component", "managed-by"].map(|it| format!("app.kubernetes.io/{it}")) {
        if labels.remove(&key).is_some() {
            source.note(Level::Changed, format!("{path}.{key}: the operator sets this label"));
        }
    }
    Ok(labels)
}

fn placement(source: &mut Source, new_name: &str) -> Value {
    let mut take = |field| {
        source.take(&format!("{TEMPLATE}.spec.{field}")).or_else(|| source.take(&format!("spec.{field}")))
    };
    let fields = ["affinity", "tolerations", "nodeSelector", "topologySpreadConstraints"];
    let given: Value = fields.into_iter().filter_map(|field| Some((field, take(field)?))).collect();
    let mut placement = given.clone();
    for (old, new) in [
        (("app.kubernetes.io/name", source.name.as_str()), ("app.kubernetes.io/instance", new_name)),
        (("app.kubernetes.io/component", "rabbitmq"), ("app.kubernetes.io/component", "broker")),
        (("app.kubernetes.io/part-of", "rabbitmq"), ("app.kubernetes.io/name", "fairlead")),
    ] {
        replace_label(&mut placement, old, new);
    }
    if placement != given {
        source.note(
            Level::Changed,
            "the selectors of affinities and spread constraints now match Fairlead's pods",
        );
    }
    placement
}

/// Replaces a label in all pod selectors. An anti-affinity with RabbitMQ's labels would not separate Fairlead's pods.
fn replace_label(value: &mut Value, old: (&str, &str), new: (&str, &str)) {
    if let Some(Value::Object(labels)) = value.pointer_mut("/labelSelector/matchLabels")
        && labels.get(old.0).is_some_and(|it| it == old.1)
    {
        labels.remove(old.0);
        labels.insert(new.0.into(), new.1.into());
    }
    if let Some(Value::Array(expressions)) = value.pointer_mut("/labelSelector/matchExpressions") {
        for expression in expressions.iter_mut().filter(|it| it["key"] == old.0) {
            let values = expression.get_mut("values").and_then(Value::as_array_mut);
            if let Some(found) = values.into_iter().flatten().find(|it| *it == old.1) {
                *found = new.1.into();
                expression["key"] = new.0.into();
            }
        }
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| replace_label(item, old, new)),
        Value::Object(fields) => fields.values_mut().for_each(|field| replace_label(field, old, new)),
        _ => {}
    }
}

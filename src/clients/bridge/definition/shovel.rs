//! RabbitMQ's dynamic shovels.

use super::fields::Fields;
use crate::remote::Remote;
use crate::route::{Buffer, MAX_WINDOW, Marks, Place, Queue, Route, Source, SourceExchange, Target, When};
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_kernel::{Origin, Value};
use serde_json::Value as Json;
use std::sync::Arc;

/// The source is always settled after the target's confirm, and the delay before a reconnect is chosen by the bridge.
const HARMLESS: [&str; 4] = ["ack-mode", "reconnect-delay", "internal", "internal_owner"];
const TEXT_PROPERTIES: [&str; 9] = [
    "content_type",
    "content_encoding",
    "correlation_id",
    "reply_to",
    "expiration",
    "message_id",
    "type",
    "user_id",
    "app_id",
];

/// The route of the shovel with this virtual host and name, on the broker `identity`.
pub(crate) fn route(value: &Json, (vhost, name): (&str, &str), identity: &str) -> Result<Route, String> {
    let mut fields = Fields::of("value", value)?;
    fields.ignore(&HARMLESS);
    for (old, current) in [
        ("prefetch-count", "src-prefetch-count"),
        ("delete-after", "src-delete-after"),
        ("add-forward-headers", "dest-add-forward-headers"),
        ("add-timestamp-header", "dest-add-timestamp-header"),
        ("publish-properties", "dest-publish-properties"),
    ] {
        fields.alias(old, current);
    }
    let (from, to) = (place(&mut fields, "src")?, place(&mut fields, "dest")?);
    let mut route = Route::new((from, source(&mut fields)?), (to, target(&mut fields)?));
    let prefetch = fields.number("src-prefetch-count", 0..=u32::MAX.into())?.filter(|count| *count > 0);
    route.window = prefetch.map_or(MAX_WINDOW, |count| count.min(MAX_WINDOW.into()) as u32);
    route.is_shovel = true;
    route.consumer_tag = fields.name("src-consumer-name")?;
    route.consumer_arguments = fields.arguments("src-consumer-args")?;
    (route.when, route.count) = match fields.take("src-delete-after").unwrap_or("never".into()) {
        word if word == "never" => (When::Always, None),
        word if word == "queue-length" => (When::Once, None),
        other => (
            When::Once,
            Some(
                other
                    .as_u64()
                    .ok_or("src-delete-after is not never, queue-length or a non-negative integer")?,
            ),
        ),
    };
    let properties =
        fields.take("dest-publish-properties").map(|it| Fields::of("dest-publish-properties", &it));
    route.marks = Marks {
        shovelled: fields
            .flag("dest-add-forward-headers")?
            .then(|| forward_header(&route, (vhost, name), identity)),
        timestamp: fields.flag("dest-add-timestamp-header")?,
        properties: properties.transpose()?.map(encoded_properties).transpose()?.flatten(),
        ..Marks::default()
    };
    fields.finish()?;
    route.checked()
}

fn place(fields: &mut Fields, side: &str) -> Result<Place, String> {
    let protocol = fields.word(&format!("{side}-protocol"), &["amqp091", "amqp10", "local"])?;
    Ok(match fields.place(&format!("{side}-uri"))? {
        // RabbitMQ uses only the virtual host of such a URI.
        Place::Remote(remote) if protocol.as_deref() == Some("local") => {
            Place::Local(remote.endpoints[0].vhost.clone())
        }
        Place::Remote(remote) if protocol.as_deref() == Some("amqp10") => {
            Place::Remote(Arc::new(Remote { protocol: Origin::Amqp100, ..Arc::unwrap_or_clone(remote) }))
        }
        place => place,
    })
}

fn queue(fields: &mut Fields, side: &str) -> Result<Option<Queue>, String> {
    let arguments = fields.arguments(&format!("{side}-queue-args"))?;
    let declare = (!fields.flag(&format!("{side}-predeclared"))?).then_some(arguments);
    Ok(fields.name(&format!("{side}-queue"))?.map(|name| Queue { name, declare }))
}

fn source(fields: &mut Fields) -> Result<Source, String> {
    if let Some(address) = fields.name("src-address")? {
        return Ok(Source::Address(address));
    }
    let key = fields.text("src-exchange-key")?.unwrap_or_default();
    match (queue(fields, "src")?, fields.name("src-exchange")?) {
        (Some(queue), None) => Ok(Source::Queue(queue)),
        (None, Some(name)) => Ok(Source::Exchange(SourceExchange {
            name,
            keys: Some(vec![key]),
            buffer: Buffer::default(),
            declare: None,
        })),
        _ => Err("expected exactly one of src-queue and src-exchange, or src-address".to_owned()),
    }
}

fn target(fields: &mut Fields) -> Result<Target, String> {
    if let Some(address) = fields.name("dest-address")? {
        return Ok(Target::Address(address));
    }
    let (name, key) = (fields.text("dest-exchange")?, fields.text("dest-exchange-key")?);
    match queue(fields, "dest")? {
        Some(_) if name.as_ref().is_some_and(|name| !name.is_empty()) => {
            Err("expected at most one of dest-queue and dest-exchange".to_owned())
        }
        Some(queue) => Ok(Target::Queue(queue)),
        None => Ok(Target::Exchange { name, key }),
    }
}

/// `None` if no property is given.
fn encoded_properties(mut fields: Fields) -> Result<Option<Vec<u8>>, String> {
    let texts = TEXT_PROPERTIES.iter().map(|key| fields.text(key)).collect::<Result<Vec<_>, _>>()?;
    let text = |index: usize| texts[index].as_deref().map(str::as_bytes);
    let properties = BasicProperties {
        content_type: text(0),
        content_encoding: text(1),
        correlation_id: text(2),
        reply_to: text(3),
        expiration: text(4),
        message_id: text(5),
        type_: text(6),
        user_id: text(7),
        app_id: text(8),
        delivery_mode: fields.number("delivery_mode", 1..=2)?.map(|mode| mode as u8),
        priority: fields.number("priority", 0..=255)?.map(|priority| priority as u8),
        timestamp: fields.number("timestamp", 0..=u64::MAX)?,
        ..BasicProperties::default()
    };
    fields.ignore(&["cluster_id"]);
    fields.finish().map_err(|error| format!("dest-publish-properties: {error}"))?;
    let mut encoded = Vec::new();
    properties.encode(&mut encoded);
    Ok((properties != BasicProperties::default()).then_some(encoded))
}

/// The fields that describe the ends, with the names that RabbitMQ gives them in a header.
#[must_use]
pub fn ends(route: &Route) -> Vec<(&'static str, String)> {
    let mut fields = vec![("src-uri", route.from.to_string()), ("dest-uri", route.to.to_string())];
    match &route.source {
        Source::Queue(queue) => fields.push(("src-queue", queue.name.clone())),
        Source::Address(address) => fields.push(("src-address", address.clone())),
        Source::Exchange(it) => fields.extend([
            ("src-exchange", it.name.clone()),
            ("src-exchange-key", it.keys.iter().flatten().cloned().collect()),
        ]),
    }
    match &route.target {
        Target::Queue(queue) => fields.push(("dest-queue", queue.name.clone())),
        Target::Address(address) => fields.push(("dest-address", address.clone())),
        Target::Exchange { name, key } => {
            fields.extend(
                name.clone()
                    .map(|it| ("dest-exchange", it))
                    .into_iter()
                    .chain(key.clone().map(|it| ("dest-exchange-key", it))),
            );
        }
    }
    fields
}

fn forward_header(route: &Route, (vhost, name): (&str, &str), identity: &str) -> Value {
    let about = [
        ("shovelled-by", identity),
        ("shovel-type", "dynamic"),
        ("shovel-name", name),
        ("shovel-vhost", vhost),
    ];
    let fields = about.into_iter().map(|(key, text)| (key, text.to_owned())).chain(ends(route));
    Value::Map(fields.map(|(key, text)| (key.to_owned(), Value::Text(text))).collect())
}

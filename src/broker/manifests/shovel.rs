//! Converts a Shovel into a Bridge. No note repeats a URI, because it may contain a password.

use super::conversion::{Conversion, append};
use super::source::{Level, Outcome, Source, compact};
use super::topology::{deletion_policy, settings};
use fairlead_arguments::compatibility::Place;
use fairlead_client::url::Url;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

const MAX_PREFETCH: i64 = 1000;

/// The source or the target of a bridge.
struct End {
    spec: Value,
    /// The remote's addresses as `HOST:PORT`.
    hosts: Vec<String>,
    /// The name and the content of the Secret with the remote's login.
    secret: Option<(String, Value)>,
}

pub(super) fn convert(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let (cluster, metadata) = (conversion.take_cluster(source)?, source.metadata()?);
    let secret = source.required("spec.uriSecret.name")?;
    let mut take_end = |side| {
        let uris = conversion.secret(source, &secret, &format!("{side}Uri"))?;
        end(
            source,
            side,
            &uris.ok_or_else(|| format!("expected Secret '{secret}' with {side}Uri in the input"))?,
        )
    };
    let (from, to) = (take_end("src")?, take_end("dest")?);
    let hosts = [from.hosts, to.hosts].concat();
    let endings: &[&str] = if from.spec["queue"].is_null() { &["never"] } else { &["never", "queue-length"] };
    let ending = match source.choice("spec.srcDeleteAfter", endings)? {
        None => source.choice("spec.deleteAfter", endings)?,
        ending => ending,
    };
    let spec = json!({
        "name": source.required("spec.name")?,
        "vhost": source.vhost()?,
        "from": from.spec,
        "to": to.spec,
        "prefetch": prefetch(source)?,
        "when": ending.filter(|it| it == "queue-length").map(|_| "once"),
        "paused": true,
        "deletionPolicy": deletion_policy(source)?,
    });
    source.leave_out(
        Level::Ignored,
        "spec.ackMode spec.reconnectDelay",
        "a bridge always waits for confirms, and reconnects",
    );
    let headers = "spec.addForwardHeaders spec.destAddForwardHeaders spec.destAddTimestampHeader";
    source.leave_out(Level::Refused, headers, "a Bridge does not add these headers");
    for (name, login) in [from.secret, to.secret].into_iter().flatten() {
        conversion.add_secret(source, &cluster, &name, login);
    }
    source.note(Level::Changed, "the Bridge is paused, because RabbitMQ may still run the shovel");
    if !hosts.is_empty() {
        let list = hosts.join(", ");
        source.note(
            Level::Changed,
            format!("the Bridge connects to {list}; check whether that is the old cluster"),
        );
        match conversion.find("BrokerCluster", &cluster, |_| true) {
            Some(broker) => {
                hosts.into_iter().for_each(|it| append(&mut broker["bridges"]["allowedHosts"], it.into()))
            }
            None => source.note(
                Level::Changed,
                format!("add {list} to spec.bridges.allowedHosts of the BrokerCluster"),
            ),
        }
    }
    conversion.add("Bridge", cluster, metadata, spec);
    Ok(())
}

fn prefetch(source: &mut Source) -> Outcome<Option<i64>> {
    let count = match source.number("spec.srcPrefetchCount")? {
        None => source.number("spec.prefetchCount")?,
        count => count,
    };
    if count > Some(MAX_PREFETCH) {
        source.note(Level::Changed, format!("the prefetch count is lowered to {MAX_PREFETCH}"));
    }
    Ok(count.filter(|count| *count > 0).map(|count| count.min(MAX_PREFETCH)))
}

/// Takes the fields that begin with `side`, which is `src` or `dest`.
fn end(source: &mut Source, side: &str, uris: &str) -> Outcome<End> {
    let path = |field: &str| format!("spec.{side}{field}");
    let is_amqp_1_0 =
        source.choice(&path("Protocol"), &["amqp091", "amqp10"])?.is_some_and(|it| it == "amqp10");
    let mut spec = match (
        source.text(&path("Queue"))?,
        source.text(&path("Exchange"))?,
        source.text(&path("Address"))?,
    ) {
        (Some(queue), None, None) if !is_amqp_1_0 => {
            json!({ "queue": queue, "declare": true, "arguments": settings(source, &path("QueueArgs"), Place::QueueArgument)? })
        }
        (None, Some(exchange), None) if !is_amqp_1_0 => match source.text(&path("ExchangeKey"))? {
            key if side == "src" => json!({ "exchange": exchange, "keys": [key.unwrap_or_default()] }),
            key => json!({ "exchange": exchange, "key": key }),
        },
        (None, None, Some(address)) if is_amqp_1_0 => json!({ "address": address }),
        _ => {
            return Err(format!(
                "expected either spec.{side}Queue or spec.{side}Exchange, or spec.{side}Address with amqp10"
            ));
        }
    };
    let invalid = |expected: &str| format!("{side}Uri of the Secret is not supported, expected {expected}");
    let urls: Option<Vec<_>> = uris.split(',').map(|uri| Url::split(uri.trim())).collect();
    let urls = urls.ok_or_else(|| invalid("amqp:// or amqps://"))?;
    // An unescaped slash in a password would move the password into the host and the path.
    if urls.iter().any(|url| url.path.contains('@') || url.query.contains('@')) {
        return Err(invalid("a percent-encoded login"));
    }
    if urls.iter().any(|url| !url.query.is_empty()) {
        source.note(
            Level::Refused,
            format!("the query parameters of {side}Uri: use the fields of the Bridge's remote"),
        );
    }
    if let [url] = &urls[..]
        && url.host.is_empty()
        && !is_amqp_1_0
    {
        spec["vhost"] = decoded(if url.path.is_empty() { "/" } else { url.path }).into();
        return Ok(End { spec: compact(spec), hosts: Vec::new(), secret: None });
    }
    let login = urls[0].login;
    if urls.iter().any(|url| url.host.is_empty() || url.login != login) {
        return Err(invalid("a host and the same login in each URI"));
    }
    let secret = login.map(|(user, password)| {
        let data = json!({ "username": decoded(user), "password": decoded(password.unwrap_or_default()) });
        (format!("{}-{side}-login", source.name), data)
    });
    spec["remote"] = compact(json!({
        "urls": urls.iter().map(without_login).collect::<Vec<_>>(),
        "protocol": is_amqp_1_0.then_some("1.0"),
        "credentials": secret.as_ref().map(|(name, _)| json!({ "secretName": name })),
    }));
    Ok(End { spec: compact(spec), hosts: urls.iter().map(address).collect(), secret })
}

fn address(url: &Url<'_>) -> String {
    let port = url.port.strip_prefix(':').unwrap_or(if url.is_secure { "5671" } else { "5672" });
    if url.host.contains(':') { format!("[{}]:{port}", url.host) } else { format!("{}:{port}", url.host) }
}

fn without_login(url: &Url<'_>) -> String {
    let path = if url.path.is_empty() { String::new() } else { format!("/{}", url.path) };
    format!("{}://{}{path}", if url.is_secure { "amqps" } else { "amqp" }, address(url))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

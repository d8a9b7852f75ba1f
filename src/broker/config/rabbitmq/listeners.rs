//! The keys for ports and TLS.

use super::conf::Setting;
use super::draft::{Draft, flag};
use fairlead_tls::MAX_INTERMEDIATES;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::Path;

/// Fairlead always opens its ports. One that RabbitMQ would not open is hidden on a random port of the loopback interface.
const HIDDEN: &str = "127.0.0.1:0";
const ANY: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
const METRICS_PORT: u16 = 15692;
pub(super) const NO_PLUGIN: &str = "its plugin is not enabled";
pub(super) const SWITCHED_OFF: &str = "the listeners of this kind are set to none";

/// Which of the plugins with a port are enabled.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    pub(super) management: bool,
    pub(super) metrics: bool,
    pub(super) mqtt: bool,
    pub(super) stomp: bool,
    pub(super) web_mqtt: bool,
    pub(super) web_stomp: bool,
}

/// An address, and the key that gives it.
pub(super) type Listener = (SocketAddr, Setting);

/// `other_tls` is a TLS listener for MQTT or STOMP, which uses the same `ssl_options` as AMQP.
pub(super) fn translate(draft: &mut Draft, ports: Ports, other_tls: Option<&Listener>) {
    let (plain_is_off, tls_is_off) = (is_off(draft, "listeners.tcp"), is_off(draft, "listeners.ssl"));
    let (amqp, amqps) = (one_address(draft, "listeners.tcp."), one_address(draft, "listeners.ssl."));
    let (amqp, amqps) =
        (draft.unless(plain_is_off, SWITCHED_OFF, amqp), draft.unless(tls_is_off, SWITCHED_OFF, amqps));
    if plain_is_off || amqp.is_some() {
        open(draft, "listeners.amqp", amqp.as_ref());
    }
    let (http, https) = management(draft, ports.management);
    if !ports.management || http.is_some() || https.is_some() {
        open(draft, "listeners.http", http.as_ref());
    }
    let is_private =
        |listener: Option<&Listener>| listener.is_some_and(|(address, _)| address.ip().is_loopback());
    let api_is_private = !ports.management
        || (https.is_none() || is_private(https.as_ref()))
            && (is_private(http.as_ref()) || http.is_none() && https.is_some());
    metrics(draft, ports.metrics, api_is_private);
    tls(draft, amqps.as_ref(), https.as_ref(), other_tls);
    draft.map("proxy_protocol", "listeners.proxy_protocol", "true or false", flag);
    draft.preset("listeners.websocket", "none");
}

/// The management listeners without and with TLS.
fn management(draft: &mut Draft, is_enabled: bool) -> (Option<Listener>, Option<Listener>) {
    if let Some((has_tls, setting)) = draft.take_flag("management.listener.ssl") {
        draft.mark_used(&setting);
        if has_tls && draft.peek("management.ssl.").next().is_some() {
            draft.refuse(&setting, "a second TLS listener, expected only the keys management.ssl.*");
        } else if has_tls {
            draft.rename("management.listener.ssl_opts.", "management.ssl.");
            draft.rename("management.listener.", "management.ssl.");
            if draft.peek("management.listener.port").next().is_none() {
                draft.refuse(&setting, "set without management.listener.port, expected both");
            }
        }
    }
    let [legacy, current, https] =
        [("listener", 15672), ("tcp", 15672), ("ssl", 15671)].map(|(kind, port)| {
            let listener = ip_and_port(draft, &format!("management.{kind}"), port);
            draft.unless(!is_enabled, NO_PLUGIN, listener)
        });
    let current =
        draft.unless(legacy.is_some(), "management.listener gives the only port without TLS", current);
    (legacy.or(current), https)
}

/// Takes a key such as `listeners.tcp = none`.
pub(super) fn is_off(draft: &mut Draft, key: &str) -> bool {
    draft
        .take_as(key, "none", |it| (it == "none").then_some(()))
        .inspect(|((), it)| draft.mark_used(it))
        .is_some()
}

pub(super) fn open(draft: &mut Draft, path: &str, listener: Option<&Listener>) {
    match listener {
        Some((address, setting)) => draft.set(path, address.to_string(), setting),
        None => draft.preset(path, HIDDEN),
    }
}

/// Opens the given address, or else the default port on all interfaces.
pub(super) fn open_or_default(draft: &mut Draft, path: &str, listener: Option<&Listener>, default_port: u16) {
    match listener {
        Some(_) => open(draft, path, listener),
        None => draft.preset(path, SocketAddr::new(ANY, default_port).to_string()),
    }
}

/// Takes the listeners with one prefix. Several must amount to one port on all interfaces.
pub(super) fn one_address(draft: &mut Draft, prefix: &str) -> Option<Listener> {
    let mut found: Option<Listener> = None;
    for setting in draft.take_all(prefix) {
        let Some(address) = address(&setting.value) else {
            draft.refuse(&setting, format!("the value {:?}, expected PORT or ADDRESS:PORT", setting.value));
            continue;
        };
        match &mut found {
            None => found = Some((address, setting)),
            Some((first, _)) if *first == address => draft.mark_used(&setting),
            Some((first, _))
                if first.port() == address.port()
                    && first.ip().is_unspecified()
                    && address.ip().is_unspecified() =>
            {
                first.set_ip(ANY);
                draft.mark_used(&setting);
            }
            Some(_) => draft.refuse(&setting, "a second address, expected one for each kind of listener"),
        }
    }
    found
}

/// RabbitMQ writes an IPv6 address without brackets.
fn address(text: &str) -> Option<SocketAddr> {
    let (host, port) = text.rsplit_once(':').unwrap_or(("::", text));
    Some(SocketAddr::new(ip(host.trim_matches(['[', ']']))?, port.parse().ok()?))
}

fn ip(text: &str) -> Option<IpAddr> {
    if text == "localhost" { "127.0.0.1" } else { text }.parse().ok()
}

/// Takes `PREFIX.ip` and `PREFIX.port`. `None` if neither is given.
pub(super) fn ip_and_port(draft: &mut Draft, prefix: &str, default_port: u16) -> Option<Listener> {
    let ip = draft.take_as(&format!("{prefix}.ip"), "an IP address", ip);
    match (ip, draft.take_as(&format!("{prefix}.port"), "a port number", |text| text.parse().ok())) {
        (ip, Some((port, setting))) => {
            ip.iter().for_each(|(_, setting)| draft.mark_used(setting));
            Some((SocketAddr::new(ip.map_or(ANY, |(ip, _)| ip), port), setting))
        }
        (Some((ip, setting)), None) => Some((SocketAddr::new(ip, default_port), setting)),
        (None, None) => None,
    }
}

fn metrics(draft: &mut Draft, is_enabled: bool, api_is_private: bool) {
    draft.map("prometheus.return_per_object_metrics", "metrics.per_object", "true or false", flag);
    let listener = ip_and_port(draft, "prometheus.tcp", METRICS_PORT);
    match draft.unless(!is_enabled, NO_PLUGIN, listener) {
        _ if !is_enabled => {}
        Some((address, setting)) if address.ip().is_loopback() && !api_is_private => {
            draft.refuse(
                &setting,
                "the management port also serves the metrics, so it must be as private as this one",
            );
        }
        listener => open_or_default(draft, "metrics.rabbitmq_listener", listener.as_ref(), METRICS_PORT),
    }
}

fn tls(draft: &mut Draft, amqps: Option<&Listener>, https: Option<&Listener>, other: Option<&Listener>) {
    let messaging = amqps.or(other);
    let Some((_, cause)) = messaging.or(https) else {
        for setting in [draft.take_all("ssl_options."), draft.take_all("management.ssl.")].concat() {
            draft.ignore(&setting, "there is no TLS listener");
        }
        return;
    };
    open(draft, "tls.amqp", amqps);
    open(draft, "tls.http", https);
    for (name, path) in [("certfile", "tls.certificate"), ("keyfile", "tls.key")] {
        let [for_messaging, for_http] =
            [("ssl_options", messaging), ("management.ssl", https)].map(|(prefix, listener)| {
                let file = draft.take(&format!("{prefix}.{name}")).map(|setting| ((), setting));
                draft
                    .unless(listener.is_none(), "there is no such TLS listener", file)
                    .map(|((), setting)| setting)
            });
        for_http.iter().for_each(|setting| draft.mark_used(setting));
        match (for_messaging, for_http) {
            (Some(one), Some(other)) if one.value != other.value => {
                draft.refuse(
                    &other,
                    format!("differs from {}, expected the same file for both ports", one.key),
                );
            }
            (Some(setting), _) | (None, Some(setting)) => draft.set(path, setting.value.as_str(), &setting),
            (None, None) => draft.refuse(cause, format!("a TLS listener without a {name}, expected one")),
        }
    }
    for prefix in ["ssl_options.versions.", "management.ssl.versions."] {
        let versions = draft.take_all(prefix);
        if let Some(first) = versions.first().filter(|_| versions.iter().all(|it| it.value != "tlsv1.2")) {
            draft.refuse(first, "TLS 1.2 cannot be disabled, expected tlsv1.2 among the versions");
        } else {
            versions.iter().for_each(|it| draft.ignore(it, "TLS 1.2 and 1.3 are always offered"));
        }
    }
    let authorities = intermediates(draft);
    client_certificates(draft);
    if let Some(setting) = authorities.and_then(|key| draft.take(key)) {
        draft.mark_used(&setting);
    }
}

/// RabbitMQ completes its own chain from `cacertfile`. Returns the key that gives the file, without taking it.
fn intermediates(draft: &mut Draft) -> Option<&'static str> {
    let verifies = draft.peek("ssl_options.verify").any(|it| it.value == "verify_peer");
    // A file that serves no other purpose must not prevent the startup.
    let is_usable =
        |file: &&Setting| verifies || fairlead_tls::authorities(Some(Path::new(&file.value))).is_ok();
    let (key, file) = ["ssl_options.cacertfile", "management.ssl.cacertfile"]
        .into_iter()
        .find_map(|key| Some((key, draft.peek(key).filter(|it| it.key == key).find(is_usable)?.clone())))?;
    draft.set("tls.intermediates", file.value.as_str(), &file);
    Some(key)
}

fn client_certificates(draft: &mut Draft) {
    let verify = draft.take_as("ssl_options.verify", "verify_peer or verify_none", |text| match text {
        "verify_peer" => Some(true),
        "verify_none" => Some(false),
        _ => None,
    });
    let required = draft.take_flag("ssl_options.fail_if_no_peer_cert");
    verify.iter().for_each(|(_, setting)| draft.mark_used(setting));
    let verify = verify.filter(|(is_on, _)| *is_on);
    let required =
        draft.unless(verify.is_none(), "without verify_peer, no client certificate is asked for", required);
    let Some((_, verify)) = verify else { return };
    match draft.take("ssl_options.cacertfile") {
        Some(file) => draft.set("tls.client_authorities", file.value.as_str(), &file),
        None => return draft.refuse(&verify, "verify_peer without ssl_options.cacertfile, expected both"),
    }
    // Since version 26, Erlang requires a certificate unless it is told not to.
    let (is_required, setting) = required.unwrap_or((true, verify));
    draft.set("tls.require_client_certificate", is_required, &setting);
    draft.map("ssl_options.depth", "tls.max_intermediates", "a number from 0 to 255", |text| {
        text.parse::<u8>().ok().map(|depth| i64::from(depth).min(MAX_INTERMEDIATES as i64))
    });
    draft.preset("tls.user_from", "subject");
    let kind = draft
        .take("ssl_cert_login_san_type")
        .inspect(|it| draft.mark_used(it))
        .map_or_else(|| "dns".to_owned(), |it| it.value);
    let expected = "distinguished_name, common_name or subject_alternative_name";
    draft.map("ssl_cert_login_from", "tls.user_from", expected, |text| match text {
        "distinguished_name" => Some("subject"),
        "common_name" => Some("common_name"),
        "subject_alternative_name" | "subject_alt_name" => Some(kind.as_str()),
        _ => None,
    });
}
